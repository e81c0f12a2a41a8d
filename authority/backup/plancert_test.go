package backup

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// restoreOn returns the plan for a state, and the state after it.
func restoreOn(t *testing.T, e *Evidence, v *state.View) (Plan, *state.View) {
	t.Helper()
	trial, err := state.NewTrial(v)
	if err != nil {
		t.Fatal(err)
	}
	head := command.Header{At: v.Clock().Add(lifecycle.Hour), Actor: "restore", Node: v.Nodes()[0].ID}
	migrate(t, trial, head)
	plan, err := e.Plan(trial, head)
	if err != nil {
		t.Fatal(err)
	}
	for _, body := range plan.Commands {
		if _, err := (&command.Command{Header: head, Body: body}).Encode(); err != nil {
			t.Fatal(err)
		}
	}
	return plan, trial.View()
}

// migrate raises the format of an old state, as a recovery does before it plans.
func migrate(t *testing.T, trial *state.Trial, head command.Header) {
	t.Helper()
	if trial.View().Cluster().Format >= command.MinServedFormat {
		return
	}
	o, err := trial.Do(&command.Command{Header: head, Body: &command.Migrate{Format: command.MinServedFormat}})
	if err != nil || !o.OK() {
		t.Fatalf("migrate: %+v, %v", o, err)
	}
}

func historyOf(t *testing.T, backup, history *state.View, witness lifecycle.NodeID) *Evidence {
	t.Helper()
	e := new(Evidence)
	if err := e.AddHistory(backup, history, 0, "file", witness); err != nil {
		t.Fatal(err)
	}
	return e
}

func checkSameCRL(t *testing.T, kid string, got, want *state.View) {
	t.Helper()
	entries := func(v *state.View) map[string]string {
		all := map[string]string{}
		if _, err := v.EachCRLEntry(kid, func(serial, entry []byte) bool { all[string(serial)] += string(entry); return true }); err != nil {
			t.Fatal(err)
		}
		return all
	}
	if got, want := entries(got), entries(want); len(want) == 0 || !maps.Equal(got, want) {
		t.Errorf("CRL entries:\n got %q\nwant %q", got, want)
	}
}

func isBanned(t *testing.T, v *state.View, keyHash []byte) bool {
	t.Helper()
	why, err := v.Compromised(keyHash)
	if err != nil {
		t.Fatal(err)
	}
	return why != ""
}

func certificateOf(t *testing.T, v *state.View, serial lifecycle.Serial) *lifecycle.Certificate {
	t.Helper()
	c, err := v.Certificate(serial)
	if err != nil || c == nil {
		t.Fatalf("certificate %s: %v, %v", serial, c, err)
	}
	return c
}

