package scan

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/crypto/ssh"
	"software.sslmate.com/src/go-pkcs12"
)

func gzipped(s string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	must(io.WriteString(w, s))
	must(0, w.Close())
	return b.String()
}

var zstdEncoder = must(zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1)))

func inZstd(s string) string { return string(zstdEncoder.EncodeAll([]byte(s), nil)) }

// tarOf takes pairs of a name and its content.
func tarOf(members ...string) string {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for m := range slices.Chunk(members, 2) {
		must(0, w.WriteHeader(&tar.Header{Name: m[0], Size: int64(len(m[1]))}))
		must(io.WriteString(w, m[1]))
	}
	must(0, w.Close())
	return b.String()
}

func zipOf(method uint16, members ...string) string {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for m := range slices.Chunk(members, 2) {
		must(io.WriteString(must(w.CreateHeader(&zip.FileHeader{Name: m[0], Method: method})), m[1]))
	}
	must(0, w.Close())
	return b.String()
}

// rawZip returns an archive whose header has the member's size.
func rawZip(flags, method uint16, s string) string {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	size := uint64(len(s))
	header := &zip.FileHeader{Name: "k", Flags: flags, Method: method, CRC32: crc32.ChecksumIEEE([]byte(s)), CompressedSize64: size, UncompressedSize64: size}
	must(io.WriteString(must(w.CreateRaw(header)), s))
	must(0, w.Close())
	return b.String()
}

func inDiff(s string) string {
	diff := "diff --git a/k b/k\n--- /dev/null\n+++ b/k\n@@ -0,0 +1,9 @@\n" + prefixed("+", s)
	if !strings.HasSuffix(s, "\n") {
		diff += "\\ No newline at end of file\n"
	}
	return diff
}

// eachLine formats each line of text, without its line break.
func eachLine(format, text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		fmt.Fprintf(&b, format, strings.TrimSuffix(line, "\n"))
	}
	return b.String()
}

func folded(text string, width int) string {
	return string(bytes.Join(slices.Collect(slices.Chunk([]byte(text), width)), []byte("\n"))) + "\n"
}

