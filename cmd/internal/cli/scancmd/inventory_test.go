//go:build unix

package scancmd_test

import (
	"archive/zip"
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/youmark/pkcs8"
	"golang.org/x/crypto/ssh"
	"golang.org/x/text/encoding/unicode"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/transport/wire"
)

// An identity is a key pair, and perhaps a certificate for it.
type identity struct {
	key  crypto.Signer
	cert *x509.Certificate
}

func newIdentity() identity {
	return identity{key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
}

type certOption func(*x509.Certificate)

func asCA(c *x509.Certificate) { c.IsCA = true }

func expired(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }

// certified returns id with a certificate from issuer, or with a self-signed one if issuer is nil.
func (id identity) certified(name string, issuer *identity, options ...certOption) identity {
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: time.Now().Add(48 * time.Hour)}
	for _, option := range options {
		option(template)
	}
	if issuer == nil {
		issuer = &identity{id.key, template}
	}
	id.cert = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, issuer.cert, id.key.Public(), issuer.key))))
	return id
}

func newRoot(name string, options ...certOption) identity {
	return newIdentity().certified(name, nil, append(options, asCA)...)
}

func (id identity) issue(name string, options ...certOption) identity {
	return newIdentity().certified(name, &id, options...)
}

func armor(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

func (id identity) spki() []byte { return must(x509.MarshalPKIXPublicKey(id.key.Public())) }

func (id identity) hash() string { return fmt.Sprintf("%x", sha256.Sum256(id.spki())) }

func (id identity) keyPEM() string {
	return armor("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(id.key)))
}

func (id identity) certPEM() string { return armor("CERTIFICATE", id.cert.Raw) }

func (id identity) sshKey() ssh.PublicKey { return must(ssh.NewPublicKey(id.key.Public())) }

func (id identity) sshLine() string { return string(ssh.MarshalAuthorizedKey(id.sshKey())) }

func (id identity) sshCertificate(ca identity, from, to time.Duration) *ssh.Certificate {
	cert := &ssh.Certificate{Key: id.sshKey(), KeyId: "ops", ValidPrincipals: []string{"ops"}, CertType: ssh.UserCert,
		ValidAfter: uint64(time.Now().Add(from).Unix()), ValidBefore: uint64(time.Now().Add(to).Unix())}
	if err := cert.SignCert(rand.Reader, must(ssh.NewSignerFromSigner(ca.key))); err != nil {
		panic(err)
	}
	return cert
}

func writeFiles(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		check(t, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600))
	}
}

type foundKey struct {
	Hash                    string `json:"spki_sha256"`
	Fingerprint             string `json:"ssh_fingerprint"`
	Algorithm, Status, Note string
	Subjects                []string
	Private, Public         []struct{ Path string }
	TrustedBy               []struct{ Path, CA, Note string } `json:"trusted_by"`
	MorePlaces              int                               `json:"more_places"`
}

type inventory struct {
	report
	Keys     []foundKey
	Warnings []string
	Compared struct{ Limits []string }
}

// find returns the zero value if the key is not listed.
func (inv inventory) find(id identity) foundKey {
	if i := slices.IndexFunc(inv.Keys, func(k foundKey) bool { return k.Hash == id.hash() }); i >= 0 {
		return inv.Keys[i]
	}
	return foundKey{}
}

func noCluster(t *testing.T) http.HandlerFunc {
	return func(http.ResponseWriter, *http.Request) { t.Error("--offline contacted the cluster") }
}

func scanAll(t *testing.T, handle http.HandlerFunc, code int, args string) (inv inventory) {
	t.Helper()
	got := clitest.Run(t, handle, "scan --all -o json "+args)
	if err := json.Unmarshal([]byte(got.Stdout), &inv); err != nil || got.Code != code {
		t.Fatalf("scan --all %s: %v, %+v; want exit code %d", args, err, got, code)
	}
	return inv
}

