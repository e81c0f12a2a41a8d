package issuing

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// strict has the log learn of each certificate of corp before it is signed.
func (f *fixture) strict() {
	f.t.Helper()
	terms := f.ledger.View().Issuer("corp").IssuerTerms
	terms.StrictIssuance = true
	f.ledger.Must(f.t, &command.SetIssuer{Issuer: "corp", Terms: terms})
}

// unhanded returns the certificates of corp that nobody got.
func (f *fixture) unhanded() (out []lifecycle.Serial) {
	f.t.Helper()
	page, err := f.ledger.View().FindCertificates(state.CertQuery{Issuer: "corp", Limit: state.MaxCertPage})
	if err != nil {
		f.t.Fatal(err)
	}
	for _, c := range page.Certificates {
		if c.Revocation != nil && c.Revocation.Unrecorded {
			out = append(out, c.Serial)
		}
	}
	return out
}

// TestEntriesOfACertificate: one, and two where the log must learn of it first.
func TestEntriesOfACertificate(t *testing.T) {
	for name, c := range map[string]struct {
		strict bool
		want   int64
	}{
		"by default":      {false, 1},
		"strict issuance": {true, 2},
	} {
		f := build(t)
		f.keep()
		if c.strict {
			f.strict()
		}
		before := f.log.entries.Load()
		is, err := f.service.Issue(ctx, f.order(newKey(t), "a.test"))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		verify(t, f, is, "a.test")
		if n := f.log.entries.Load() - before; n != c.want {
			t.Errorf("%s: %d entries, want %d", name, n, c.want)
		}
	}
}

// TestStoppedBeforeTheRecord: the node stops after the HSM has signed. It issues nothing again
// before the certificate is on the CRL, and a repeat of the request gets another one.
func TestStoppedBeforeTheRecord(t *testing.T) {
	f := build(t)
	f.keep()
	if _, err := f.service.Issue(ctx, f.order(newKey(t), "before.test")); err != nil {
		t.Fatal(err)
	}
	f.log.failRecord = errCut
	order := f.order(newKey(t), "a.test")
	_, err := f.service.Issue(ctx, order)
	code(t, err, "not_recorded")
	f.restart()
	_, err = f.service.Issue(ctx, order)
	code(t, err, string(state.InstanceNotHere))
	if err := f.service.Recover(ctx); err == nil {
		t.Error("the log does not answer, and the node issues again")
	}
	f.log.failRecord = nil
	f.recover()
	lost := f.unhanded()
	if len(lost) != 1 {
		t.Fatalf("revoked as never recorded are %v, want one", lost)
	}
	row, err := f.ledger.View().Certificate(lost[0])
	if err != nil || row.Requester != "web-01" || row.RequestID != order.RequestID || row.Issuer != "corp" {
		t.Errorf("row %+v, %v", row, err)
	}
	is, err := f.service.Issue(ctx, order)
	if err != nil || is.Serial == lost[0] {
		t.Errorf("a repeat: %+v, %v", is, err)
	}
	f.restart()
	f.recover()
	if again := f.unhanded(); !slices.Equal(again, lost) {
		t.Errorf("after another start %v were revoked", again)
	}
}

// TestRequestEndsBackoff: a node that started long before the quorum returned issues at once.
func TestRequestEndsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := build(t)
		f.keep()
		f.log.fail(errCut)
		_, err := f.service.Issue(t.Context(), f.order(newKey(t), "a.test"))
		code(t, err, "not_recorded")
		f.restart()
		run, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { f.service.Run(run) })
		defer func() { stop(); running.Wait() }()
		time.Sleep(90 * time.Second) // to the middle of the longest pause
		f.log.fail(nil)
		if _, err := f.service.Issue(t.Context(), f.order(newKey(t), "b.test")); err != nil {
			t.Error(err)
		}
	})
}

