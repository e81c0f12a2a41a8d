package authority_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestOlderClientCannotProposeAToken(t *testing.T) {
	f := build(t)
	f.governed()
	for format, want := range map[uint64]state.Code{command.Format9: state.Invalid, command.Format10: "", 0: ""} {
		request := func() authority.Request {
			req := as("admin")
			req.ClientFormat = format
			return req
		}
		before := len(f.ledger.View().Proposals())
		_, _, errToken := f.service.CreateToken(ctx, request(), "op", "", 0)
		_, _, errJoin := f.service.CreateJoinToken(ctx, request(), authority.TokenSpec{})
		if authority.CodeOf(errToken) != want || authority.CodeOf(errJoin) != want {
			t.Errorf("format %d: got the errors %v and %v, want the code %q", format, errToken, errJoin, want)
		}
		if opened := len(f.ledger.View().Proposals()) > before; opened != (want == "") {
			t.Errorf("format %d: opened a proposal: %t", format, opened)
		}
		if _, _, err := f.service.CreateToken(ctx, request(), "admin", "", 0); err != nil {
			t.Errorf("format %d: a token that needs no approval: %v", format, err)
		}
	}
}

func TestJoinNamesTheProposalOfItsToken(t *testing.T) {
	f := build(t)
	approvers := f.governed()
	token, record := f.openJoinToken(t), newcomer("node3")
	proposal := f.ledger.View().Proposals()[0].ID

	_, err := f.service.Join(ctx, token.ID, record, token.Proof(record), "")
	if !errors.Is(err, authority.ErrUnauthenticated) || !strings.Contains(err.Error(), "waiting for proposal "+proposal) {
		t.Errorf("before the approval: %v", err)
	}
	_, err = f.service.Join(ctx, token.ID, record, token.Proof(newcomer("node4")), "")
	if !errors.Is(err, authority.ErrUnauthenticated) || strings.Contains(err.Error(), proposal) {
		t.Errorf("with a wrong proof: %v", err)
	}
	if err := f.approve(approvers, "ann", proposal); err != nil {
		t.Fatal(err)
	}
	if _, err := f.service.Join(ctx, token.ID, record, token.Proof(record), ""); err != nil {
		t.Errorf("after the approval: %v", err)
	}
}
