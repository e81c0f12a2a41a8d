package userinput

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// papers are a CA, two certificates below it, and what else people keep in such files.
type papers struct {
	ca, web, mail        *x509.Certificate
	key                  *ecdsa.PrivateKey // of web
	keyPEM, ecKey        string            // PKCS#8 and SEC 1, the latter behind its parameters
	request, crl, public string
}

func armour(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

func armoured(certs ...*x509.Certificate) (s string) {
	for _, c := range certs {
		s += armour("CERTIFICATE", c.Raw)
	}
	return s
}

func must[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func newPapers(t testing.TB) *papers {
	t.Helper()
	bytesOf, certOf, keyOf := must[[]byte](t), must[*x509.Certificate](t), must[*ecdsa.PrivateKey](t)
	p, caKey := &papers{key: keyOf(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}, keyOf(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	now := time.Now()
	make := func(serial int64, cn string, ca bool, parent *x509.Certificate, public crypto.PublicKey) *x509.Certificate {
		c := &x509.Certificate{SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: cn}, NotBefore: now, NotAfter: now.Add(time.Hour), IsCA: ca, BasicConstraintsValid: true}
		if ca {
			c.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
		}
		if parent == nil {
			parent = c
		}
		return certOf(x509.ParseCertificate(bytesOf(x509.CreateCertificate(rand.Reader, c, parent, public, caKey))))
	}
	p.ca = make(0x11, "corp-root", true, nil, caKey.Public())
	p.web = make(0x22, "web.corp.test", false, p.ca, p.key.Public())
	p.mail = make(0x33, "mail.corp.test", false, p.ca, caKey.Public())
	p.keyPEM = armour("PRIVATE KEY", bytesOf(x509.MarshalPKCS8PrivateKey(p.key)))
	p.ecKey = armour("EC PARAMETERS", []byte{6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7}) + armour("EC PRIVATE KEY", bytesOf(x509.MarshalECPrivateKey(p.key)))
	p.request = armour("CERTIFICATE REQUEST", bytesOf(x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), p.key)))
	p.crl = armour("X509 CRL", bytesOf(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now, NextUpdate: now.Add(time.Hour)}, p.ca, caKey)))
	p.public = armour("PUBLIC KEY", bytesOf(x509.MarshalPKIXPublicKey(p.key.Public())))
	return p
}

// savings are a PEM file as people save it, send it and paste it.
func savings(s string) map[string][]byte {
	return map[string][]byte{
		"as it was":            []byte(s),
		"a byte-order mark":    []byte("\ufeff" + s),
		"a blank in front":     []byte(" " + s),
		"indented":             []byte("  " + strings.ReplaceAll(s, "\n", "\n  ")),
		"CRLF":                 []byte(strings.ReplaceAll(s, "\n", "\r\n")),
		"no last line end":     []byte(strings.TrimSpace(s)),
		"text above":           []byte("Certificate:\n    Data: M\xfcller\nsubject=CN = web\n\n" + s),
		"UTF-16":               inUTF16(binary.LittleEndian, s, true),
		"base64 on one line":   []byte(oneLine(s)),
		"an entry of a JSON":   []byte(`{"pem": "` + strings.ReplaceAll(s, "\n", `\n`) + `"}`),
		"all on one line":      []byte(strings.ReplaceAll(s, "\n", " ")),
		"a part commented out": []byte("# -----BEGIN CERTIFICATE-----\n# MIIB\n# -----END CERTIFICATE-----\n" + s),
	}
}

func oneLine(s string) string {
	var b strings.Builder
	for line := range strings.Lines(s) {
		if strings.HasPrefix(line, "-----END") && b.Len() > 0 {
			b.WriteString("\n")
		}
		if strings.HasPrefix(line, "-----") {
			b.WriteString(line)
		} else {
			b.WriteString(strings.TrimSpace(line))
		}
	}
	return b.String()
}