func TestRestoreKeepsCertificateDatesAndBans(t *testing.T) {
	for _, format := range []uint64{3, command.Format4, command.Format5} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			p := pkitest.NewPKIWithFormat(t, format, 1)
			issue := func() (serials [4]lifecycle.Serial) {
				for i := range serials {
					serials[i] = p.Issue(0, "a.test").Serial()
				}
				return serials
			}
			early, backup, late := issue(), p.Ledger.View(), issue()
			for _, s := range [][4]lifecycle.Serial{early, late} {
				p.Revoke(s[1], lifecycle.Superseded)
				p.Revoke(s[2], lifecycle.CertificateHold)
				p.Revoke(s[3], lifecycle.CertificateHold)
				p.Ledger.Pass(t, 2*time.Hour) // beyond the clock of the restored state
				p.Ledger.Must(t, &command.ReleaseCertificates{Serials: s[3:]})
				for _, serial := range s[:2] {
					p.Ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: serial, Reason: lifecycle.KeyCompromise, InvalidityAt: backup.Clock()}}})
				}
			}
			lost := p.Ledger.View()
			history := lost
			for range 2 { // the second restore has only the first one's log
				var plan Plan
				plan, history = restoreOn(t, historyOf(t, backup, history, p.Nodes[0]), backup)
				checkSameCRL(t, p.Corp[0].KID, history, lost)
				if plan.Withdrawn != 6 || len(plan.Manual) > 0 {
					t.Errorf("%d withdrawn, want 6; manual: %+v", plan.Withdrawn, plan.Manual)
				}
				if !isBanned(t, history, certificateOf(t, lost, late[0]).SPKIHash) {
					t.Error("the key of a certificate issued after the backup is not banned")
				}
			}
			if plan := planOn(t, historyOf(t, history, lost, ""), history); len(plan.Commands) > 0 {
				t.Errorf("old evidence is reapplied twice: %+v", plan)
			}

			_, held := restoreOn(t, historyOf(t, backup, lost, ""), backup)
			if c := certificateOf(t, held, early[0]); c.State != lifecycle.CertHeld || isBanned(t, held, c.SPKIHash) {
				t.Errorf("unproven evidence must only hold the certificate, got %+v", c.Revocation)
			}
			_, proven := restoreOn(t, historyOf(t, held, lost, p.Nodes[0]), held)
			if c := certificateOf(t, proven, early[0]); c.Revocation.At != certificateOf(t, lost, early[0]).Revocation.At || c.State != lifecycle.CertRevoked {
				t.Errorf("proof after a hold: got %+v", c.Revocation)
			}
		})
	}
}

func TestRestoreDoesNotWidenCompromise(t *testing.T) {
	for _, scope := range []lifecycle.CompromiseScope{lifecycle.ScopeRequester, lifecycle.ScopeCluster} {
		p := pkitest.NewPKIWithFormat(t, command.Format4, 1)
		withoutRow, serial, withRow := p.Ledger.View(), p.Issue(0, "a.test").Serial(), p.Ledger.View()
		revoke := &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: serial, Reason: lifecycle.KeyCompromise, Scope: scope}}}
		if o := p.Ledger.Do(t, revoke); o.Code != state.FormatTooLow {
			t.Fatalf("a scope at format 4: %+v", o)
		}
		p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format5})
		p.Ledger.Must(t, revoke)
		for _, backup := range []*state.View{withoutRow, withRow} {
			_, v := restoreOn(t, historyOf(t, backup, p.Ledger.View(), p.Nodes[0]), backup)
			checkSameCRL(t, p.Corp[0].KID, v, p.Ledger.View())
			if got := isBanned(t, v, certificateOf(t, withRow, serial).SPKIHash); got == scope.Limited() {
				t.Errorf("scope %d: banned everywhere = %t", scope, got)
			}
		}
	}
}

func TestRestoreUntrackedRevocations(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format4, 1)
	stolen := command.UntrackedItem{ID: lifecycle.UntrackedID{KID: p.Corp[0].KID, Serial: "00ff"}, Reason: lifecycle.KeyCompromise,
		At: 2000, InvalidityAt: 1000, SPKIHash: bytes.Repeat([]byte{1}, 32), Scope: lifecycle.ScopeCluster}
	held := command.UntrackedItem{ID: lifecycle.UntrackedID{KID: p.Corp[0].KID, Serial: "03"}, Reason: lifecycle.CertificateHold}
	revoke := &command.RevokeCertificates{Untracked: []command.UntrackedItem{stolen, held}}
	if o := p.Ledger.Do(t, revoke); o.Code != state.FormatTooLow {
		t.Fatalf("at format 4: %+v", o)
	}
	backup := p.Ledger.View()
	p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format5})
	p.Ledger.Must(t, revoke)
	afterHold := p.Ledger.View()
	p.Ledger.Must(t, &command.ReleaseCertificates{Untracked: []lifecycle.UntrackedID{held.ID}})
	lost := p.Ledger.View()

	_, v := restoreOn(t, historyOf(t, backup, lost, p.Nodes[0]), backup)
	checkSameCRL(t, held.ID.KID, v, lost)

	// Evidence does not release a hold that the state has.
	_, v = restoreOn(t, historyOf(t, afterHold, lost, p.Nodes[0]), afterHold)
	checkSameCRL(t, held.ID.KID, v, afterHold)

	n := newNode(t)
	plan, v := restoreOn(t, historyOf(t, n.ledger.View(), afterHold, n.ledger.NodeID()), n.ledger.View())
	if len(plan.Manual) != 1 || !isBanned(t, v, stolen.SPKIHash) {
		t.Errorf("without the CA: got %+v, want one manual step and a banned key", plan.Manual)
	}
}

