//go:build unix

package scancmd_test

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/transport/wire"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

var (
	key    = ed25519.NewKeyFromSeed([]byte("a seed of exactly thirty-two b.."))
	spki   = must(x509.MarshalPKIXPublicKey(key.Public()))
	kid    = must(publish.Thumbprint(spki))
	keyPEM = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))})
	ourKey = wire.Match{Query: kid, Type: wire.MatchSigningKey, Status: wire.MatchGood, Name: "ci", ID: kid, Version: 1, PublicKey: spki}
)

func jwt(exp int) string {
	return signJWT(fmt.Sprintf(`{"alg":"EdDSA","kid":%q}`, kid), fmt.Sprintf(`{"exp":%d}`, exp))
}

func signJWT(header, claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(header)) + "." + encode([]byte(claims))
	return signed + "." + encode(ed25519.Sign(key, []byte(signed)))
}

// node responds to every lookup with matches, and records the requests.
func node(t *testing.T, requests *[]string, matches ...wire.Match) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != wire.PathLookup || r.Header.Get(wire.HeaderConsistency) == "" {
			t.Errorf("unexpected request for %s with %v", r.URL, r.Header)
		}
		*requests = append(*requests, string(must(io.ReadAll(r.Body))))
		clitest.Respond(w, wire.LookupResult{Matches: matches})
	}
}

type report struct {
	Items []struct {
		Path, Kind, Status string
		Line               int
		Next               []string
	}
	Skipped []struct{ Path string }
}

func scanJSON(t *testing.T, handle http.HandlerFunc, code int, args ...string) (r report) {
	t.Helper()
	got := clitest.RunArgs(t, handle, append([]string{"scan", "-o", "json"}, args...)...)
	if err := json.Unmarshal([]byte(got.Stdout), &r); err != nil || got.Code != code {
		t.Fatalf("scan %v: %v, %+v; want exit code %d", args, err, got, code)
	}
	return r
}

func TestHoldFailsTheScan(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.WriteFile("key", keyPEM, 0o600))
	held := ourKey
	held.Status = wire.MatchOnHold
	scanJSON(t, node(t, new([]string), ourKey), 0, "key")
	scanJSON(t, node(t, new([]string), held), 5, "key")
	scanJSON(t, node(t, new([]string), held), 5, "--strict=false", "key")
}

func TestLoginNeedsNoKID(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, test := range []struct {
		header, providerKID string
		code                int
	}{
		{`{"alg":"EdDSA"}`, "", 5},
		{`{"alg":"EdDSA"}`, "a", 5},
		{`{"alg":"EdDSA","kid":"a"}`, "", 5},
		{`{"alg":"EdDSA","kid":"a"}`, "a", 5},
		{`{"alg":"EdDSA","kid":"b"}`, "a", 0},
	} {
		t.Run(test.header+test.providerKID, func(t *testing.T) {
			check(t, os.WriteFile("login", []byte("chylogin_"+signJWT(test.header, `{"iss":"ci","aud":"us"}`)), 0o600))
			provider := wire.Match{Type: wire.MatchProvider, Status: wire.MatchGood, Name: "ci", ID: test.providerKID, PublicKey: spki, Issuer: "ci", Audience: "us"}
			scanJSON(t, node(t, new([]string), provider), test.code, "--leaked", "login")
		})
	}
}

func TestLoginOfTrustDomainMayHaveAnIssuer(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.WriteFile("login", []byte(signJWT(`{"alg":"EdDSA"}`, `{"iss":"spire","sub":"spiffe://corp.test/web","aud":"us"}`)), 0o600))
	for issuer, code := range map[string]int{"spiffe://corp.test": 5, "other": 0} {
		provider := wire.Match{Type: wire.MatchProvider, Status: wire.MatchGood, Name: "mesh", PublicKey: spki, Issuer: issuer, Audience: "us"}
		scanJSON(t, node(t, new([]string), provider), code, "--leaked", "login")
	}
}

func TestSendsOnlyHashes(t *testing.T) {
	t.Chdir(t.TempDir())
	token := compose.NewToken(wire.TokenPrefix, compose.NewTokenID())
	check(t, os.WriteFile(token, fmt.Appendf(nil, "%s\nchylogin_%s\n%s", keyPEM, token, jwt(4e9)), 0o600))
	var requests []string
	got := clitest.Run(t, node(t, &requests, ourKey), "scan --leaked --verbose .")
	var sent wire.Lookup
	check(t, json.Unmarshal([]byte(requests[len(requests)-1]), &sent))
	hash := func(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }
	if len(requests) != 2 || requests[0] != "{}" || !slices.Equal(sent.KIDs, []string{kid}) || !slices.Equal(sent.Tokens, []string{hash([]byte(token))}) ||
		len(sent.Keys) != 2 || !slices.Contains(sent.Keys, hash(spki)) || sent.Issuers != nil || sent.Serials != nil {
		t.Errorf("sent %q", requests)
	}
	for _, secret := range []string{token[len(token)-20:], strings.Split(string(keyPEM), "\n")[1][40:], strings.Split(jwt(4e9), ".")[2]} {
		if got.Code != 5 || strings.Contains(got.Stdout+got.Stderr, secret) {
			t.Errorf("got %+v", got)
		}
	}
}

