package scripts

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// keySet returns a JWKS. A key is written KID or KID=PUBLIC_KEY.
func keySet(keys ...string) string {
	var items []string
	for _, key := range keys {
		kid, public, ok := strings.Cut(key, "=")
		if !ok {
			public = kid
		}
		items = append(items, fmt.Sprintf(`{"kid": %q, "x": %q}`, kid, public))
	}
	return `{"keys": [` + strings.Join(items, ",") + `]}`
}

// formerKey returns a public key as PEM, and the kid that Kubernetes gives it.
func formerKey(t *testing.T, key crypto.PublicKey) (text, kid string) {
	t.Helper()
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(der)
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})), base64.RawURLEncoding.EncodeToString(sum[:])
}

// servedKeys returns a JWKS of real keys, and their RFC 7638 thumbprints by kid.
func servedKeys(t *testing.T, keys map[string]crypto.PublicKey) (jwks string, thumbprints map[string]string) {
	t.Helper()
	var set jose.JSONWebKeySet
	thumbprints = map[string]string{}
	for kid, key := range keys {
		jwk := jose.JSONWebKey{Key: key, KeyID: kid, Use: "sig"}
		sum, err := jwk.Thumbprint(crypto.SHA256)
		if err != nil {
			t.Fatal(err)
		}
		thumbprints[kid] = base64.RawURLEncoding.EncodeToString(sum)
		set.Keys = append(set.Keys, jwk)
	}
	text, err := json.Marshal(set)
	if err != nil {
		t.Fatal(err)
	}
	return string(text), thumbprints
}

// toUTF16 encodes ASCII text as Windows PowerShell saves it.
func toUTF16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

// apiserverCertificate returns a self-signed certificate, and a PEM file's text with its private key.
func apiserverCertificate(t *testing.T) (tls.Certificate, string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{DNSNames: []string{"kubernetes.default.svc"}, NotAfter: time.Now().Add(24 * time.Hour)}
	template.Subject.CommonName = "kube-apiserver"
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	text := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})) + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, text
}