func scanOffline(t *testing.T, code int, args string) inventory {
	t.Helper()
	return scanAll(t, noCluster(t), code, "--offline "+args)
}

func commentOut(text string) string { return "# " + strings.ReplaceAll(text, "\n", "\n# ") + "\n" }

func TestWhatGivesTrust(t *testing.T) {
	id, ca, other := newIdentity(), newRoot("corp"), newIdentity()
	issuing, notCA := ca.issue("issuing", asCA), ca.issue("web")
	from := func(issuer identity, options ...certOption) string {
		return id.certified("leaf", &issuer, options...).certPEM()
	}
	sshLine := func(cert *ssh.Certificate) string { return string(ssh.MarshalAuthorizedKey(cert)) }
	forged := id.sshCertificate(other, -time.Hour, time.Hour)
	forged.SignatureKey = ca.sshKey()
	expiredIssuing, expiredRoot := ca.issue("old", asCA, expired), newRoot("old", expired)
	last := newRoot("last", func(c *x509.Certificate) { c.MaxPathLenZero = true })
	belowLast := last.issue("too deep", asCA)
	constrained := newRoot("constrained", func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"corp.test"} })
	named := func(name string) certOption { return func(c *x509.Certificate) { c.DNSNames = []string{name} } }
	utf16 := func(text string) string {
		return must(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text))
	}
	jwk := func(id identity) string {
		point, encode := id.spki()[len(id.spki())-64:], base64.RawURLEncoding.EncodeToString
		return "- kty: EC\n  crv: P-256\n  x: " + encode(point[:32]) + "\n  y: " + encode(point[32:]) + "\n"
	}
	inBase64 := func(text string) string { return "keys: " + base64.StdEncoding.EncodeToString([]byte(text)) }
	inJSON := func(text string) string { return string(must(json.Marshal(map[string]string{"keys": text}))) }

	for _, test := range []struct {
		name, repo, prod string
		exposed, note    bool
	}{
		{name: "authorized_keys", prod: "restrict " + id.sshLine(), exposed: true},
		{name: "a public key", prod: armor("PUBLIC KEY", id.spki()), exposed: true},
		{name: "a certificate", prod: from(ca), exposed: true},
		{name: "only the server's private key", prod: id.keyPEM(), exposed: true},
		{name: "an expired certificate in the trusted source", prod: from(ca, expired), note: true},
		{name: "a BOM and CRLF", prod: "\ufeff" + strings.ReplaceAll("# keys\n"+id.sshLine(), "\n", "\r\n"), exposed: true},
		{name: "CR alone", prod: "# keys\r" + id.sshLine(), exposed: true},
		{name: "UTF-16", prod: utf16("# keys\r\n" + id.sshLine()), exposed: true},
		{name: "# in an option", prod: `command="# a # b" ` + id.sshLine(), exposed: true},
		{name: "a comment after the key", prod: strings.TrimSpace(id.sshLine()) + " # old\n", exposed: true},
		{name: "a comment before it in JSON", prod: inJSON("# keys\n" + id.sshLine()), exposed: true},
		{name: "a JWK after a commented one", prod: commentOut(jwk(other)) + jwk(id), exposed: true},
		{name: "a commented JWK", prod: jwk(other) + commentOut(jwk(id))},
		{name: "a comment", prod: " \t#" + id.sshLine()},
		{name: "a comment after a BOM", prod: "\ufeff# " + id.sshLine()},
		{name: "a comment in UTF-16", prod: utf16("# " + id.sshLine())},
		{name: "a comment in base64", prod: inBase64(other.sshLine() + "# " + id.sshLine())},
		{name: "a comment in JSON", prod: inJSON(other.sshLine() + "# " + id.sshLine())},
		{name: "commented base64", prod: "  # " + inBase64(id.sshLine())},
		{name: "a commented CA", repo: from(ca), prod: commentOut(ca.certPEM())},
		{name: "@revoked", prod: "@revoked * " + id.sshLine()},
		{name: "@revoked after a BOM", prod: "\ufeff@revoked * " + id.sshLine()},

		{name: "a CA", repo: from(ca), prod: ca.certPEM(), exposed: true},
		{name: "a CA's public key", repo: from(ca) + ca.certPEM(), prod: armor("PUBLIC KEY", ca.spki()), exposed: true},
		{name: "an intermediate", repo: from(issuing) + issuing.certPEM(), prod: ca.certPEM(), exposed: true},
		{name: "a trusted intermediate", repo: from(issuing), prod: issuing.certPEM(), exposed: true},
		{name: "a commented certificate in the source", repo: commentOut(from(ca)), prod: ca.certPEM(), exposed: true},
		{name: "a certificate that will be valid", repo: from(ca, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }), prod: ca.certPEM(), exposed: true},
		{name: "any usage", repo: from(ca, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning} }), prod: ca.certPEM(), exposed: true},
		{name: "an unknown critical extension", prod: ca.certPEM(), exposed: true, repo: from(ca, func(c *x509.Certificate) {
			c.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 2, 3}, Critical: true, Value: asn1.NullBytes}}
		})},
		{name: "a permitted name", repo: from(constrained, named("web.corp.test")), prod: constrained.certPEM(), exposed: true},
		{name: "a forbidden name", repo: from(constrained, named("web.other.test")), prod: constrained.certPEM()},
		{name: "too long a path", repo: from(belowLast) + belowLast.certPEM(), prod: last.certPEM()},
		{name: "a missing intermediate", repo: from(issuing), prod: ca.certPEM()},
		{name: "a CA that is only in the source", repo: from(ca) + ca.certPEM()},
		{name: "a look-alike CA", repo: from(newRoot("corp")), prod: ca.certPEM()},
		{name: "an issuer that is no CA", repo: from(notCA) + notCA.certPEM(), prod: ca.certPEM()},
		{name: "an expired leaf", repo: from(ca, expired), prod: ca.certPEM()},
		{name: "an expired intermediate", repo: from(expiredIssuing) + expiredIssuing.certPEM(), prod: ca.certPEM()},
		{name: "an expired root", repo: from(expiredRoot), prod: expiredRoot.certPEM()},
		{name: "the issuer of a trusted certificate", repo: id.certified("root", nil, asCA).certPEM(), prod: id.certified("root", nil, asCA).issue("web").certPEM(), note: true},

		{name: "an SSH CA", repo: sshLine(id.sshCertificate(ca, -time.Hour, time.Hour)), prod: "cert-authority " + ca.sshLine(), exposed: true},
		{name: "an SSH certificate that will be valid", repo: sshLine(id.sshCertificate(ca, time.Hour, 2*time.Hour)), prod: ca.sshLine(), exposed: true},
		{name: "an expired SSH certificate", repo: sshLine(id.sshCertificate(ca, -2*time.Hour, -time.Hour)), prod: ca.sshLine()},
		{name: "a forged SSH certificate", repo: sshLine(forged), prod: ca.sshLine()},
		{name: "a revoked SSH CA", repo: sshLine(id.sshCertificate(ca, -time.Hour, time.Hour)), prod: "@revoked * " + ca.sshLine()},
		{name: "the CA of a host certificate", prod: sshLine(other.sshCertificate(id, -time.Hour, time.Hour)) + "\n", repo: id.sshLine(), note: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			writeFiles(t, map[string]string{"repo/testdata/key": id.keyPEM(), "repo/certs": test.repo, "prod/file": test.prod, "prod/other": newIdentity().sshLine()})
			code, status := 0, "private"
			if test.exposed {
				code, status = 5, "exposed"
			}
			inv := scanOffline(t, code, "--leaked repo --trusted prod")
			got := inv.find(id)
			if got.Status != status || (got.Note != "") != test.note || (len(inv.Warnings) > 0) != test.note || len(inv.Skipped) > 0 {
				t.Fatalf("got %+v", inv)
			}
			for _, by := range got.TrustedBy {
				if by.Path != "prod/file" || (by.CA != "") != strings.Contains(by.Note, "RLs are not read") {
					t.Errorf("it is trusted by %+v", by)
				}
			}
		})
	}
}

