package est

import (
	"bytes"
	"crypto/x509"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// rotateRoot activates a second version of the root, and returns its certificate.
func (f *fixture) rotateRoot(t *testing.T) *x509.Certificate {
	ca, node, id := pkitest.Root(t, "root CA 2"), f.Nodes[0], ledgertest.CKAID("second")
	f.Ledger.Must(t, &command.PrepareVersion{Key: "root", Version: 2, Instances: []command.Intent{{Node: node, CKAID: id}}})
	f.Ledger.Must(t, &command.BindInstance{Key: "root", Version: 2, Node: node, CKAID: id, SPKI: ca.Cert.RawSubjectPublicKeyInfo, KID: ca.KID, Driver: "soft"})
	f.Ledger.Must(t, &command.BindCACert{Issuer: "root", Version: 2, Node: node, DER: ca.Cert.Raw, Subject: ca.Cert.Subject.CommonName})
	f.Ledger.Must(t, &command.ActivateVersion{Key: "root", Version: 2, Early: true, Comment: "test"})
	return ca.Cert
}

func TestCACertsDuringRotation(t *testing.T) {
	f := newFixture(t)
	expect := func(want ...*x509.Certificate) {
		t.Helper()
		if got := f.serve(t, get("cacerts")).certificates(t); !slices.EqualFunc(got, want, (*x509.Certificate).Equal) {
			t.Errorf("got %d certificates starting with %s, want %d starting with %s", len(got), got[0].Subject, len(want), want[0].Subject)
		}
	}
	active := f.rotateRoot(t)
	expect(active, f.Root.Cert)
	f.Ledger.Must(t, &command.Revoke{Key: "root", Versions: []uint64{1}, Reason: lifecycle.Superseded, Distrust: true})
	expect(active)
}

func TestCACertsIncludeCrossSigner(t *testing.T) {
	for _, retired := range []lifecycle.KeyID{"root", "next"} {
		f := newFixture(t)
		root, next := f.Root.Cert.Raw, f.CrossSignByNewRoot("next", 0).Cert.Raw
		corp, cross := f.Ledger.View().CACerts("corp")[0], f.Ledger.View().CACerts("root")[0].Cross.DER
		expect := func(want ...[]byte) {
			t.Helper()
			if got := trustedChain(f.Ledger.View(), corp, f.Ledger.Clock().At()); !slices.EqualFunc(got, want, bytes.Equal) {
				t.Errorf("retiring %s: got the wrong %d certificates, want %d", retired, len(got), len(want))
			}
		}
		expect(corp.DER, root, cross, next)
		if retired == "root" {
			f.rotateRoot(t)
			f.Ledger.Must(t, &command.SkipGate{Key: "root", Version: 1, Gate: lifecycle.GateWithdraw, Comment: "test"})
			f.Ledger.Must(t, &command.WithdrawVersion{Key: "root", Version: 1})
			expect(corp.DER, cross, next)
		} else {
			f.Ledger.Must(t, &command.Revoke{Key: "next", Reason: lifecycle.KeyCompromise})
			expect(corp.DER, root)
		}
	}
}
