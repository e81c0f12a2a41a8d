package issuing

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TestGoneInstance: an instance that was revoked because it is gone, and in nobody's
// hands, has until its last CRL ends; then its CA certificate is revoked at the parent.
func TestGoneInstance(t *testing.T) {
	f := build(t)
	f.keep()
	is, err := f.service.Issue(ctx, f.order(newKey(t), "a.test"))
	if err != nil {
		t.Fatal(err)
	}
	v := f.ledger.View()
	ca := v.CACerts("corp")[0]
	now := f.ledger.Clock().At()
	f.ledger.Must(t, &command.AllocateCRL{KID: ca.KID, Number: 1, TBSHash: make([]byte, 32), ThisUpdate: now, NextUpdate: now.Add(lifecycle.Hour),
		AtIndex: v.Position().Index, Node: f.ledger.NodeID()})

	f.ledger.Must(t, &command.ReportCondition{Key: "corp", Version: 1, Node: ca.Node, Condition: lifecycle.Lost, Detail: "not found"})
	if _, gone := VerifiableUntil(f.ledger.View(), ca); gone {
		t.Error("a pair that its node does not find may come back")
	}
	f.ledger.Must(t, &command.Revoke{Key: "corp", Node: ca.Node, Reason: lifecycle.CessationOfOperation})
	at, gone := VerifiableUntil(f.ledger.View(), ca)
	if !gone || at != now.Add(lifecycle.Hour) {
		t.Errorf("deadline %s, gone %v", at, gone)
	}
	if due, err := Due(f.ledger.View(), at, false); err != nil || len(due) != 0 {
		t.Errorf("due before the deadline: %v, %v", due, err)
	}
	f.ledger.Pass(t, time.Hour+time.Second)
	due, err := Due(f.ledger.View(), f.ledger.Clock().At(), false)
	if err != nil || len(due) != 1 {
		t.Fatalf("due: %v, %v", due, err)
	}
	if item := due[0].(*command.RevokeCertificates).Items[0]; item.Reason != lifecycle.CessationOfOperation {
		t.Errorf("%+v", item)
	}
	f.system(due[0])
	if row := f.ledger.View().CACerts("corp")[0]; row.Revocation == nil {
		t.Error("the CA certificate is not revoked")
	}
	page, err := f.ledger.View().Affected("corp", ca.Node, f.ledger.Clock().At(), "", 10)
	if err != nil || len(page.Certificates) != 1 || page.Certificates[0].Serial != is.Serial {
		t.Errorf("affected: %+v, %v", page.Certificates, err)
	}
}

// TestSweeperWakes: the CA certificate of a key in other hands is revoked by the entry that
// says so, not at the sweeper's next round.
func TestSweeperWakes(t *testing.T) { synctest.Test(t, testSweeperWakes) }

func testSweeperWakes(t *testing.T) {
	f := build(t)
	f.keep()
	sweeper := Sweeper{Ledger: f.ledger, Clock: f.ledger.Clock().Now, Log: slog.New(slog.DiscardHandler)} // a clock that stands still: nothing becomes due by time
	run, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { sweeper.Run(run) })
	defer func() { stop(); running.Wait() }()
	f.ledger.Must(t, &command.MarkCheckpoint{}) // something else happens first
	f.ledger.Must(t, &command.Revoke{Key: "corp", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	for end := time.Now().Add(sweepEvery / 2); f.ledger.View().CACerts("corp")[0].Revocation == nil; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the CA certificate is not revoked")
		}
	}
}

// unwritableLedger fails every proposal.
type unwritableLedger struct{ ledger.Ledger }

func (unwritableLedger) Propose(context.Context, *command.Command) (state.Outcome, error) {
	return state.Outcome{}, errors.New("no space left")
}

func TestSweeperReportsRepeatedFailures(t *testing.T) {
	f := build(t)
	f.keep()
	f.ledger.Must(t, &command.Revoke{Key: "corp", Reason: lifecycle.KeyCompromise})
	sweeper := Sweeper{Ledger: unwritableLedger{f.ledger}, Clock: f.ledger.Clock().Now, Log: slog.New(slog.DiscardHandler)}
	for elapsed := time.Duration(0); elapsed <= time.Minute; elapsed += sweepEvery {
		sweeper.pass(ctx, f.ledger.View(), true)
		if got := sweeper.Trouble(); strings.Contains(got, "no space left") != (elapsed == time.Minute) {
			t.Errorf("after %s: Trouble() = %q", elapsed, got)
		}
		f.ledger.Pass(t, sweepEvery)
	}
	sweeper.Ledger = f.ledger
	sweeper.pass(ctx, f.ledger.View(), true)
	if got := sweeper.Trouble(); got != "" {
		t.Errorf("after a success: Trouble() = %q", got)
	}
}

// A CA resumes its CRLs when the format is raised, so they must still list what it had revoked.
func TestRevokedCodeCertificateStaysOnCRLUntilLastCAExpiry(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format8, 1)
	p.Revoke(p.IssueForCode(0, "release.test", time.Hour).Serial(), lifecycle.KeyCompromise)
	p.MoveToShortLivedRoot("short", 3*time.Hour)
	p.Pass(2 * time.Hour)
	p.CurrentCRL(p.Corp[0])
	expectPrunable := func(when string, want int) {
		t.Helper()
		if got, err := p.Ledger.View().Prunable(p.Corp[0].KID, 10); err != nil || len(got) != want {
			t.Errorf("%s, %v may leave the CRL (%v), want %d", when, got, err, want)
		}
	}
	p.Pass(2 * time.Hour)
	expectPrunable("after the newest CA certificate has expired", 0)
	p.Pass(21 * time.Hour)
	expectPrunable("after every CA certificate has expired", 1)
}