func TestStatuses(t *testing.T) {
	ca, leaked, idle, own, public := newRoot("corp"), newIdentity(), newIdentity(), newIdentity(), newIdentity()
	leaf := ca.issue("web")
	writeFiles(t, map[string]string{"repo/a": public.sshLine() + leaf.certPEM() + idle.keyPEM() + leaked.keyPEM(), "prod/a": leaked.sshLine() + own.keyPEM() + ca.certPEM()})
	inv := scanOffline(t, 0, "repo --trusted prod") // only --leaked fails
	for status, ids := range map[string][]identity{"exposed": {leaked}, "private": {idle}, "trusted": {own, ca, leaf}, "public": {public}} {
		for _, id := range ids {
			if got := inv.find(id); got.Status != status || got.Algorithm != "ECDSA-P256" || got.Fingerprint != ssh.FingerprintSHA256(id.sshKey()) {
				t.Errorf("got %+v, want %s", got, status)
			}
		}
	}
	for _, format := range []string{"table", "text", "wide", "yaml", "toml", "csv", "name", "cyclonedx"} {
		got := clitest.Run(t, noCluster(t), "scan --all --offline --leaked repo --trusted prod -o "+format)
		all := got.Stdout + got.Stderr
		if got.Code != 5 || !strings.Contains(got.Stdout, "repo/a") || !strings.Contains(all, "only if its certificate") || strings.Contains(all, strings.Split(leaked.keyPEM(), "\n")[1]) {
			t.Errorf("-o %s gives %+v", format, got)
		}
		if format == "table" && !strings.Contains(got.Stderr, "compared with 3 keys in 1 trusted source") {
			t.Errorf("the summary is %s", got.Stderr)
		}
		if format == "csv" && len(must(csv.NewReader(strings.NewReader(got.Stdout)).ReadAll())) != 1+len(inv.Keys) {
			t.Errorf("the CSV is %s", got.Stdout)
		}
	}
	if got := clitest.Run(t, node(t, new([]string)), "scan -o json repo"); strings.Contains(got.Stdout, `"keys"`) || strings.Contains(got.Stdout, "compared") {
		t.Errorf("without --all, got %+v", got)
	}
}