// TestSettledWhileRunning: what a failed request leaves is revoked without a restart, and the
// journal says up to where the log has everything.
func TestSettledWhileRunning(t *testing.T) {
	f := build(t)
	f.keep()
	running, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f.service.Run(running)
	}()
	f.log.fail(errCut)
	_, err := f.service.Issue(ctx, f.order(newKey(t), "a.test"))
	code(t, err, "not_recorded")
	f.log.fail(nil)
	for deadline := time.Now().Add(time.Minute); len(f.unhanded()) == 0 || len(f.service.unsettled.ended()) > 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("it is not revoked")
		}
	}
	stop()
	<-ended
	f.service.markSettled(true)
	if _, err := f.journal.AppendBatch(ctx, []audit.Record{{Kind: audit.Stop}}); err != nil { // the mark is on the disk with it
		t.Fatal(err)
	}
	for e, err := range f.journal.Unsettled() {
		t.Errorf("unsettled is %+v, %v", e, err)
	}
}

// TestRightEndsBeforeTheRecord: no certificate leaves, and the one that was signed is revoked.
func TestRightEndsBeforeTheRecord(t *testing.T) {
	f := build(t)
	f.keep()
	f.log.beforeEntry = func() { f.ledger.Must(t, &command.RevokePrincipal{Name: "web-01"}) }
	_, err := f.service.Issue(ctx, f.order(newKey(t), "a.test"))
	code(t, err, string(state.Denied))
	if lost := f.unhanded(); len(lost) != 1 {
		t.Errorf("revoked as never given out are %v", lost)
	}
}

// TestOneRequestTwice: the same request arrives at two nodes at once. Both sign, and both
// answer with the same certificate.
func TestOneRequestTwice(t *testing.T) {
	f := build(t)
	f.keep()
	order := f.order(newKey(t), "a.test")
	var first *Issued
	f.log.beforeEntry = func() {
		f.log.beforeEntry = nil
		var err error
		if first, err = f.service.Issue(ctx, order); err != nil {
			t.Error(err)
		}
	}
	second, err := f.service.Issue(ctx, order)
	if err != nil || first == nil || second.Serial != first.Serial || !second.Replayed {
		t.Fatalf("first %+v, second %+v, %v", first, second, err)
	}
	if lost := f.unhanded(); len(lost) != 1 || lost[0] == first.Serial {
		t.Errorf("revoked as never given out are %v", lost)
	}
}

// TestNothingSignedWithoutAJournal: without its record in the journal, no key is used, and
// nothing has to be revoked.
func TestNothingSignedWithoutAJournal(t *testing.T) {
	f := build(t)
	f.keep()
	used := f.store.Calls(hsmtest.OpSign)
	if err := f.journal.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := f.service.Issue(ctx, f.order(newKey(t), "a.test")); err == nil || f.store.Calls(hsmtest.OpSign) != used {
		t.Errorf("%v, the key was used %d times", err, f.store.Calls(hsmtest.OpSign)-used)
	}
	if left := f.service.unsettled.ended(); len(left) != 0 {
		t.Errorf("left to settle: %v", left)
	}
}

// TestOverloadRevokesNothing: a certificate that never left the queue does not end up on the CRL.
func TestOverloadRevokesNothing(t *testing.T) {
	f := build(t)
	f.keep()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer f.store.Hang(hsmtest.OpSign)()
	queue := f.service.Signer.QueueStats
	await := func(reached func() bool) {
		for deadline := time.Now().Add(time.Minute); !reached(); time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("the queue is at %+v", queue())
			}
		}
	}
	before := queue()
	for i := range uint64(before.Slots) { //nolint:gosec // at most 64
		order := f.order(newKey(t), "a.test")
		wg.Go(func() { _, _ = f.service.Issue(ctx, order) }) // it only occupies a slot
		await(func() bool { return queue().Calls > before.Calls+i })
	}
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	order, result := f.order(newKey(t), "b.test"), make(chan error, 1)
	go func() {
		_, err := f.service.Issue(waiting, order)
		result <- err
	}()
	await(func() bool { return queue().Waiting == 1 })
	cancel()
	if err := <-result; !errors.Is(err, hsm.ErrBusy) || len(f.service.unsettled.ended()) != 0 {
		t.Errorf("%v; left to settle: %v", err, f.service.unsettled.ended())
	}
}

