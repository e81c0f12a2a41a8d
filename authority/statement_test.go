package authority_test

import (
	"context"
	"errors"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/nodesign"
	"github.com/chancery-project/chancery/fsm/state"
)

// interleaved runs a function between the leader's dry run and its proposal.
type interleaved struct {
	*ledgertest.Ledger
	before func()
}

func (l *interleaved) Propose(ctx context.Context, cmd *command.Command) (state.Outcome, error) {
	if before := l.before; before != nil {
		l.before = nil
		before()
	}
	return l.Ledger.Propose(ctx, cmd)
}

func TestStaleNodeStatementRaisesNoAlarm(t *testing.T) {
	signed, ids := ledgertest.NewSigned(t, "leader", "node")
	journal, err := audit.Open(t.TempDir(), audit.Options{Node: "leader", Clock: signed.Clock().Now})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = journal.Close() })
	l := &interleaved{Ledger: signed}
	peer := authority.New(authority.Config{Ledger: l, Audit: journal, Clock: l.Clock().Now}).Peer(ids[1], "")
	announce := func(v *state.View, key string) error {
		c := &command.AnnounceResponder{Node: ids[1], SPKI: []byte(key)}
		signature, err := nodesign.Sign(ledgertest.NodeKey("node"), v, c)
		if err == nil {
			_, err = peer.WithSignature(signature).AnnounceResponder(t.Context(), c)
		}
		return err
	}

	stale := l.View()
	l.before = func() {
		if err := announce(stale, "first"); err != nil {
			t.Error(err)
		}
	}
	if err := announce(stale, "second"); !errors.Is(err, ledger.ErrBehind) {
		t.Errorf("the row changed after the dry run: got %v, want ErrBehind", err)
	}
	if err := announce(stale, "second"); !errors.Is(err, ledger.ErrBehind) {
		t.Errorf("the row changed before the dry run: got %v, want ErrBehind", err)
	}
	if _, err := peer.AnnounceResponder(t.Context(), &command.AnnounceResponder{Node: ids[1], SPKI: []byte("second")}); authority.CodeOf(err) != state.SignatureRequired {
		t.Errorf("unsigned: got %v", err)
	}
	if err := announce(l.View(), "second"); err != nil {
		t.Errorf("retry: %v", err)
	}
	if rejected := l.View().Cluster().Rejected; rejected != nil {
		t.Errorf("an honest leader is reported: %+v", rejected)
	}
}