func TestInventoryUsage(t *testing.T) {
	writeFiles(t, map[string]string{"repo/sub/key": newIdentity().keyPEM(), "repo2/key": newIdentity().sshLine()})
	check(t, os.Symlink("repo/sub", "link"))
	for _, args := range []string{
		"--trusted repo2 repo", "--offline repo", "-o cyclonedx repo", "--all --offline --stale repo", "--all --trusted= repo", "--all --trusted ftp://host repo",
		"--all --trusted repo/sub repo", "--all --trusted . repo", "--all --trusted ./repo/ repo", "--all --trusted link repo", "--all --trusted repo link/key",
		"--all --trusted - -", "--all --trusted - --trusted - repo", "--all - -", "--all --trusted - --password-file - repo",
		// What a shell makes of --trusted with a wildcard.
		"--all --offline repo --trusted repo2/key other/key", "--all --offline --trusted repo2/key other/key repo", "--all --offline --trusted repo2/key other/key --leaked repo",
	} {
		if got := clitest.Run(t, noCluster(t), "scan "+args); got.Code != 2 || got.Stdout != "" {
			t.Errorf("scan %s gives %+v", args, got)
		}
	}
	scanOffline(t, 0, "--trusted repo2 repo")
	scanOffline(t, 0, "repo/sub repo/sub/key --trusted repo2")

	t.Setenv("CHANCERY_ADDR", "")
	for args, hinted := range map[string]bool{"scan --all repo": true, "scan repo": false} {
		var stderr bytes.Buffer
		code := root.Run(strings.Fields("chancery "+args), strings.NewReader(""), io.Discard, &stderr)
		if code != 2 || strings.Contains(stderr.String(), "--offline") != hinted {
			t.Errorf("without a cluster, %s gives %d and %s", args, code, &stderr)
		}
	}
}