func base64Of(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

const dockerLog = `{"log":"%s\n","stream":"stdout","time":"2026-01-02T03:04:05Z"}` + "\n"

// wrappers accept any bytes.
var wrappers = map[string]func(string) string{
	"gzip":           gzipped,
	"gzip in parts":  func(s string) string { return gzipped(s[:len(s)/2]) + gzipped(s[len(s)/2:]) },
	"zstd":           inZstd,
	"tar":            func(s string) string { return tarOf("a", "other", "dir/k", s) },
	"second tar":     func(s string) string { return tarOf("a", "other") + strings.Repeat("\x00", 512) + tarOf("k", s) },
	"zip":            func(s string) string { return zipOf(zip.Deflate, "dir/", "", "empty", "", "dir/k", s) },
	"stored zip":     func(s string) string { return zipOf(zip.Store, "k", s, "z", "other") },
	"sized zip":      func(s string) string { return rawZip(0, zip.Store, s) },
	"git object":     looseObject,
	"Secret":         inSecret,
	"base64":         wrapped,
	"base64url":      func(s string) string { return "v=" + base64.RawURLEncoding.EncodeToString([]byte(s)) + "\n" },
	"base64 in JSON": func(s string) string { return inJSON(inJSON(wrapped(s))) },
	"base64 in PHP":  func(s string) string { return strings.ReplaceAll(inJSON(base64Of(s)), "/", `\/`) },
	"base64 in Java": func(s string) string { return eachLine("  \"%s\" +\n", folded(base64Of(s), 52)) },
	"base64 in log":  func(s string) string { return eachLine(dockerLog, wrapped(s)) },
	"form":           func(s string) string { return "a=b&key=" + url.QueryEscape(s) + "&c=d\n" },
	"diff":           inDiff,
	"xz":             func(s string) string { return "\xfd7zXZ\x00" + gzipped(s) },
}

func isSkipped(f Find) bool { return f.Kind == Unopened || f.Kind == Unreadable }

func seededKey(r *rand.Rand) crypto.Signer {
	seed := make([]byte, 32)
	for i := range seed {
		seed[i] = byte(r.Uint32())
	}
	if r.IntN(2) == 0 {
		return ed25519.NewKeyFromSeed(seed)
	}
	return must(ecdsa.ParseRawPrivateKey(elliptic.P256(), seed))
}

func pkcs8DER(key crypto.Signer) string { return string(must(x509.MarshalPKCS8PrivateKey(key))) }

// checkStack wraps a key in random layers. It must be found, or beyond the stated limits, be skipped.
func checkStack(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	key, names := seededKey(r), slices.Sorted(maps.Keys(wrappers))
	format := r.IntN(3)
	input := []string{pkcs8PEM(key), pkcs8DER(key), jwkOf(key)}[format]
	var stack []string
	for range 1 + r.IntN(1+r.IntN(maxDepth+4)) {
		name := names[r.IntN(len(names))]
		stack, input = append(stack, name), wrappers[name](input)
	}
	finds := scanAll(t, input)
	mustFind := len(stack) <= maxDepth/3 && !slices.Contains(stack, "xz") // a wrapper has up to three layers
	if !has(finds, PrivateKey, key) && (mustFind || !slices.ContainsFunc(finds, isSkipped)) {
		t.Errorf("seed %d: a key of format %d in %q gives %+v", seed, format, stack, finds)
	}
}

func TestRandomStacks(t *testing.T) {
	for seed := range uint64(400) {
		checkStack(t, seed)
	}
}

func FuzzStacks(f *testing.F) {
	f.Add(uint64(1) << 40)
	f.Add(uint64(1099511626673)) // an archive in a diff of a diff
	f.Fuzz(checkStack)
}

func checkFound(t *testing.T, name, input string, kind Kind, key crypto.Signer) {
	t.Helper()
	if finds := scanAll(t, input); !has(finds, kind, key) || slices.ContainsFunc(finds, isSkipped) {
		t.Errorf("%s, %T as %s: found %+v in %.2000q", name, key, kind, finds, input)
	}
}

func TestEverydayEncodings(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	keys := []crypto.Signer{rsaTestKey()}
	for range 10 {
		keys = append(keys, seededKey(r))
	}
	for _, key := range keys {
		for _, object := range []struct {
			kind       Kind
			label, der string
		}{
			{PrivateKey, "PRIVATE KEY", pkcs8DER(key)},
			{PrivateKey, "OPENSSH PRIVATE KEY", string(must(ssh.MarshalPrivateKey(key, "")).Bytes)},
			{Certificate, "CERTIFICATE", string(selfSigned(key).Raw)},
		} {
			text, digits := armor(object.label, []byte(object.der)), base64Of(object.der)
			for name, input := range map[string]string{
				"kubeconfig":    "KUBE_CONFIG=" + base64Of("client-key-data: "+base64Of(text)+"\n") + "\n",
				"Helm release":  inSecret(base64Of(gzipped(inJSON(inSecret(text))))),
				"URL":           "key=" + strings.ReplaceAll(url.QueryEscape(text), "+", "%20") + "\n",
				"form":          "POST /?key=" + url.QueryEscape(text) + " 200\n",
				"Java":          eachLine("\"%s\" +\n", folded(digits, 64)),
				"Java in diff":  inDiff("String k = \"\"\n" + eachLine("  + \"%s\"\n", folded(digits, 64))),
				"properties":    "key=" + strings.TrimSuffix(eachLine("%s\\\n  ", folded(digits, 64)), "\\\n  ") + "\nnext=1\n",
				"LDIF":          strings.TrimSuffix(eachLine("%s\n ", folded("userCertificate;binary:: "+digits, 76)), " ") + "cn: web\n",
				"52 characters": folded(digits, 52),
				"Docker log":    eachLine(dockerLog, text),
				"logfmt":        eachLine("level=info msg=\"%s\" container="+strings.Repeat("0f", 32)+"\n", text),
				"Dockerfile":    eachLine("RUN echo \"%s\" >>key\n", text),
				"added log":     inDiff(eachLine(dockerLog, text)),
				"rotated log":   gzipped(prefixed("Jan 2 web: ", text)),
				"image layer":   tarOf("blobs/sha256/0f", gzipped(tarOf("etc/web.der", object.der))),
			} {
				checkFound(t, name, input, object.kind, key)
			}
		}
	}
}

func TestJWKsWithoutBraces(t *testing.T) {
	keys := []crypto.Signer{rsaTestKey(), newECDSA(), newEd25519(), newECDSA()}
	for name, syntax := range map[string]struct{ item, member string }{
		"YAML":      {"---\n", "%s: %s\n"},
		"YAML list": {"- use: sig\n", "  %s: %s\n"},
		"TOML":      {"[[keys]]\n", "%s = %q\n"},
	} {
		for _, kind := range []Kind{PrivateKey, PublicKey} {
			input := "x: 1\ne: 2\n"
			for _, key := range keys {
				var members map[string]string
				must(0, json.Unmarshal([]byte(jwkOf(map[Kind]any{PrivateKey: key, PublicKey: key.Public()}[kind])), &members))
				input += syntax.item
				for _, name := range slices.Sorted(maps.Keys(members)) {
					input += fmt.Sprintf(syntax.member, name, members[name])
				}
			}
			for _, key := range keys {
				for _, input := range []string{input, inDiff(input), prefixed("-", input), inJSON(input)} {
					checkFound(t, name, input, kind, key)
				}
			}
		}
	}
}

func TestRevokedMarkerIsNotTrust(t *testing.T) {
	key := newEd25519()
	line := " * " + string(ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(key.Public()))))
	for _, input := range []string{"@revoked" + line, inDiff("@revoked" + line)} {
		if finds := scanAll(t, input); len(finds) > 0 {
			t.Errorf("found %+v in %s", finds, input)
		}
	}
	checkFound(t, "known_hosts", "@revoked"+line+"@cert-authority"+line, PublicKey, key)
}

