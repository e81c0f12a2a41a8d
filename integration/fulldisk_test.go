//go:build extended

package integration

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestCRLOnFullDisk fills the disk of a CA's only node, and then takes its reserve too.
func TestCRLOnFullDisk(t *testing.T) {
	t.Parallel()
	c := &lab{t: t, dir: t.TempDir()}
	t.Cleanup(c.end)
	n := c.layOut()
	smallDisk(t, n.data())
	c.found(n)
	c.waitReady(n, "?for=sign")
	create := wire.CreateIssuer{Name: "corp", Kind: lifecycle.RootIssuer, Node: n.name, Owner: "lab@example.com", Reason: "integration test"}
	if _, err := c.admin.CreateIssuer(ctx(t), create, client.Wait(wire.Activated, patience)); err != nil {
		t.Fatal(err)
	}
	request := wire.IssueCertificate{Profile: "server", CSR: newCSR(t, "web.corp.test")}
	var issued []*wire.IssuedCertificate
	issue := func() string {
		cert, err := c.admin.IssueCertificate(ctx(t), "corp", request)
		if err != nil {
			return err.Error()
		}
		issued = append(issued, cert)
		return ""
	}
	revoke := func(cert *wire.IssuedCertificate) {
		t.Helper()
		in := wire.RevokeCertificates{Certificates: []string{cert.PEM}, Reason: lifecycle.Superseded}
		if op, err := c.admin.RevokeCertificates(ctx(t), in, client.Wait(wire.Published, patience)); err != nil || !op.Has(wire.Published) {
			t.Fatalf("the revocation has not reached the CRL: %+v, %v", op, err)
		}
	}
	eventually(t, 40*time.Second, "a certificate", issue)

	free := fill(t, n)
	eventually(t, 20*time.Second, "the node stops signing", func() string {
		if why := c.probe(n, "?for=sign"); !strings.Contains(why, "disk is full") {
			return "it reports: " + why
		}
		return ""
	})
	revoke(issued[0])

	n.Kill()
	takeRest(t, n)
	n.start(t)
	eventually(t, 30*time.Second, "the node waits for space", func() string {
		if !n.Alive() {
			t.Fatalf("the node has exited\n%s", n.Tail(5))
		}
		if why := c.probe(n, ""); !strings.Contains(why, "waiting for disk space") {
			return "it reports: " + why
		}
		return ""
	})
	free()
	c.waitReady(n, "?for=sign")
	eventually(t, 40*time.Second, "another certificate", issue)
	revoke(issued[1])
}

// takeRest extends the file of fill by the space that the node has released.
func takeRest(t *testing.T, n *node) {
	t.Helper()
	f, err := os.OpenFile(n.data("ballast"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for block := make([]byte, 4096); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}

func newCSR(t *testing.T, host string) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{host}}, key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
}