func zipped(name, text string) string {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	must(io.WriteString(must(w.Create(name)), text))
	if err := w.Close(); err != nil {
		panic(err)
	}
	return b.String()
}

func lockedKey(id identity) string {
	return string(pem.EncodeToMemory(must(ssh.MarshalPrivateKeyWithPassphrase(id.key, "", []byte("unknown")))))
}

func TestGapInTrustedSourceFails(t *testing.T) {
	line := newIdentity().sshLine()
	malformed := newRoot("corp").cert.Raw
	malformed[bytes.LastIndex(malformed, []byte("corp"))] = 0xff
	writeFiles(t, map[string]string{
		"repo/key": newIdentity().keyPEM(), "good": line, "empty": "", "comments": "# " + line, "jwt": jwt(4e9), "jwks": `{"keys":[]}`,
		"archive/a": line, "archive/b.xz": "\xfd7zXZ\x00", "locked/a": line, "locked/b.zip": zipped("key", lockedKey(newIdentity())),
		"linked/a": line, "broken/a": line, "malformed": armor("CERTIFICATE", malformed),
	})
	check(t, os.Symlink("../archive", "linked/dir"), os.Symlink("missing", "broken/link"))
	server := httptest.NewServer(http.FileServer(http.Dir(".")))
	defer server.Close()
	closed := httptest.NewServer(nil)
	closed.Close()
	for _, source := range []string{"missing", "empty", "comments", "jwt", "-", "archive", "locked", "linked", "broken", "malformed",
		server.URL + "/jwks", server.URL + "/missing", "tls://" + closed.Listener.Addr().String()} {
		t.Run(source, func(t *testing.T) {
			if inv := scanOffline(t, 1, "--leaked repo --trusted good --trusted "+source); len(inv.Skipped) != 1 {
				t.Errorf("skipped %+v", inv.Skipped)
			}
		})
	}
}

func TestLinksBetweenSources(t *testing.T) {
	own, deployed := newIdentity(), newIdentity()
	writeFiles(t, map[string]string{"prod/data/own": own.keyPEM(), "repo/deployed": deployed.keyPEM()})
	check(t, os.Symlink("../prod/data/own", "repo/link"), os.Symlink("../repo/deployed", "prod/link"), os.Symlink("data", "prod/current"))
	inv := scanOffline(t, 5, "--leaked repo --trusted prod")
	if inv.find(own).Status != "trusted" || inv.find(deployed).Status != "exposed" || len(inv.Skipped) > 0 {
		t.Errorf("got %+v", inv)
	}
}

func TestTrustedServer(t *testing.T) {
	ca := newRoot("corp")
	issuing, unrelated, lookAlike := ca.issue("issuing", asCA), newRoot("unrelated"), newRoot("issuing")
	web := issuing.issue("web")
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{PrivateKey: web.key, Certificate: [][]byte{web.cert.Raw, unrelated.cert.Raw, ca.cert.Raw, lookAlike.cert.Raw, issuing.cert.Raw}}}}
	server.StartTLS()
	defer server.Close()
	writeFiles(t, map[string]string{"repo": ca.keyPEM() + issuing.keyPEM() + web.keyPEM() + unrelated.keyPEM() + lookAlike.keyPEM()})
	inv := scanOffline(t, 5, "--leaked repo --trusted tls://"+server.Listener.Addr().String())
	for status, ids := range map[string][]identity{"exposed": {web, issuing, ca}, "private": {unrelated, lookAlike}} {
		for _, id := range ids {
			if got := inv.find(id); got.Status != status {
				t.Errorf("%s is %s", id.cert.Subject, got.Status)
			}
		}
	}
}

