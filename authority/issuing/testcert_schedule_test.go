package issuing

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/internal/rehearsal"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestOnlyAReportingProbeIsTested(t *testing.T) {
	f := newFleet(t, 2)
	leak := f.revokeReal(f.issueReal(), lifecycle.KeyCompromise)
	if why := f.whyNoTest(f.kid(), leak); why != "" {
		t.Errorf("the certificates are about to be issued, but: %s", why)
	}
	if got := f.pass(72*time.Hour, 6*time.Hour); got != 0 {
		t.Fatalf("%d updates without a probe", got)
	}
	if why := f.whyNoTest(f.kid(), leak); why != "" {
		t.Errorf("a test is coming, but: %s", why)
	}
	f.start()
	if !f.isTested(f.kid(), leak) {
		t.Error("the first test does not cover an earlier leak")
	}
}

func TestQuietFleetIsTestedOnceADay(t *testing.T) {
	f := newFleet(t, 1)
	f.start()
	f.pass(5*time.Hour, time.Hour)
	f.register("later", nil)
	f.start()
	records := f.certificateWithdrawals()
	for day := range 4 {
		if got := f.pass(24*time.Hour, time.Hour); got != 1 {
			t.Fatalf("day %d had %d updates", day, got)
		}
		last := f.series(f.kid()).LastOffer(0)
		if last.Use != lifecycle.TestSpare || last.NotAfter < last.RevokedAt.Add(lifecycle.Day) {
			t.Errorf("day %d used %+v, which is a reserve or expires before the next test", day, last)
		}
	}
	if got := f.certificateWithdrawals(); got != records {
		t.Errorf("the tests added %d withdrawal records", got-records)
	}
}

func TestRevocationsStartTests(t *testing.T) {
	f := newFleet(t, 2)
	f.start()
	steps := []struct {
		reason        lifecycle.Reason
		after, within time.Duration
	}{
		{lifecycle.KeyCompromise, 0, time.Second}, // it does not wait for the first test
		{lifecycle.KeyCompromise, 58 * time.Second, 2 * time.Second},
		{lifecycle.Superseded, 13 * time.Minute, time.Minute},
	}
	for n, step := range steps {
		index := f.revokeReal(f.issueReal(), step.reason)
		if why := f.whyNoTest(f.kid(), index); why != "" {
			t.Errorf("step %d: a test is coming, but: %s", n, why)
		}
		if step.after > 0 && f.pass(step.after, step.after) != 0 {
			t.Errorf("step %d was tested too soon", n)
		}
		if got := f.pass(step.within, step.within); got != 1 || !f.isTested(f.kid(), index) {
			t.Errorf("step %d is not tested after %d updates", n, got)
		}
	}
	if got := f.pass(time.Hour, 10*time.Minute); got != 0 {
		t.Errorf("the tests triggered %d more", got)
	}
}

func TestMissedTestIsRepeated(t *testing.T) {
	f := newFleet(t, 1)
	f.start()
	f.reporting = false
	leak := f.revokeReal(f.issueReal(), lifecycle.KeyCompromise)
	if f.pass(time.Minute, time.Second) != 0 || f.pass(time.Second, time.Second) != 1 {
		t.Fatal("the test did not wait one minute for the agent")
	}
	if got := f.pass(time.Hour, 10*time.Minute); got != 0 {
		t.Fatalf("%d updates while the agent was down", got)
	}
	// The agent reports, but always misses the next test.
	for range 6 {
		f.report()
		f.pass(2*time.Minute, time.Minute)
	}
	if got := f.series(f.kid()).Misses; got != 4 || !strings.Contains(f.whyNoTest(f.kid(), leak), "no machine") {
		t.Fatalf("%d tests were missed, want one and three retries: %s", got, f.whyNoTest(f.kid(), leak))
	}
	f.reporting = true
	if got := f.pass(24*time.Hour, 6*time.Hour); got != 1 || f.series(f.kid()).Misses != 0 {
		t.Errorf("the daily test took %d updates, and left %d misses", got, f.series(f.kid()).Misses)
	}
}

