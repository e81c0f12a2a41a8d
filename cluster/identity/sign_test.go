package identity

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestSignMessage(t *testing.T) {
	a, err := NewAuthority(strings.Repeat("a", 32), lifecycle.NodeID(strings.Repeat("b", 64)), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	signature, err := a.SignMessage([]byte("text"))
	if err != nil {
		t.Fatal(err)
	}
	if err := a.cert.CheckSignature(x509.ECDSAWithSHA256, []byte("text"), signature); err != nil {
		t.Error(err)
	}
	if _, err := a.SignMessage(a.cert.RawTBSCertificate); err == nil {
		t.Error("signed the body of a certificate")
	}
}