func TestUncheckedSecretsFail(t *testing.T) {
	id, ca := newIdentity(), newRoot("corp")
	number := new(big.Int).Lsh(big.NewInt(1), 1000)
	respelled := identity{ca.key, &x509.Certificate{Subject: pkix.Name{CommonName: "CORP"}}}
	leaf := respelled.issue("web")
	for name, text := range map[string]string{
		"a token":                          compose.NewToken(wire.TokenPrefix, compose.NewTokenID()),
		"DSA":                              armor("DSA PRIVATE KEY", must(asn1.Marshal([]*big.Int{big.NewInt(0), number, number, number, number, number}))),
		"a JWK on another curve":           `{"kty":"EC","crv":"secp256k1","d":"` + strings.Repeat("Ab", 21) + `A"}`,
		"OpenPGP":                          "(11:private-key(3:rsa",
		"JKS":                              "\xfe\xed\xfe\xed\x00\x00\x00\x02\x2b\x06\x01\x04\x01\x2a\x02",
		"a trusted key, locked and packed": zipped("key", lockedKey(id)),
		"an issuer in another letter case": leaf.keyPEM() + leaf.certPEM(),
	} {
		t.Run(name, func(t *testing.T) {
			writeFiles(t, map[string]string{"repo/file": text, "prod": id.sshLine() + ca.certPEM()})
			if inv := scanOffline(t, 1, "repo --trusted prod"); inv.Skipped[0].Path != "repo/file" {
				t.Errorf("skipped %+v", inv.Skipped)
			}
			if name != "JKS" {
				scanJSON(t, node(t, new([]string)), 0, "--strict=false", "repo")
			}
		})
	}
}

func TestMalformedCertificate(t *testing.T) {
	keyUsage := asn1.ObjectIdentifier{2, 5, 29, 15}
	malformedPEM := func(id, issuer identity) string {
		template := *id.cert
		template.ExtraExtensions = []pkix.Extension{{Id: keyUsage, Value: asn1.NullBytes}}
		return armor("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, &template, issuer.cert, id.key.Public(), issuer.key)))
	}
	ca, other := newRoot("corp"), newRoot("other")
	issuing := ca.issue("issuing", asCA)
	leaf, foreign := issuing.issue("web"), other.issue("web")
	for _, test := range []struct {
		name, repo string
		code       int
	}{
		{"of another CA", foreign.keyPEM() + malformedPEM(foreign, other), 0},
		{"below a trusted CA", leaf.keyPEM() + malformedPEM(leaf, issuing) + issuing.certPEM(), 1},
		{"in the middle of a chain", leaf.keyPEM() + leaf.certPEM() + malformedPEM(issuing, ca), 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			writeFiles(t, map[string]string{"repo": test.repo, "prod": ca.certPEM()})
			if inv := scanOffline(t, test.code, "--leaked repo --trusted prod"); len(inv.Skipped) != test.code {
				t.Errorf("skipped %+v", inv.Skipped)
			}
		})
	}
}

func TestFIDOKeysStayApart(t *testing.T) {
	line := func(seed byte) string {
		blob := ssh.Marshal(struct{ Type, Key, Application string }{ssh.KeyAlgoSKED25519, strings.Repeat(string(seed), ed25519.PublicKeySize), "ssh:"})
		return ssh.KeyAlgoSKED25519 + " " + base64.StdEncoding.EncodeToString(blob) + "\n"
	}
	writeFiles(t, map[string]string{"repo": line('a') + line('b'), "prod": line('b')})
	keys := scanOffline(t, 0, "repo --trusted prod").Keys
	if len(keys) != 2 || keys[0].Status != "trusted" || keys[1].Status != "public" || keys[0].Fingerprint == keys[1].Fingerprint {
		t.Errorf("got %+v", keys)
	}
}

