package issuing

import (
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (f *fleet) authority() *authority.Service {
	return authority.New(authority.Config{Ledger: f.ledger, Audit: f.journal, Clock: f.ledger.Clock().Now})
}

func (f *fleet) request(principal string) authority.Request {
	return authority.Request{Caller: authority.Caller{Principal: principal}, RequestID: newID(f.fixture)}
}

// startWithProbeKey runs the first test of a consumer "app", and returns its probe key and its control.
func (f *fleet) startWithProbeKey() (*ecdsa.PrivateKey, lifecycle.Serial) {
	f.t.Helper()
	key := newKey(f.t)
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		f.t.Fatal(err)
	}
	f.register("app", spki)
	f.start()
	return key, f.series(f.kid()).Certificates[0].Serial
}

func TestConsumerCannotRevokeItsTestCertificates(t *testing.T) {
	f := newFleet(t, 0)
	_, control := f.startWithProbeKey()
	_, err := f.authority().RevokeCertificates(ctx, f.request("app"), "corp", []command.RevokeItem{{Serial: control, Reason: lifecycle.KeyCompromise}})
	if _, denied := errors.AsType[*authority.Denied](err); !denied {
		t.Errorf("got %v, want a denial", err)
	}
}

// An enrolment does not prove possession of the probe key, so it may be the public key of another team.
func TestCompromisedProbeKeyIsLimitedToReporterPermissions(t *testing.T) {
	f := newFleet(t, 0)
	key, control := f.startWithProbeKey()
	public, err := ssh.NewPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	f.sshKey("corp-ssh", lifecycle.EdDSA)
	report := func(principal string) error {
		_, err := f.authority().RevokeCertificates(ctx, f.request(principal), "corp", []command.RevokeItem{{Serial: control, Reason: lifecycle.KeyCompromise}})
		return err
	}

	if err := report("web-01"); err != nil {
		t.Fatal(err)
	}
	if err := report("web-01"); authority.CodeOf(err) != state.CertificateRevoked {
		t.Errorf("a second report must not reach further: %v", err)
	}
	if _, err := f.signSSH("owner", "corp-ssh", public); err != nil {
		t.Errorf("the operator of one CA blocked the key at another: %v", err)
	}
	if s := f.series(f.kid()); s.Listed() != len(s.Certificates) || len(planTests(f.ledger.View(), f.ledger.NodeID(), f.service.now())) > 0 {
		t.Errorf("the CA still certifies the key: %+v", s)
	}

	if err := report("owner"); err != nil {
		t.Fatal(err)
	}
	if _, err := f.signSSH("owner", "corp-ssh", public); !refusedAs(err, state.KeyCompromised) {
		t.Errorf("an admin's report did not reach the other CA: %v", err)
	}
}