// TestUnsettledUpTo: the mark in the journal never passes a certificate whose request goes on.
func TestUnsettledUpTo(t *testing.T) {
	f := build(t)
	for range 3 {
		if _, err := f.journal.AppendBatch(ctx, []audit.Record{{Kind: audit.Start}}); err != nil {
			t.Fatal(err)
		}
	}
	u := newUnsettled()
	began := f.journal.Head().Seq
	u.add(command.UnrecordedItem{Serial: lifecycle.Serial{1}}, f.journal)
	if seq, due := u.settledUpTo(began + 2*maxUnsettled); seq != began || due {
		t.Errorf("settled up to %d (due: %t) while a certificate after %d is signed", seq, due, began)
	}
	u.end(lifecycle.Serial{1}, false)
	if seq, _ := u.settledUpTo(began + 2*maxUnsettled); seq != began || len(u.ended()) != 1 {
		t.Errorf("settled up to %d, and a certificate after %d is lost", seq, began)
	}
	u.end(lifecycle.Serial{1}, true)
	if seq, due := u.settledUpTo(began + 2*maxUnsettled); seq != began+2*maxUnsettled || !due {
		t.Errorf("settled up to %d (due: %t)", seq, due)
	}
}

// TestManyLeft: a node that was busy when it stopped reports in several entries.
func TestManyLeft(t *testing.T) {
	f := build(t)
	f.keep()
	kid := f.ledger.View().CACerts("corp")[0].KID
	var records []audit.Record
	for range command.MaxIssueItems + 3 {
		records = append(records, audit.Record{Kind: audit.SignIntent, Principal: "web-01", Verb: "cert.issue", Key: "corp", KID: kid, Allowed: true,
			Digest: fmt.Sprintf("%064x", 7), Detail: audit.CertificateDetail(f.service.newSerial().String(), f.ledger.Clock().Now().Add(time.Hour), "")})
	}
	if _, err := f.journal.AppendBatch(ctx, records); err != nil {
		t.Fatal(err)
	}
	f.restart()
	f.recover()
	if n := f.ledger.View().CertTally(kid).Abandoned; n != uint64(len(records)) {
		t.Errorf("%d are revoked, want %d", n, len(records))
	}
}

// TestLeaderLost: while there is no leader, the signed certificate waits for the next one. No
// other is signed for the request, and none ends on the CRL.
func TestLeaderLost(t *testing.T) {
	for name, lost := range map[string]error{"no leader": ledger.ErrNotLeader, "no answer": ledger.ErrIndeterminate, "no connection": &net.OpError{Op: "dial", Err: errCut}} {
		t.Run(name, func(t *testing.T) {
			f := build(t)
			f.keep()
			tries := 0
			f.log.beforeEntry = func() {
				if tries++; tries == 3 {
					f.log.fail(nil)
				}
			}
			f.log.fail(lost)
			issued, err := f.service.Issue(ctx, f.order(newKey(t), "a.test"))
			if err != nil || tries != 3 {
				t.Fatalf("after %d tries: %v", tries, err)
			}
			if c, err := f.ledger.View().Certificate(issued.Serial); err != nil || c == nil || c.Revocation != nil {
				t.Errorf("the certificate is %+v, %v", c, err)
			}
			if lost := f.service.unsettled.ended(); len(lost) > 0 {
				t.Errorf("others were signed: %v", lost)
			}
		})
	}
}

// TestRecordLostByRecovery: the node knows from its journal what a recovery has lost. Somebody
// may have that certificate, so it is revoked with a reason, and not as one that nobody got.
func TestRecordLostByRecovery(t *testing.T) {
	f := build(t)
	f.keep()
	f.log.failRecord = errCut
	_, err := f.service.Issue(ctx, f.order(newKey(t), "a.test"))
	code(t, err, "not_recorded")
	f.log.failRecord = nil
	f.ledger.Clock().Advance(time.Second)
	f.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
	f.restart()
	f.recover()
	page, err := f.ledger.View().FindCertificates(state.CertQuery{Issuer: "corp", Limit: state.MaxCertPage})
	if err != nil {
		t.Fatal(err)
	}
	lost := slices.DeleteFunc(page.Certificates, func(c *lifecycle.Certificate) bool { return c.Revocation == nil })
	if len(lost) != 1 || lost[0].Revocation.Unrecorded || lost[0].Revocation.Reason != lifecycle.Superseded || lost[0].Requester != "web-01" {
		t.Errorf("revoked are %+v", lost)
	}
}