func TestInventoryWithCluster(t *testing.T) {
	ours := identity{key: key}
	foreign := ours.certified("ours", nil, asCA).issue("web")
	writeFiles(t, map[string]string{"repo/ours": ours.keyPEM(), "repo/foreign": foreign.keyPEM() + foreign.certPEM(),
		"prod": ours.keyPEM() + ours.certified("ours", nil, asCA).certPEM(), "empty": ""})

	inv := scanAll(t, node(t, new([]string), ourKey), 5, "--leaked repo --trusted prod")
	if inv.find(ours).Status != "" || inv.find(foreign).Status != "exposed" || len(inv.Items) == 0 || len(inv.Warnings) > 0 {
		t.Errorf("a managed CA gives %+v", inv)
	}
	scanAll(t, node(t, new([]string), ourKey), 0, "--leaked empty --trusted prod") // the server's own key

	oldCertificate := wire.Match{Query: ours.hash(), Type: wire.MatchCertificate, Status: wire.MatchExpired, Name: "corp", ID: "01"}
	if inv := scanAll(t, node(t, new([]string), oldCertificate), 5, "--leaked repo/ours --trusted prod"); inv.find(ours).Status != "exposed" {
		t.Errorf("an expired certificate of ours gives %+v", inv)
	}

	restricted := func(w http.ResponseWriter, _ *http.Request) {
		clitest.Respond(w, wire.LookupResult{Restricted: []wire.MatchType{wire.MatchSigningKey}})
	}
	if inv := scanAll(t, restricted, 0, "repo"); len(inv.Warnings) != 1 {
		t.Errorf("restricted roles give %+v", inv)
	}
}

func TestRevokedCertificateOfAPrivateKey(t *testing.T) {
	ca, leaked := newRoot("corp"), newIdentity()
	certified := leaked.certified("web", &ca, func(c *x509.Certificate) { c.SerialNumber = big.NewInt(0x80) })
	sshCertificate := ssh.MarshalAuthorizedKey(leaked.sshCertificate(ca, -time.Hour, time.Hour))
	writeFiles(t, map[string]string{"x509": certified.keyPEM() + certified.certPEM(), "ssh": leaked.keyPEM() + string(sshCertificate), "prod": ca.certPEM()})

	// Revoking the key in the cluster has no effect on another CA's certificates.
	compromised := wire.Match{Query: leaked.hash(), Type: wire.MatchCertificate, Status: wire.MatchRevoked, Name: "dev", ID: "01"}
	for _, source := range []string{"x509", "ssh"} {
		if inv := scanAll(t, node(t, new([]string), compromised), 5, source+" --trusted prod"); inv.find(leaked).Status != "exposed" {
			t.Errorf("another CA's %s certificate gives %+v", source, inv)
		}
	}

	issuer := wire.Match{Query: fmt.Sprintf("%x", sha256.Sum256(ca.cert.RawSubject)), Type: wire.MatchIssuer, Status: wire.MatchGood, ID: "kid", PublicKey: ca.spki()}
	revoked := compromised
	revoked.Query = "kid:0080" // in DER, a leading zero keeps the number positive
	inv := scanAll(t, node(t, new([]string), issuer, revoked), 5, "x509 --trusted prod")
	if inv.find(leaked).Status == "exposed" || !strings.Contains(strings.Join(inv.Compared.Limits, "\n"), "without its CRL") {
		t.Errorf("the cluster's own revoked certificate gives %+v", inv)
	}
}

func TestSubjectsStayText(t *testing.T) {
	id := newIdentity().certified("a\x1b[2J\nexposed: 0"+strings.Repeat("x", 5000), nil, asCA)
	leaf := id.issue("web")
	writeFiles(t, map[string]string{"repo": id.keyPEM() + leaf.keyPEM() + leaf.certPEM(), "prod": id.certPEM()})
	got := clitest.Run(t, noCluster(t), "scan --all --offline repo --trusted prod")
	if strings.Contains(got.Stdout, "\x1b") || strings.Contains(got.Stdout, "\nexposed: 0") || len(got.Stdout) > 2000 || !strings.Contains(got.Stdout, `\x1b`) {
		t.Errorf("got %+v", got)
	}
}

