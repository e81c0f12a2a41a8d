package api

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/provision"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// partition is a key store with one orphan.
type partition struct {
	orphan  provision.Orphan
	removed []lifecycle.CKAID
	fails   error
}

func (p *partition) Orphans() []provision.Orphan { return []provision.Orphan{p.orphan} }

func (p *partition) RemoveOrphan(_ context.Context, id lifecycle.CKAID) error {
	if p.fails == nil {
		p.removed = append(p.removed, id)
	}
	return p.fails
}

func TestOrphans(t *testing.T) {
	p := &partition{orphan: provision.Orphan{ID: lifecycle.CKAID{1, 2}, Label: "ci/1", Kind: "P-256", FirstSeenAt: 1767355200000, Key: "ci", Version: 1, Why: "w", Attributes: []string{"CKA_SIGN=true"}}}
	n := start(t, func(c *Config) { c.Partition = p })
	l := get[wire.List[wire.Orphan]](t, n.ask("auditor", "GET", wire.Path(wire.PathOrphans, "n1"), nil))
	if len(l.Items) != 1 || l.Items[0].ID != p.orphan.ID.String() || l.Items[0].Node != "n1" || l.Items[0].KID != "" {
		t.Errorf("orphans %+v", l.Items)
	}
	refused(t, n.ask("auditor", "GET", wire.Path(wire.PathOrphans, "node2"), nil), wire.NotAvailable)
	refused(t, n.ask("auditor", "GET", wire.Path(wire.PathOrphans, "n9"), nil), wire.NodeNotFound)

	remove := wire.Path(wire.PathRemoveOrphan, "n1")
	order := wire.RemoveOrphan{ID: p.orphan.ID.String(), Reason: "left by a trial"}
	refused(t, n.ask("auditor", "POST", remove, order), wire.Denied)
	refused(t, n.ask("admin", "POST", wire.Path(wire.PathRemoveOrphan, "node2"), order), wire.NotAvailable)
	refused(t, n.ask("admin", "POST", remove, wire.RemoveOrphan{ID: order.ID[:8]}), wire.Invalid)
	if len(p.removed) != 0 {
		t.Fatalf("removed %v", p.removed)
	}
	if r := get[wire.RemovedOrphan](t, n.ask("admin", "POST", remove, order)); r.ID != order.ID || len(p.removed) != 1 || p.removed[0] != p.orphan.ID {
		t.Errorf("%+v, removed %v", r, p.removed)
	}
	records := get[wire.List[wire.AuditRecord]](t, n.ask("admin", "GET", wire.PathAudit+"?principal=admin", nil))
	told := false
	for _, r := range records.Items {
		told = told || strings.Contains(string(r.Detail), order.ID) && strings.Contains(string(r.Detail), order.Reason)
	}
	if !told {
		t.Errorf("the journal does not say what was removed: %+v", records.Items)
	}
	for err, code := range map[error]wire.Code{&provision.Needed{Why: "in use"}: wire.IllegalTransition, hsm.ErrNotFound: wire.InstanceNotFound} {
		p.fails = err
		refused(t, n.ask("admin", "POST", remove, order), code)
	}
	n.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"}) // key pairs may be newer than its log
	p.fails = nil
	refused(t, n.ask("admin", "POST", remove, order), wire.WaitNotPassed)
	n.ledger.Pass(t, 91*24*time.Hour)
	if r := get[wire.RemovedOrphan](t, n.ask(n.afresh("admin"), "POST", remove, order)); r.ID != order.ID || len(p.removed) != 2 {
		t.Errorf("%+v after 90 days, removed %v", r, p.removed)
	}
	n.ledger.SetStale(true)
	p.fails = nil
	if r := n.ask("admin", "POST", remove, order); r.status < 400 || len(p.removed) != 2 {
		t.Errorf("removed on a state that nobody confirmed: %d %s", r.status, r.body)
	}
}

func TestOrphansAreLimitedToReadableKeys(t *testing.T) {
	p := new(partition)
	n := start(t, func(c *Config) { c.Partition = p })
	for _, tt := range []struct {
		caller, label string
		key           lifecycle.KeyID
		want          int
	}{
		{"signer", "ci/1", "ci", 1},
		{"signer", "ci/2", "", 1},
		{"signer", "ci/1", "other", 0},
		{"signer", "other/1", "", 0},
		{"signer", "", "", 0},
		{"auditor", "", "", 1},
	} {
		p.orphan = provision.Orphan{Label: tt.label, Key: tt.key, FirstSeenAt: 1767355200000, Attributes: []string{"CKA_SIGN=true"}}
		if l := get[wire.List[wire.Orphan]](t, n.ask(tt.caller, "GET", wire.Path(wire.PathOrphans, "n1"), nil)); len(l.Items) != tt.want {
			t.Errorf("%+v: got %+v", tt, l.Items)
		}
	}
}