func TestUnknownIsNeverClean(t *testing.T) {
	t.Chdir(t.TempDir())
	older := func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		clitest.Respond(w, wire.Error{Code: wire.NotFound, Message: "no such path", Unrecognized: true})
	}
	if got := clitest.Run(t, older, "scan ."); got.Code != 1 || !strings.Contains(got.Stderr, "older release") {
		t.Errorf("an older node gives %+v", got)
	}
	if got := clitest.Run(t, node(t, new([]string)), "scan --stale ."); got.Code != 3 {
		t.Errorf("--stale gives %+v", got)
	}
	check(t, os.WriteFile("key", keyPEM, 0o600))
	failsLater := func(w http.ResponseWriter, r *http.Request) {
		if string(must(io.ReadAll(r.Body))) == "{}" {
			clitest.Respond(w, wire.LookupResult{})
		} else {
			clitest.RespondError(wire.Denied)(w)
		}
	}
	if got := clitest.Run(t, failsLater, "scan . -o json"); got.Code != 1 || got.Stdout != "" {
		t.Errorf("a failed lookup gives %+v", got)
	}
}

func TestSpecialFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.Mkdir("dir", 0o700), os.WriteFile("key", keyPEM, 0o600), syscall.Mkfifo("dir/pipe", 0o600), os.Symlink(".", "dir/loop"), os.Symlink("self", "dir/self"),
		os.Symlink("missing", "dir/dangling"), os.Symlink("../key", "dir/link"), os.Symlink("dir", "alias"))
	handle := node(t, new([]string), ourKey)
	if r := scanJSON(t, handle, 0, "alias"); len(r.Items) != 1 || r.Items[0].Path != "alias/link" {
		t.Errorf("a directory gives %+v", r)
	}
	if r := scanJSON(t, handle, 1, "dir/pipe", "dir/self", "missing", "key"); len(r.Skipped) != 3 || len(r.Items) != 1 {
		t.Errorf("unreadable arguments give %+v", r)
	}
	scanJSON(t, handle, 5, "--leaked", "missing", "key")
}

func TestLargeFile(t *testing.T) {
	t.Chdir(t.TempDir())
	f := must(os.Create("large"))
	must(f.WriteAt(keyPEM, 65<<20))
	check(t, f.Close())
	handle := node(t, new([]string), ourKey)
	if r := scanJSON(t, handle, 5, "--leaked", "large"); len(r.Items) != 1 || len(r.Skipped) != 0 {
		t.Errorf("as an argument, it gives %+v", r)
	}
	if got := clitest.Run(t, handle, "scan --leaked ."); got.Code != 1 || !strings.Contains(got.Stderr, "pass it as an argument") {
		t.Errorf("in a directory, it gives %+v", got)
	}
}

func TestNamesStayText(t *testing.T) {
	t.Chdir(t.TempDir())
	const name = "=1+1\x1b[2J\n  next: rm"
	check(t, os.WriteFile(name, keyPEM, 0o600))
	hostile := ourKey
	hostile.Name = "a'; touch pwned; '$(touch pwned)"
	handle := node(t, new([]string), hostile)
	got := clitest.RunArgs(t, handle, "scan", name)
	if strings.Contains(got.Stdout, "\n  next: rm") || strings.ContainsFunc(got.Stdout, func(r rune) bool { return r != '\n' && unicode.IsControl(r) }) {
		t.Errorf("printed %q", got.Stdout)
	}
	if rows := must(csv.NewReader(strings.NewReader(clitest.RunArgs(t, handle, "scan", name, "-o", "csv").Stdout)).ReadAll()); len(rows) != 2 || rows[1][0][0] == '=' {
		t.Errorf("the CSV is %q", rows)
	}
	command := scanJSON(t, handle, 5, "--leaked", name).Items[0].Next[0]
	words := strings.Split(string(must(exec.Command("sh", "-c", `chancery() { printf '%s\n' "$@"; }; `+command).Output())), "\n")
	if words[2] != hostile.Name || !strings.HasPrefix(words[len(words)-2], "--addr=http://127.0.0.1:") {
		t.Errorf("%s has the words %q", command, words)
	}
}

