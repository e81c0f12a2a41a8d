package publish_test

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func wantStatusByHash(t *testing.T, p *pkitest.PKI, cert *x509.Certificate, id []byte, fresh bool, want publish.Answer) publish.Certificate {
	t.Helper()
	now := lifecycle.Instant(p.Ledger.Clock().Now().UnixMilli())
	status, err := publish.CertificateStatusByIssuer(p.Ledger.View(), sha256.Sum256(id), lifecycle.NewRawSerial(cert.SerialNumber.Bytes()), now, fresh)
	if err != nil || status.Answer != want {
		t.Errorf("got %s, %v; want %s", status.Answer, err, want)
	}
	return status
}

func TestStatusByFingerprint(t *testing.T) {
	p := pkitest.NewPKI(t, 2)
	cert, other := p.Issue(0, "a.test").Cert, p.Issue(1, "b.test").Cert
	sum := sha256.Sum256(cert.Raw)
	for _, id := range [][]byte{cert.Raw, cert.RawIssuer} {
		if got := wantStatusByHash(t, p, cert, id, true, publish.Good).Fingerprint; !bytes.Equal(got, sum[:]) {
			t.Errorf("fingerprint %x, want %x", got, sum)
		}
	}
	wantStatusByHash(t, p, cert, other.Raw, true, publish.Unknown)
	wantStatusByHash(t, p, cert, other.RawIssuer, true, publish.Unknown)
}

func TestStatusBySigner(t *testing.T) {
	p := pkitest.NewPKI(t, 2)
	leaf, ca := p.Issue(0, "a.test"), p.Corp[0].Cert
	key, rootKey := ca.RawSubjectPublicKeyInfo, p.Root.Cert.RawSubjectPublicKeyInfo
	if s := wantStatusByHash(t, p, leaf.Cert, key, true, publish.Unknown); s.IssuerKID != p.Corp[0].KID || s.IssuerIsRoot {
		t.Errorf("below the issuing CA: %+v", s)
	}
	if s := wantStatusByHash(t, p, ca, rootKey, true, publish.Unknown); !s.IssuerIsRoot {
		t.Errorf("below the root: %+v", s)
	}
	wantStatusByHash(t, p, ca, rootKey, false, publish.Indeterminate)

	p.Revoke(leaf.Serial(), lifecycle.CertificateHold)
	wantStatusByHash(t, p, leaf.Cert, key, true, publish.OnHold)
	wantStatusByHash(t, p, leaf.Cert, key, false, publish.Indeterminate)
	wantStatusByHash(t, p, leaf.Cert, rootKey, true, publish.Unknown)

	// The caller's chain may have another certificate for the key, unless the key is compromised.
	serial := lifecycle.Serial(ca.SerialNumber.Bytes())
	p.Revoke(serial, lifecycle.Superseded)
	wantStatusByHash(t, p, ca, rootKey, false, publish.Revoked)
	wantStatusByHash(t, p, leaf.Cert, key, true, publish.OnHold)
	p.Revoke(serial, lifecycle.KeyCompromise)
	wantStatusByHash(t, p, leaf.Cert, key, true, publish.Revoked)

	wantStatusByHash(t, p, p.Corp[1].Cert, rootKey, true, publish.Unknown)
	p.Ledger.Must(t, &command.Revoke{Key: pkitest.RootName, Reason: lifecycle.Superseded, Distrust: true})
	wantStatusByHash(t, p, p.Corp[1].Cert, rootKey, true, publish.Revoked)
}