// The owner of an imported CA can sign a certificate with any serial number.
func TestReleaseByAnotherCADoesNotLiftHold(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format5, 1)
	serial := p.Issue(0, "a.test").Serial()
	backup := p.Ledger.View()
	p.Revoke(serial, lifecycle.CertificateHold)
	other := lifecycle.UntrackedID{KID: p.Root.KID, Serial: lifecycle.NewRawSerial(serial[:])}
	p.Ledger.Must(t, &command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: other, Reason: lifecycle.CertificateHold}}})
	p.Ledger.Must(t, &command.ReleaseCertificates{Untracked: []lifecycle.UntrackedID{other}})

	plan, v := restoreOn(t, historyOf(t, backup, p.Ledger.View(), p.Nodes[0]), backup)
	if got := certificateOf(t, v, serial).State; got != lifecycle.CertHeld || plan.Withdrawn != 1 {
		t.Errorf("the certificate is %s after %d withdrawals, want one hold", got, plan.Withdrawn)
	}
}

func TestEvidenceOfDrainedNodeIsProven(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format5, 2)
	serial := p.Issue(0, "a.test").Serial()
	p.Ledger.Must(t, &command.SetNodeStatus{ID: p.Nodes[1], Status: lifecycle.Quarantined, Until: p.Ledger.Clock().At().Add(lifecycle.Hour)})
	backup := p.Ledger.View()
	p.Revoke(serial, lifecycle.KeyCompromise)
	_, v := restoreOn(t, historyOf(t, backup, p.Ledger.View(), p.Nodes[1]), backup)
	if got := certificateOf(t, v, serial).State; got != lifecycle.CertRevoked {
		t.Errorf("the certificate is %s, want revoked", got)
	}
}

func TestStatusReportsReappliedRevocationThatNoNodeCanPublish(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format5, 2)
	now := p.Ledger.Clock().At()
	p.Ledger.Must(t, &command.AllocateCRL{Node: p.Nodes[1], KID: p.Corp[1].KID, Number: 1, TBSHash: make([]byte, 32),
		ThisUpdate: now, NextUpdate: now.Add(lifecycle.Day), AtIndex: p.Ledger.View().Position().Index})
	recoverFirstNode := func() *state.View {
		l := ledgertest.New(t, ledgertest.WithNode(p.Nodes[0]), ledgertest.WithClock(p.Ledger.Clock()), ledgertest.WithState(p.Ledger.Rows()))
		l.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Gone: p.Nodes[1:]})
		return l.View()
	}
	withoutRow, serial, withRow := recoverFirstNode(), p.Issue(1, "a.test").Serial(), recoverFirstNode()
	p.Revoke(serial, lifecycle.Superseded)
	reported := func(v *state.View) bool {
		return slices.ContainsFunc(health.Cluster{View: v, Now: v.Clock()}.IssuerProblems(new(health.Dependents)), func(p health.Problem) bool {
			return p.Code == health.RevocationUnpublished && p.Critical
		})
	}
	for name, before := range map[string]*state.View{"without a row": withoutRow, "with a row": withRow} {
		_, after := restoreOn(t, historyOf(t, before, p.Ledger.View(), p.Nodes[0]), before)
		if reported(before) || !reported(after) {
			t.Errorf("%s: reported = %t before the revocation and %t after it", name, reported(before), reported(after))
		}
	}
}