func TestLeaf(t *testing.T) {
	p := newPapers(t)
	for order, s := range map[string]string{"alone": armoured(p.web), "its CA behind": armoured(p.web, p.ca), "its CA in front": armoured(p.ca, p.web),
		"its key in front": p.keyPEM + armoured(p.web), "twice": armoured(p.web, p.web), "a CRL in front": p.crl + armoured(p.web)} {
		for how, b := range savings(s) {
			if c, err := Leaf("f", b); err != nil || !c.Equal(p.web) {
				t.Errorf("%s, %s: %v, %v", order, how, c, err)
			}
		}
	}
	for how, b := range map[string][]byte{"DER": p.web.Raw, "DER and a line end": append(slices.Clone(p.web.Raw), '\n'),
		"TRUSTED CERTIFICATE": []byte(armour("TRUSTED CERTIFICATE", append(slices.Clone(p.web.Raw), 0x30, 0))), "base64 alone": []byte(strings.Join(strings.Split(armoured(p.web), "\n")[1:8], "\n"))} {
		if how == "base64 alone" {
			lines := strings.Split(strings.TrimSpace(armoured(p.web)), "\n")
			b = []byte(strings.Join(lines[1:len(lines)-1], "\n"))
		}
		if c, err := Leaf("f", b); err != nil || !c.Equal(p.web) {
			t.Errorf("%s: %v, %v", how, c, err)
		}
	}
	if _, err := Leaf("f", []byte(armoured(p.ca))); !errors.Is(err, ErrOnlyCA) || !strings.Contains(err.Error(), "corp-root (serial 11)") {
		t.Errorf("a CA alone: %v", err)
	}
	if c, err := CA("f", []byte(armoured(p.web, p.ca))); err != nil || !c.Equal(p.ca) {
		t.Errorf("the CA of a chain: %v, %v", c, err)
	}
}

// A block that cannot be read is never passed over for the next one.
func TestDamagedBlocks(t *testing.T) {
	p := newPapers(t)
	web, ca := armoured(p.web), armoured(p.ca)
	for _, c := range []struct {
		name, file string
		line       int
		want       string
	}{
		{"a hyphen lost", "\n" + web[1:] + ca, 2, `damaged line "----BEGIN CERTIFICATE-----"`},
		{"a dash of a word processor", "—" + web[2:] + ca, 1, "damaged line"},
		{"small letters", strings.Replace(web, "BEGIN CERTIFICATE", "begin certificate", 1) + ca, 1, "damaged line"},
		{"the first line lost", web[strings.Index(web, "\n")+1:] + ca, strings.Count(web, "\n") - 1, "damaged line"},
		{"the last line lost", web[:strings.Index(web, "-----END")] + ca, 1, "has no end"},
		{"cut off", web[:len(web)/2], 1, "has no end"},
		{"another end", strings.Replace(web, "END CERTIFICATE", "END X509 CRL", 1) + ca, 1, "has no end"},
		{"a character lost", strings.Replace(web, "MII", "MI", 1) + ca, 1, "damaged or cut off"},
		{"a character that is none", strings.Replace(web, "\nMII", "\nM*I", 1) + ca, 2, "has '*' inside"},
		{"not a certificate", armour("CERTIFICATE", []byte{0x30, 3, 1, 1, 0}) + ca, 1, "certificate that cannot be read"},
		{"DER cut off", string(p.web.Raw[:100]), 0, "DER that is cut off"},
	} {
		_, err := Leaf("f", []byte(c.file))
		refused(t, c.name, err, c.line, c.want)
	}
}

func TestWrongKindOfFile(t *testing.T) {
	p := newPapers(t)
	for _, c := range []struct{ name, file, want string }{
		{"two leaves", armoured(p.web, p.ca, p.mail), "holds 2 certificates that could be meant: CN=web.corp.test (serial 22); CN=mail.corp.test (serial 33)"},
		{"a CRL", p.crl, "holds no certificate, but a CRL"},
		{"a key", p.keyPEM, "holds no certificate, but a private key"},
		{"a request", p.request, "but a certificate request"},
		{"prose", "hello\n", "neither PEM nor DER"},
		{"nothing", "\n", "is empty"},
		{"PKCS#7 without any", "-----BEGIN PKCS7-----\nMAA=\n-----END PKCS7-----\n", "but a PKCS#7 container"},
	} {
		_, err := Leaf("f", []byte(c.file))
		refused(t, c.name, err, 0, c.want)
	}
}

// TestContainer reads a chain as a CA on Windows gives it out, and under the label that
// it has there.
func TestContainer(t *testing.T) {
	p, dir := newPapers(t), t.TempDir()
	chain := filepath.Join(dir, "chain.pem")
	if err := os.WriteFile(chain, []byte(armoured(p.ca, p.web)), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, form := range []string{"DER", "PEM"} {
		b, err := exec.Command(testenv.Tool(t, "openssl"), "crl2pkcs7", "-nocrl", "-certfile", chain, "-outform", form).Output()
		if err != nil {
			t.Fatalf("openssl crl2pkcs7 (scripts/deps installs it): %v", err)
		}
		for _, b := range []string{string(b), strings.ReplaceAll(string(b), "PKCS7", "CERTIFICATE")} {
			if c, err := Leaf("f", []byte(b)); err != nil || !c.Equal(p.web) {
				t.Errorf("%s: %v, %v", form, c, err)
			}
		}
	}
}

func TestDescribedIsPrintable(t *testing.T) {
	c := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"a\x1b[2Jb"}}
	if got := Described(c); got != "a\ufffd[2Jb (serial 01)" {
		t.Errorf("%q", got)
	}
}

