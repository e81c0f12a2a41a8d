package camodel

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestValidatorAgreesWithVerifiers gives each limit to a root and to an intermediate, and compares the
// validator with crypto/x509 and OpenSSL.
func TestValidatorAgreesWithVerifiers(t *testing.T) {
	openssl := testenv.Tool(t, "openssl")
	unlimited := lifecycle.IssuerTerms{PathLen: 1}
	limits := []lifecycle.IssuerTerms{unlimited, {PathLen: 0}}
	for _, r := range restrictions {
		for _, value := range r.values {
			terms := unlimited
			*r.in(&terms) = strings.Split(value, ",")
			limits = append(limits, terms)
		}
	}
	for _, terms := range limits {
		t.Run("root "+describeLimits(terms), func(t *testing.T) { compareVerifiers(t, openssl, terms, unlimited) })
		t.Run("intermediate "+describeLimits(terms), func(t *testing.T) { compareVerifiers(t, openssl, unlimited, terms) })
	}
}

func compareVerifiers(t *testing.T, openssl string, rootLimits, caLimits lifecycle.IssuerTerms) {
	dir := t.TempDir()
	keys := map[*x509.Certificate]*ecdsa.PrivateKey{}
	sign := func(name string, template, parent *x509.Certificate) *x509.Certificate {
		keys[template] = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
		template.Subject.CommonName = name
		template.SerialNumber = big.NewInt(int64(len(keys)))
		template.NotBefore, template.NotAfter = time.Now().Add(-day), time.Now().Add(day)
		if template.IsCA {
			template.BasicConstraintsValid, template.MaxPathLenZero = true, template.MaxPathLen == 0
			template.KeyUsage = x509.KeyUsageCertSign
		}
		cert := must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, parent, keys[template].Public(), keys[parent]))))
		keys[cert] = keys[template]
		check(os.WriteFile(filepath.Join(dir, name), []byte(encodePEM(cert)), 0o600))
		return cert
	}
	template := templateOf(rootLimits)
	root := sign("root", template, template)
	ca := sign("ca", templateOf(caLimits), root)
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	options.Roots.AddCert(root)
	options.Intermediates.AddCert(ca)

	wanted := map[string]verdict{}
	files := map[x509.ExtKeyUsage][]string{}
	for i, o := range filter(orders, (*order).differsOnce) {
		name := fmt.Sprint("leaf", i)
		cert := sign(name, new(*o.cert), ca)
		wanted[name] = path{ca, root}.judge(cert)
		var rejection error
		for _, purpose := range cert.ExtKeyUsage {
			files[purpose] = append(files[purpose], name)
			options.KeyUsages = []x509.ExtKeyUsage{purpose}
			if _, err := cert.Verify(options); err != nil {
				rejection = err
			}
		}
		if (rejection == nil) != (wanted[name] == accepted) {
			t.Errorf("%s: the validator reports %q, and crypto/x509 %v", o, wanted[name], rejection)
		}
	}

	rejected := map[string]bool{}
	// OpenSSL 3.0 has no purpose for code signing.
	for purpose, flag := range map[x509.ExtKeyUsage]string{x509.ExtKeyUsageServerAuth: "sslserver", x509.ExtKeyUsageClientAuth: "sslclient"} {
		cmd := exec.CommandContext(t.Context(), openssl, append([]string{"verify", "-trusted", "root", "-untrusted", "ca", "-purpose", flag}, files[purpose]...)...)
		cmd.Dir = dir
		out, _ := cmd.Output() // it fails if it rejects any
		for _, name := range files[purpose] {
			rejected[name] = rejected[name] || !strings.Contains(string(out), name+": OK")
		}
	}
	for name, got := range rejected {
		if got == (wanted[name] == accepted) {
			t.Errorf("%s: the validator reports %q, but OpenSSL does not", name, wanted[name])
		}
	}
}

// differsOnce reports whether an order differs from the first in at most one respect.
func (o *order) differsOnce() bool {
	differences := len(o.ips) + len(o.emails)
	if o.profile != orders[0].profile {
		differences++
	}
	if o.domain != orders[0].domain {
		differences++
	}
	return differences <= 1
}