func TestListsEveryUseOfKey(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.WriteFile("key", keyPEM, 0o600))
	hash := func(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }
	matches := []wire.Match{ourKey, {Query: hash(spki), Type: wire.MatchCertificate, Status: wire.MatchGood, Name: "ca", ID: "03"}}
	caKey := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	for serial := range int64(2) { // of unstored certificates
		template := &x509.Certificate{SerialNumber: big.NewInt(serial + 1), NotAfter: time.Unix(4e9, 0)}
		cert := must(x509.ParseCertificate(must(x509.CreateCertificate(nil, template, template, key.Public(), caKey))))
		check(t, os.WriteFile(fmt.Sprint(serial), cert.Raw, 0o600))
		matches = append(matches, wire.Match{Query: hash(cert.RawIssuer), Type: wire.MatchIssuer, ID: "ca", PublicKey: must(x509.MarshalPKIXPublicKey(caKey.Public()))},
			wire.Match{Query: fmt.Sprintf("ca:%02x", serial+1), Type: wire.MatchCertificate, Status: wire.MatchGood, Name: "ca"})
	}
	revocations := map[string]bool{}
	for _, it := range scanJSON(t, node(t, new([]string), matches...), 5, "--leaked", ".").Items {
		if it.Kind == "private_key" {
			revocations[it.Next[0]] = true
		}
	}
	if len(revocations) != 4 {
		t.Errorf("got %v, want one revocation for the signing key and one for each certificate", revocations)
	}
}

func TestCompromisedKeyWithExpiredCertificate(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.WriteFile("key", keyPEM, 0o600))
	hash := fmt.Sprintf("%x", sha256.Sum256(spki))
	scanJSON(t, node(t, new([]string), wire.Match{Query: hash, Type: wire.MatchCertificate, Status: wire.MatchRevoked, Final: true},
		wire.Match{Query: hash, Type: wire.MatchCertificate, Status: wire.MatchExpired, Name: "ca", ID: "03"}), 5, "--leaked", ".")
}

func TestListsLatestJWT(t *testing.T) {
	t.Chdir(t.TempDir())
	log := jwt(1) + "\n" + jwt(4e9+1) + "\n" + strings.Repeat(jwt(4e9)+"\n", wire.MaxLookup)
	forged := strings.Split(jwt(5e9), ".")
	check(t, os.WriteFile("log", []byte(log+forged[0]+"."+forged[1]+"."+strings.Split(jwt(1), ".")[2]), 0o600))
	r := scanJSON(t, node(t, new([]string), ourKey), 5, "--leaked", "log")
	if len(r.Items) != 2 || r.Items[0].Status != "expired" || r.Items[1].Line != 2 || slices.ContainsFunc(r.Items[1].Next, func(c string) bool { return strings.Contains(c, "revoke") }) {
		t.Errorf("got %+v", r)
	}
}

func TestURLs(t *testing.T) {
	partner := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/jwks":
			fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"renamed","x":%q}]}`, base64.RawURLEncoding.EncodeToString(key[32:]))
		case "/empty":
			fmt.Fprint(w, `{"keys": []}`)
		case "/moved":
			http.Redirect(w, r, "/jwks", http.StatusFound)
		default:
			fmt.Fprint(w, "please log in")
		}
	}))
	defer partner.Close()
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	withdrawn := ourKey
	withdrawn.Status = wire.MatchWithdrawn
	handle := node(t, new([]string), withdrawn,
		wire.Match{Query: fmt.Sprintf("%x", sha256.Sum256(server.Certificate().RawSubjectPublicKeyInfo)), Type: wire.MatchCertificate, Status: wire.MatchRevoked})
	if r := scanJSON(t, handle, 5, partner.URL+"/jwks?secret=1"); r.Items[0].Path != partner.URL+"/jwks" {
		t.Errorf("a JWKS gives %+v", r)
	}
	scanJSON(t, handle, 5, "tls://"+server.Listener.Addr().String())
	scanJSON(t, handle, 0, partner.URL+"/empty")
	if r := scanJSON(t, handle, 1, partner.URL+"/moved", partner.URL+"/login", server.URL, "tls://"+partner.Listener.Addr().String()); len(r.Skipped) != 4 {
		t.Errorf("unusable servers give %+v", r)
	}
	if got := clitest.Run(t, handle, "scan ssh://127.0.0.1"); got.Code != 2 {
		t.Errorf("an unknown scheme gives %+v", got)
	}
}
