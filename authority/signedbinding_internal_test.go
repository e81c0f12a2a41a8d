package authority

import (
	"errors"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
)

func TestBlockedKeySignsNoBinding(t *testing.T) {
	l := ledgertest.New(t)
	ledgertest.GenesisIn(t, l, command.Format7, "node1")
	l.RequireSignatures(t)
	req, binding := Request{Caller: Caller{Principal: ledgertest.Admin}}, &Binding{Principal: "web"}
	_, err := verifyBindingSignature(l.View(), req, binding)
	needed, ok := errors.AsType[*SignatureNeeded](err)
	if !ok {
		t.Fatalf("without a signature: %v", err)
	}
	statement := compose.Binding{Principal: "web"}.Statement(needed.Change)
	signature, err := sshsign.SignWith(ledgertest.PrincipalKey(ledgertest.Admin), command.ChangeNamespace, statement)
	if err != nil {
		t.Fatal(err)
	}
	req.Signature = &ChangeSignature{Armored: signature}
	if _, err := verifyBindingSignature(l.View(), req, binding); err != nil {
		t.Fatal(err)
	}
	l.Must(t, &command.RevokeSources{Sources: []lifecycle.Source{lifecycle.FromPrincipal.Of(ledgertest.Admin)}})
	if _, err := verifyBindingSignature(l.View(), req, binding); !errors.Is(err, ErrUnauthenticated) {
		t.Errorf("after the report: got %v, want %v", err, ErrUnauthenticated)
	}
}