func TestKeystoresInDiffs(t *testing.T) {
	key := newECDSA()
	store := string(must(pkcs12.Modern2023.Encode(key, selfSigned(key), nil, "")))
	for _, before := range []int{1, windowSize - lookahead - 200, windowSize - 200} {
		checkFound(t, "PKCS#12", inDiff(strings.Repeat("\x00", before))+inDiff(store), PrivateKey, key)
	}
	first, rest, _ := strings.Cut(rawZip(0, zip.Store, "\n"+pkcs8PEM(key)), "\n")
	const note = "\\ No newline at end of file\n"
	checkFound(t, "without removed lines", "diff --git a/k b/k\n@@ -1,2 +1,9 @@\n "+first+"\n"+note+prefixed("+", rest)+note, PrivateKey, key)
	const middle = "@@ -7,2 +7,2 @@\n \x01\x02\x03\x00\n+\x00\x01\n"
	for input, want := range map[string]Kind{
		inDiff(string(javaKeystore(selfSigned(key))) + oidJavaKey): Unreadable,
		"diff --git a/k.jks b/k.jks\n" + middle:                    Unreadable,
		"diff --git a/k.p12 b/k.p12\nGIT binary patch\n":           Unreadable,
		"diff --git a/k.png b/k.png\n" + middle:                    Unopened,
	} {
		if finds := scanAll(t, input); !slices.ContainsFunc(finds, func(f Find) bool { return f.Kind == want && f.InDiff }) {
			t.Errorf("%q gives %+v, want %s", input, finds, want)
		}
	}
}

func TestMemberPlace(t *testing.T) {
	finds := scanAll(t, gzipped(tarOf("../app.jar", zipOf(zip.Deflate, "conf/k", "\n\n"+pkcs8PEM(newEd25519())))))
	if want := (Place{File: "../app.jar!conf/k", Line: 3}); len(finds) != 1 || finds[0].Place != want {
		t.Errorf("found %+v, want one key at %+v", finds, want)
	}
}