func TestPlacesAreBounded(t *testing.T) {
	id, files := newIdentity(), map[string]string{}
	for i := range 25 {
		files[fmt.Sprint("private/", i)] = id.keyPEM()
		files[fmt.Sprint("public/", i)] = id.sshLine()
	}
	writeFiles(t, files)
	if got := scanOffline(t, 1, "private").find(id); len(got.Private) != 20 || got.MorePlaces != 5 {
		t.Errorf("got %+v", got)
	}
	if got := scanOffline(t, 5, "--leaked private --trusted public").find(id); len(got.TrustedBy) != 20 || got.MorePlaces != 10 {
		t.Errorf("got %+v", got)
	}
}

func TestLongChainFails(t *testing.T) {
	ca := newRoot("0")
	last, chain := ca, ""
	for i := range 12 {
		last = last.issue(fmt.Sprint(i+1), asCA)
		chain += last.certPEM()
	}
	writeFiles(t, map[string]string{"repo": chain + last.keyPEM(), "prod": ca.certPEM()})
	scanOffline(t, 1, "--leaked repo --trusted prod")
}

func TestInventoryFitsOneScreen(t *testing.T) {
	leaked, files := newIdentity(), map[string]string{}
	for i := range 30 {
		files[fmt.Sprint("short/", i)] = newIdentity().keyPEM()
		files[fmt.Sprint("long/", strings.Repeat("x", 80), i)] = newIdentity().keyPEM()
		files[fmt.Sprint("long/archive", i)] = "\xfd7zXZ\x00"
	}
	for i := range 3 {
		files[fmt.Sprint("few/", strings.Repeat("x", 70), i)] = "\xfd7zXZ\x00"
	}
	files["long/leaked"], files["prod"] = leaked.keyPEM(), leaked.sshLine()
	writeFiles(t, files)
	t.Setenv("COLUMNS", "80")
	for _, source := range []string{"short", "long", "short few", "long --trusted missing"} {
		got := clitest.Run(t, noCluster(t), "scan --all --offline --leaked --trusted prod -o text "+source)
		height := 0
		for line := range strings.Lines(got.Stdout + got.Stderr) {
			height += 1 + (len(line)-2)/80
		}
		if height > 23 || !strings.Contains(got.Stdout, "private: 30 (-o table lists all)") {
			t.Errorf("%s takes %d lines:\n%s%s", source, height, got.Stdout, got.Stderr)
		}
		if shown := strings.Count(got.Stdout, "private  "); source == "short" && shown != 10 {
			t.Errorf("it shows %d keys", shown)
		}
		if strings.HasSuffix(source, "missing") && !strings.Contains(got.Stderr, "the trusted source missing") {
			t.Errorf("other skipped files hide the trusted source:\n%s", got.Stderr)
		}
	}
	if got := clitest.Run(t, noCluster(t), "scan --all --offline short"); strings.Count(got.Stdout, "private  ") != 30 || !strings.Contains(got.Stderr, "no trusted source") {
		t.Errorf("a pipe gets %+v", got)
	}
}

func TestCostlyKeyInDirectory(t *testing.T) {
	id := newIdentity()
	options := &pkcs8.Opts{Cipher: pkcs8.AES256CBC, KDFOpts: pkcs8.ScryptOpts{SaltSize: 8, CostParameter: 1 << 17, BlockSize: 8, ParallelizationParameter: 1}}
	writeFiles(t, map[string]string{"repo/key": armor("ENCRYPTED PRIVATE KEY", must(pkcs8.MarshalPrivateKey(id.key, []byte("changeit"), options)))})
	if got := clitest.Run(t, noCluster(t), "scan --all --offline repo"); got.Code != 1 || !strings.Contains(got.Stderr, "too much memory") {
		t.Errorf("got %+v", got)
	}
}