func TestKubernetesLoaded(t *testing.T) {
	for _, tool := range []string{"curl", "jq", "openssl"} {
		testenv.Tool(t, tool)
	}
	script, err := filepath.Abs("kubernetes-loaded")
	if err != nil {
		t.Fatal(err)
	}
	certificate, certificateFile := apiserverCertificate(t)
	_, otherCA := apiserverCertificate(t)
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	ecKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	rsaPEM, rsaKID := formerKey(t, rsaKey.Public())
	ecPEM, ecKID := formerKey(t, ecKey.Public())
	pkcs1 := string(pem.EncodeToMemory(&pem.Block{Type: "RSA PUBLIC KEY", Bytes: x509.MarshalPKCS1PublicKey(&rsaKey.PublicKey)}))

	certificatePEM, _, _ := strings.Cut(certificateFile, "-----BEGIN PRIVATE")
	_, certificateKID := formerKey(t, certificate.PrivateKey.(crypto.Signer).Public())
	served, thumbprints := servedKeys(t, map[string]crypto.PublicKey{rsaKID: rsaKey.Public(), ecKID: ecKey.Public()})

	// The cluster's response is in a file that is named after the flag --kid.
	const chancery = `#!/bin/sh
cat "./$3" 2>/dev/null || echo '{"status": "unknown", "versions": []}'
echo '{"code": "check_failed"}' >&2
exit 5
`
	withStatus := func(kid, response string) map[string]string {
		return map[string]string{"sa.pub": rsaPEM + ecPEM, "--kid=" + thumbprints[kid]: response}
	}

	const forbidden = "403"
	for _, c := range []struct {
		name       string
		file       string
		others     map[string]string // more files in the same directory
		args       string
		clientCert bool
		responses  []string // the script must request each of them
		failure    string
	}{
		{name: "already loaded", file: keySet("a", "b"), responses: []string{keySet("b", "a")}},
		{name: "loaded later", file: keySet("b"), responses: []string{forbidden, keySet("a"), keySet("a", "b"), keySet("b")}},
		{name: "removed key", file: keySet("b"), responses: []string{keySet("a", "b")}, failure: "still accepts a:"},
		{name: "missing key", file: keySet("a", "b"), responses: []string{keySet("a")}, failure: "lacks b:"},
		{name: "another key with the same kid", file: keySet("a"), responses: []string{keySet("a=old")}, failure: "lacks a:"},
		{name: "empty set", file: keySet(), responses: []string{keySet("a"), keySet("none")}},
		{name: "throwaway key beside another", file: keySet("a"), responses: []string{keySet("a", "none")}, failure: "still accepts none:"},
		{name: "former key", file: keySet("a"), others: map[string]string{"sa.pub": rsaPEM}, responses: []string{keySet("a", rsaKID)}},
		{name: "former key dropped", file: keySet("a"), others: map[string]string{"sa.pub": rsaPEM}, responses: []string{keySet("a")}},
		{name: "former key alone", file: keySet(), others: map[string]string{"sa.pub": rsaPEM}, responses: []string{keySet("a", rsaKID), keySet(rsaKID)}},
		{name: "former key without its file", file: keySet("a"), responses: []string{keySet("a", rsaKID)}, failure: "still accepts " + rsaKID},
		{
			name: "former key imported", file: keySet("a=same"), others: map[string]string{"sa.pub": rsaPEM},
			responses: []string{keySet("a=same", rsaKID+"=same")}, failure: "after a revocation",
		},
		{
			name: "several files", file: keySet("a"), args: "keys.pem old.json",
			others:    map[string]string{"keys.pem": "\ufeff" + strings.ReplaceAll(pkcs1+ecPEM, "\n", "\r\n"), "old.json": keySet("z")},
			responses: []string{keySet("a", rsaKID, ecKID, "z")},
		},
		{name: "certificate", file: keySet("a"), others: map[string]string{"sa.pub": rsaPEM + certificatePEM}, responses: []string{keySet("a", rsaKID, certificateKID)}},
		{
			name: "UTF-16", file: keySet("a"), args: "keys.pem old.json",
			others:    map[string]string{"keys.pem": toUTF16(rsaPEM), "old.json": toUTF16(keySet("z"))},
			responses: []string{keySet("a", rsaKID, "z")},
		},
		{
			name: "removed key beside a certificate in UTF-16", file: keySet("b"), others: map[string]string{"sa.pub": toUTF16(certificatePEM)},
			responses: []string{keySet("a", "b", certificateKID)}, failure: "still accepts a:",
		},
		{name: "second key with the same kid", file: keySet("a"), responses: []string{keySet("a", "a=old")}, failure: "still accepts a:"},
		{name: "copy of a good key", file: keySet(), others: withStatus(rsaKID, `{"status": "good", "versions": [{}]}`), responses: []string{served}},
		{
			name: "copy of a revoked RSA key", file: keySet(), others: withStatus(rsaKID, `{"status": "revoked", "versions": [{}]}`),
			responses: []string{served}, failure: rsaKID + ", which is revoked",
		},
		{
			name: "copy of a withdrawn ECDSA key", file: keySet(), others: withStatus(ecKID, `{"status": "unknown", "versions": [{}]}`),
			responses: []string{served}, failure: ecKID + ", which is withdrawn",
		},
		{
			name: "node without a quorum", file: keySet(), others: withStatus(ecKID, `{"status": "indeterminate", "versions": []}`),
			responses: []string{served}, failure: "cannot check whether " + ecKID,
		},
		{name: "no cluster", file: keySet(), others: withStatus(ecKID, ""), responses: []string{served}, failure: "cannot check whether " + ecKID},
		{name: "bad former key", file: keySet("a"), others: map[string]string{"sa.pub": "text"}, failure: "cannot read public keys from"},
		{name: "no permission", file: keySet("a"), responses: []string{forbidden}, failure: "bind the ClusterRole"},
		{name: "client certificate", file: keySet("a"), clientCert: true, responses: []string{keySet("a")}},
		{name: "another CA", file: keySet("a"), others: map[string]string{"ca.crt": otherCA}, failure: "cannot read /openid/v1/jwks"},
		{name: "empty response", file: keySet(), responses: []string{""}, failure: "not a JWKS"},
		{name: "response without keys", file: keySet(), responses: []string{keySet()}, failure: "lists no keys"},
		{name: "empty file", file: "", responses: []string{keySet("none")}, failure: "not a JWKS"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int64
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				n := int(requests.Add(1))
				if r.URL.Path != "/openid/v1/jwks" || len(c.responses) == 0 || (len(r.TLS.PeerCertificates) > 0) != c.clientCert {
					t.Errorf("unexpected request for %s with %d certificates", r.URL, len(r.TLS.PeerCertificates))
					return
				}
				if response := c.responses[min(n, len(c.responses))-1]; response == forbidden {
					w.WriteHeader(http.StatusForbidden)
				} else {
					_, _ = w.Write([]byte(response)) // the script sees what has arrived
				}
			}))
			server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}, ClientAuth: tls.RequestClientCert}
			server.StartTLS()
			defer server.Close()

			dir := t.TempDir()
			files := map[string]string{"jwks.json": c.file, "ca.crt": certificateFile, "chancery": chancery, "sleep": "#!/bin/sh\necho \"$1\"\n"}
			for _, set := range []map[string]string{files, c.others} {
				for name, text := range set {
					if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
						t.Fatal(err)
					}
				}
			}
			env := []string{
				"PATH=" + dir + ":" + os.Getenv("PATH"), "CHANCERY_JWKS=jwks.json",
				"APISERVER_ADDR=" + server.Listener.Addr().String(), "APISERVER_CA=ca.crt", "APISERVER_CERT=",
			}
			if c.clientCert {
				env = append(env, "APISERVER_CERT=./ca.crt")
			}
			r := command(t, env, "sh", "-c", `cd "$1" && "$2" `+c.args, "sh", dir, script)
			if c.failure != "" {
				if r.code != 1 || !strings.Contains(r.stderr, c.failure) {
					t.Errorf("exit code %d: %s; want a failure with %q", r.code, r.stderr, c.failure)
				}
				return
			}
			if want := strings.Repeat("1\n", len(c.responses)-1) + "12\n"; r.code != 0 || r.stdout != want {
				t.Errorf("exit code %d after the waits %q, want %q: %s", r.code, r.stdout, want, r.stderr)
			}
		})
	}
}

func TestKubernetesUnitTrustsFormerKey(t *testing.T) {
	const file = "chancery-kubernetes.service"
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	match := shellPrefix.FindStringSubmatch(sections(t, file, string(text))["Service"]["ExecStart"][0])
	if match == nil {
		t.Fatalf("%s does not start with a shell", file)
	}
	dir := t.TempDir()
	former := filepath.Join(dir, "moved", "sa.pub")
	if err := os.Mkdir(filepath.Dir(former), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(former, []byte("a public key\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	script := strings.NewReplacer("$$", "$", "%S/chancery-consumer", dir).Replace(match[1])
	for consumer, want := range map[string]string{"moved": "agent --trust " + former + "\n", "new": "agent\n"} {
		if r := command(t, []string{"CONSUMER=" + consumer}, "sh", "-c", script, "sh", "echo", "agent"); r.stdout != want {
			t.Errorf("consumer %s: got %q, want %q: %s", consumer, r.stdout, want, r.stderr)
		}
	}
}