func TestPrivateKey(t *testing.T) {
	p := newPapers(t)
	for order, s := range map[string]string{"PKCS#8": p.keyPEM, "SEC 1 behind its parameters": p.ecKey, "behind its certificate": armoured(p.web) + p.keyPEM, "in two forms": p.keyPEM + p.ecKey} {
		for how, b := range savings(s) {
			if key, err := PrivateKey("f", b); err != nil || !p.key.Equal(key) {
				t.Errorf("%s, %s: %v", order, how, err)
			}
			if !HoldsPrivateKey(b) {
				t.Errorf("%s, %s: holds no private key", order, how)
			}
		}
	}
	other := must[*rsa.PrivateKey](t)(rsa.GenerateKey(rand.Reader, 2048))
	pkcs1 := armour("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(other))
	if key, err := PrivateKey("f", []byte(pkcs1)); err != nil || !other.Equal(key) {
		t.Errorf("PKCS#1: %v", err)
	}
	for _, c := range []struct {
		name, file string
		line       int
		want       string
	}{
		{"two keys", p.keyPEM + pkcs1, 6, "second private key"},
		{"encrypted", "\n-----BEGIN ENCRYPTED PRIVATE KEY-----\nMAA=\n-----END ENCRYPTED PRIVATE KEY-----\n", 2, "is encrypted"},
		{"encrypted as of old", "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,0011\n\nMAA=\n-----END RSA PRIVATE KEY-----\n", 1, "is encrypted"},
		{"OpenSSH", "-----BEGIN OPENSSH PRIVATE KEY-----\nMAA=\n-----END OPENSSH PRIVATE KEY-----\n", 1, "ssh-keygen -p -m PKCS8"},
		{"OpenSSH Ed25519", "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAAC3NzaC1lZDI1NTE5\n-----END OPENSSH PRIVATE KEY-----\n", 1, "openssl genpkey"},
		{"a certificate", armoured(p.web), 0, "holds no private key, but a certificate"},
	} {
		_, err := PrivateKey("f", []byte(c.file))
		refused(t, c.name, err, c.line, c.want)
	}
	for _, b := range []string{"", armoured(p.web), p.public, "hello"} {
		if HoldsPrivateKey([]byte(b)) {
			t.Errorf("%.40q holds a private key", b)
		}
	}
	if !HoldsPrivateKey([]byte(p.keyPEM[:100])) {
		t.Error("a key that is cut off is none")
	}
	if !HoldsPrivateKey(inUTF16(binary.LittleEndian, "friendlyName: J\ufffdrgen\n"+p.keyPEM, true)) {
		t.Error("a key in damaged UTF-16 is none")
	}
}

func TestOthers(t *testing.T) {
	p := newPapers(t)
	for how, b := range savings(p.keyPEM + p.request + p.crl + p.public) {
		if der, err := Request("f", b); err != nil || armour("CERTIFICATE REQUEST", der) != p.request {
			t.Errorf("the request, %s: %v", how, err)
		}
		if ders, err := CRLs("f", b); err != nil || len(ders) != 1 || armour("X509 CRL", ders[0]) != p.crl {
			t.Errorf("the CRL, %s: %v", how, err)
		}
		if key, err := PublicKey("f", b); err != nil || !p.key.PublicKey.Equal(key) {
			t.Errorf("the public key, %s: %v", how, err)
		}
	}
	_, err := Request("f", []byte(p.request+p.request))
	refused(t, "two requests", err, strings.Count(p.request, "\n")+1, "second certificate request")
}

func TestKeyPair(t *testing.T) {
	p := newPapers(t)
	pair, err := KeyPair("c", []byte(armoured(p.ca, p.web)), "k", []byte(p.ecKey))
	if err != nil || !pair.Leaf.Equal(p.web) || len(pair.Certificate) != 2 || !bytes.Equal(pair.Certificate[0], p.web.Raw) || !bytes.Equal(pair.Certificate[1], p.ca.Raw) {
		t.Errorf("the CA first: %v", err)
	}
	_, err = KeyPair("c", []byte(armoured(p.mail)), "k", []byte(p.keyPEM))
	refused(t, "another key", err, 0, "k holds the key of another certificate than c")
}