func TestBurstOfRevocationsSharesTests(t *testing.T) {
	const consumers, revocations = 50, 1000
	f := newFleet(t, consumers)
	f.start()
	kid, first := f.kid(), len(f.updates)
	var last uint64
	for n := range revocations {
		last = f.revokeUntracked(n)
		f.ledger.Clock().Advance(time.Minute / revocations)
		if rehearsal.Plan(f.ledger.View(), f.service.now()) != nil {
			f.settle()
		}
	}
	if got := len(f.updates) - first; got != 1 {
		t.Errorf("%d updates within the minute", got)
	}
	if got := f.pass(5*time.Minute, time.Minute); got != 1 || !f.isTested(kid, last) {
		t.Errorf("%d updates after the burst, and tested is %v", got, f.isTested(kid, last))
	}
	if got := f.ledger.View().CertTally(kid).OnCRL - revocations; got != 3*consumers {
		t.Errorf("test certificates occupy %d entries", got)
	}
}

func TestEndlessLeaksStayWithinTheBound(t *testing.T) {
	f := newFleet(t, 1)
	f.start()
	kid := f.kid()
	var last uint64
	for n := range lifecycle.MaxTestCertificates + 10 {
		last = f.revokeUntracked(n)
		f.pass(time.Minute, time.Minute)
	}
	if got := f.series(kid).Listed(); got != 216 || !strings.Contains(f.whyNoTest(kid, last), "only daily tests") {
		t.Errorf("%d entries: %s", got, f.whyNoTest(kid, last))
	}
	if got := f.pass(24*time.Hour, 12*time.Hour); got != 1 || !f.isTested(kid, last) {
		t.Errorf("the daily test took %d updates", got)
	}
	var err error
	for err == nil { // a faulty node ignores the plan
		err = f.service.issueTest(ctx, testTask{Consumer: f.consumers[0], Key: f.key, KID: kid, Use: lifecycle.TestSpare})
	}
	if got := len(f.series(kid).Certificates); got != lifecycle.MaxTestCertificates {
		t.Errorf("issuance stopped at %d certificates: %v", got, err)
	}
}

func TestRotatedCAKeyUsesItsReserves(t *testing.T) {
	f := newFleet(t, 1)
	f.start()
	old := f.kid()
	var real []lifecycle.Serial
	for range 6 {
		real = append(real, f.issueReal())
	}
	f.prepare("corp", 2)
	f.keep()
	f.ledger.Must(t, &command.ActivateVersion{Key: "corp", Version: 2, Early: true, Comment: "test"})
	f.pass(5*24*time.Hour, 12*time.Hour)
	if last := f.series(old).LastOffer(0); last.Use != lifecycle.TestSpare {
		t.Fatal("a daily test used a reserve")
	}
	for n, serial := range real[:5] {
		index := f.revokeReal(serial, lifecycle.KeyCompromise)
		why := f.whyNoTest(old, index)
		f.pass(2*time.Minute, time.Minute)
		if tested, want := f.isTested(old, index), n < 4; tested != want || strings.Contains(why, "have run out") == want {
			t.Errorf("leak %d: tested is %v: %s", n, tested, why)
		}
	}
}

func TestExpiredSeriesIsDeleted(t *testing.T) {
	f := newFleet(t, 1)
	f.stock()
	old := f.kid()
	f.prepare("corp", 2)
	f.keep()
	f.ledger.Must(t, &command.ActivateVersion{Key: "corp", Version: 2, Early: true, Comment: "test"})
	f.pass(46*24*time.Hour, 23*time.Hour)
	if got := f.series(old).Certificates; len(got) != 0 {
		t.Errorf("the series still has %+v", got)
	}
}
