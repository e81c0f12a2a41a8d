package backup

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestRecoveryReappliesNodeRemoval(t *testing.T) {
	const asCompromised, ordinary = "chancery node remove node3 --compromised", "chancery node remove node3"
	for _, c := range []struct {
		name     string
		format   uint64 // of the backup
		raise    bool   // the lost history reached format 6
		removals []bool // whether each was for a compromise
		released bool   // the records have no reason
		oldNode  bool   // the surviving node has only run a release with format 5
		unproven bool
		running  bool // no recovery is in progress

		removed, compromised bool
		next                 string
	}{
		{name: "compromised", format: 6, removals: []bool{true}, removed: true, compromised: true},
		{name: "ordinary", format: 6, removals: []bool{false}, removed: true},
		{name: "marked later", format: 6, removals: []bool{false, true}, removed: true, compromised: true},
		{name: "backup in format 4", format: 4, raise: true, removals: []bool{true}, removed: true, compromised: true},
		{name: "history in format 5", format: 5, removals: []bool{true}, removed: true, compromised: true},
		{name: "released evidence", format: 5, removals: []bool{true}, released: true, removed: true, next: asCompromised},
		{name: "survivor not upgraded", format: 5, removals: []bool{true}, released: true, oldNode: true, removed: true, next: asCompromised},
		{name: "unproven", format: 6, removals: []bool{true}, unproven: true, next: asCompromised},
		{name: "unproven in format 5", format: 5, removals: []bool{true}, unproven: true, next: asCompromised},
		{name: "running cluster", format: 6, removals: []bool{true}, running: true, next: asCompromised},
		{name: "running cluster, ordinary", format: 6, removals: []bool{false}, running: true, next: ordinary},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := pkitest.NewPKIWithFormat(t, c.format, 3)
			self, witness, node := p.Nodes[0], p.Nodes[1], p.Nodes[2]
			if n := p.Ledger.View().Node(self); c.oldNode {
				p.Ledger.Must(t, &command.UpdateNode{ID: self, Addrs: n.Addrs, MaxFormat: command.Format5, Version: n.Version, Driver: n.Driver})
			}
			p.Ledger.Must(t, &command.SetNodeStatus{ID: node, Status: lifecycle.Quarantined})
			backup := p.Ledger.View()
			if c.raise {
				p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format6})
			}
			for _, compromised := range c.removals {
				p.Ledger.Must(t, &command.SetNodeStatus{ID: node, Status: lifecycle.Removed, Compromised: compromised})
			}
			if c.unproven {
				witness = ledgertest.NodeID("stranger")
			}
			e := historyOf(t, backup, p.Ledger.View(), witness)
			if c.released {
				e.Proven[0].Record.Reason = ""
			}

			trial, err := state.NewTrial(backup)
			if err != nil {
				t.Fatal(err)
			}
			head := command.Header{At: backup.Clock(), Actor: "restore", Node: self}
			if !c.running {
				begin := &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Gone: p.Nodes[1:]}
				if o, err := trial.Do(&command.Command{Header: head, Body: begin}); err != nil || !o.OK() {
					t.Fatal(o, err)
				}
			}
			migrate(t, trial, head)
			plan, err := e.Plan(trial, head)
			if err != nil {
				t.Fatal(err)
			}
			v := trial.View()
			if n := v.Node(node); (n.Status == lifecycle.Removed) != c.removed || n.Compromised != c.compromised {
				t.Errorf("the node is %s, compromised = %t", n.Status, n.Compromised)
			}
			if got := len(v.NodeCAs(0)); (got == 2) != c.compromised {
				t.Errorf("the bundle has %d CAs", got)
			}
			var next string
			for _, m := range plan.Manual {
				next += m.Next
			}
			if next != c.next {
				t.Errorf("next steps %q, want %q", next, c.next)
			}
		})
	}
}

// ReapplyWithdrawals needs no signature, so a faulty leader could forge the record.
func TestRemovalIsNotReappliedAfterTheRecovery(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format6, 2)
	p.Ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Gone: p.Nodes[1:]})
	forged := lifecycle.Withdrawal{Kind: lifecycle.NodeRemoved, Node: p.Nodes[1], Reason: lifecycle.KeyCompromise}
	o := p.Ledger.Must(t, &command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{forged}})
	if n := p.Ledger.View().Node(p.Nodes[1]); n.Status == lifecycle.Removed || !o.Groups[0].NeedsReview() {
		t.Errorf("the node is %s after %+v", n.Status, o.Groups)
	}
}

// A release with format 5 rejects an entry with this kind of record, so applying it would split the state.
func TestRevokedSourceStaysOutOfFormat5(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format5, 2)
	n := p.Ledger.View().Nodes()[0]
	p.Ledger.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: command.Format5, Version: n.Version, Driver: n.Driver})
	backup := p.Ledger.View()
	records := []lifecycle.Withdrawal{{Kind: lifecycle.SourceRevoked, Name: "token:0123456789abcdef", Index: backup.Position().Index + 1, At: backup.Clock()}}
	cmd := &command.Command{Header: command.Header{At: backup.Clock(), Actor: "restore"}, Body: &command.ReapplyWithdrawals{Records: records}}
	if o := state.DryRun(backup, cmd); o.Code != state.FormatTooLow {
		t.Errorf("the entry got %q, want %q", o.Code, state.FormatTooLow)
	}
}

func TestCompromisedNodeCannotCancelEvidence(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format6, 3)
	backup, honest, faulty := p.Ledger.View(), p.Nodes[1], p.Nodes[2]
	p.Ledger.Must(t, &command.SuspendVersion{Key: pkitest.CorpName, Version: 1})
	p.Ledger.Must(t, &command.SetNodeStatus{ID: faulty, Status: lifecycle.Quarantined})
	p.Ledger.Must(t, &command.SetNodeStatus{ID: faulty, Status: lifecycle.Removed, Compromised: true})
	var forged []lifecycle.Withdrawal
	for _, w := range historyOf(t, backup, p.Ledger.View(), honest).Proven {
		switch r := *w.Record; r.Kind {
		case lifecycle.VersionSuspended:
			r.Kind, r.Index = lifecycle.VersionResumed, r.Index+100
			forged = append(forged, r)
		case lifecycle.NodeRemoved:
			r.Reason = lifecycle.CessationOfOperation
			forged = append(forged, r)
		default:
		}
	}
	e := new(Evidence)
	if err := e.AddRecords(backup, forged, "forged", faulty); err != nil {
		t.Fatal(err)
	}
	if err := e.AddHistory(backup, p.Ledger.View(), 0, "file", honest); err != nil {
		t.Fatal(err)
	}
	_, v := restoreOn(t, e, backup)
	if got := v.Version(pkitest.CorpName, 1).State; got != lifecycle.Suspended || !slices.ContainsFunc(e.Proven, isCompromisedNode) {
		t.Errorf("the version is %s, with the evidence %+v", got, e.Proven)
	}
}
