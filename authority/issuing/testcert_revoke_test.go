package issuing

import (
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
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
