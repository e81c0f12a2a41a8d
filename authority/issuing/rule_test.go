package issuing

import (
	"errors"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestRenewWithoutNamesRequiresRule(t *testing.T) {
	f := build(t)
	f.keep()
	key := newKey(t)
	order := f.order(key)
	order.Profile = "code"
	issued, err := f.service.Issue(ctx, order)
	if err != nil {
		t.Fatal(err)
	}
	renewWithRuleFor := func(requester string) error {
		terms := pki.Builtin("code").Terms
		terms.Names = []lifecycle.NameRule{{Requester: requester}}
		f.ledger.Must(t, &command.SetProfile{Name: "code", Terms: terms})
		r := Renewal{Serial: issued.Serial, CSR: csr(t, key), At: f.ledger.Clock().At(), RequestID: newID(f), ReceivedAt: f.gone}
		r.Proof = prove(t, f, &r, key)
		_, err := f.service.Renew(ctx, r)
		return err
	}
	code(t, renewWithRuleFor("db-*"), string(state.CertificateRefused))
	if err := renewWithRuleFor("web-*"); err != nil {
		t.Error(err)
	}
}

func TestInvalidNameHasNoProfileHint(t *testing.T) {
	f := build(t)
	f.keep()
	order := f.order(newKey(t))
	order.Names.DNS = []string{"kafka_1.corp.test"}
	_, err := f.service.Issue(ctx, order)
	if refusal, ok := errors.AsType[*authority.Refusal](err); !ok || refusal.Code != state.CertificateRefused || refusal.Hint != "" {
		t.Errorf("got %#v, want a refusal without a hint", err)
	}
}