func TestUnopened(t *testing.T) {
	key := newEd25519()
	text, zeros := pkcs8PEM(newEd25519()), strings.Repeat("\x00", 1<<20)
	deep := text
	for range maxDepth + 1 {
		deep = gzipped(deep)
	}
	for name, c := range map[string]struct{ input, want string }{
		"gzip bomb":      {gzipped(strings.Repeat(gzipped(zeros), 2000)), "100 times"},
		"zstd bomb":      {inZstd(strings.Repeat(inZstd(zeros), 20000)), "100 times"},
		"zstd window":    {"\x28\xb5\x2f\xfd\x00\x88\x01\x00\x00", "memory"},
		"deep nesting":   {deep, "12 layers"},
		"encrypted zip":  {rawZip(zipEncrypted, zip.Store, text), "encrypted"},
		"zip with LZMA":  {rawZip(0, 14, text), "compression method"},
		"damaged zip":    {strings.Replace(rawZip(0, zip.Store, "text"), "text", "next", 1), "damaged"},
		"executable JAR": {"#!/bin/sh\n" + zipOf(zip.Deflate, "k", text), "unzip"},
		"xz":             {wrappers["xz"](text), "xz -d"},
		"bzip2":          {"BZh91AY&SY", "bzip2 -d"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		finds := scanAll(t, tarOf("bad", c.input, "good", pkcs8PEM(key)))
		runtime.ReadMemStats(&after)
		if len(finds) == 0 || finds[0].Kind != Unopened || !strings.Contains(finds[0].Problem, c.want) || !has(finds, PrivateKey, key) {
			t.Errorf("%s: found %+v, want %q and the key after it", name, finds, c.want)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > baseExpansion/2 {
			t.Errorf("%s: allocated %d bytes", name, allocated)
		}
	}
}

func TestBombAfterLongInput(t *testing.T) {
	mebibyte := strings.Repeat(" ", 1<<20)
	finds := scanAll(t, tarOf("long", mebibyte, "bomb", strings.Repeat(inZstd(mebibyte), 100)))
	if len(finds) != 1 || !strings.Contains(finds[0].Problem, string(errBomb)) {
		t.Errorf("found %+v, want the bomb skipped", finds)
	}
}

func TestTruncatedContainers(t *testing.T) {
	key := newEd25519()
	text := pkcs8PEM(key)
	for input, recognized := range map[string]int{
		gzipped(text): 3, inZstd(text): 4, tarOf("a", "other", "k", text): headSize, zipOf(zip.Deflate, "a", "other", "k", text): 4, deltaPack(text): 8,
	} {
		for n := recognized; n <= len(input); n++ {
			isCompleteLayer := strings.HasSuffix(input[:n], "\x00other") // umoci writes these very bytes for one file
			finds := scanAll(t, input[:n])
			if passes := !has(finds, PrivateKey, key) && !slices.ContainsFunc(finds, isSkipped); passes != isCompleteLayer {
				t.Fatalf("the first %d bytes of %q pass silently: %t, want %t", n, input, passes, isCompleteLayer)
			}
		}
	}
}

func TestTarWithoutEndMarker(t *testing.T) {
	key := newEd25519()
	text := pkcs8PEM(key)
	whole := tarOf("k", text)
	unpadded, padded := whole[:512+len(text)], whole[:1024]
	for name, input := range map[string]string{
		"unpadded":       unpadded,
		"one zero block": whole[:1536],
		"image layer":    tarOf("blob", gzipped(unpadded)),
		"compressed":     inZstd(padded),
		"member":         tarOf("layer.tar", padded),
	} {
		checkFound(t, name, input, PrivateKey, key)
	}
	longName := tarOf("k", text, strings.Repeat("n", 200), "other")
	for name, c := range map[string]struct{ input, want string }{
		"between members":    {padded, "no end marker"},
		"in base64":          {tarOf("a", inSecret(padded)), "no end marker"},
		"in the data":        {gzipped(unpadded[:len(unpadded)-1]), "truncated or damaged"},
		"in the padding":     {gzipped(padded[:1000]), "truncated or damaged"},
		"in a header":        {gzipped(longName[:1100]), "truncated or damaged"},
		"after a PAX header": {gzipped(longName[:2048]), "truncated or damaged"},
		"without checksum":   {gzipped(padded)[:len(gzipped(padded))-8], "truncated or damaged"},
	} {
		if finds := scanAll(t, c.input); !slices.ContainsFunc(finds, func(f Find) bool { return strings.Contains(f.Problem, c.want) }) {
			t.Errorf("%s: found %+v, want %q", name, finds, c.want)
		}
	}
}

// FuzzContainers checks that no member hides a key in the next one.
func FuzzContainers(f *testing.F) {
	text := pkcs8PEM(newEd25519())
	for _, wrap := range wrappers {
		f.Add(wrap(text))
	}
	f.Add(deltaPack(text))
	f.Add(withSigningBlock(zipOf(zip.Deflate, "k", text), 9, "signature"))
	f.Add(tarOf("k", text)[:512+len(text)])
	f.Add(inDiff(gzipped(text)))
	key := newEd25519()
	planted := pkcs8PEM(key)
	f.Fuzz(func(t *testing.T, input string) {
		if finds := scanAll(t, tarOf("a", input, "k", planted)); !has(finds, PrivateKey, key) {
			t.Errorf("the key after %q was not found", input)
		}
	})
}
