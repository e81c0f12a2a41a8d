package issuing

import (
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/internal/rehearsal"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// newMaker returns the node's CRL signer, after its first lists.
func (f *fleet) newMaker() *crl.Maker {
	f.t.Helper()
	store, err := crl.OpenStore(f.t.TempDir(), func(path string, b []byte) error { return os.WriteFile(path, b, 0o600) })
	if err != nil {
		f.t.Fatal(err)
	}
	m := crl.NewMaker(crl.Config{Ledger: f.ledger, Store: store, Clock: f.ledger.Clock().Now, Logger: slog.New(slog.DiscardHandler),
		Sign: crl.SignWith(f.service.Signer, "n1", f.service.Elapsed, f.log.propose)})
	m.RunDue(ctx)
	return m
}

// published returns the last entry that the CRL reflects.
func (f *fleet) published() uint64 { return f.ledger.View().CRLState(f.kid(), 0).AtIndex }

func TestTestDoesNotDelayARealCRL(t *testing.T) {
	f := newFleet(t, 1)
	maker := f.newMaker()
	f.ledger.Clock().Advance(10 * time.Minute) // so that the next lists are backdated
	f.start()
	maker.RunDue(ctx)
	if f.published() < f.updates[0] {
		t.Fatal("the CRL lacks the test")
	}
	first := f.revokeUntracked(1)
	maker.RunDue(ctx)
	if f.published() < first {
		t.Error("a real revocation waits after the CRL of a test")
	}
	second := f.revokeUntracked(2)
	maker.RunDue(ctx)
	if f.published() >= second {
		t.Error("real revocations no longer share a CRL")
	}
}

// A node that is down cannot publish the daily test of its CA key.
func TestUnpublishedTestIsNoProblem(t *testing.T) {
	f := newFleet(t, 1)
	f.newMaker()
	f.start()
	outdated := func() bool {
		v := f.ledger.View()
		return health.Cluster{View: v, Now: f.service.now()}.CRL(v.CACertByKID(f.kid())).Outdated
	}
	if outdated() {
		t.Error("a test makes the CRL outdated")
	}
	f.revokeReal(f.issueReal(), lifecycle.Superseded)
	if !outdated() {
		t.Error("a real revocation does not make the CRL outdated")
	}
}

// A burst follows one fleet through BenchmarkCRLDuringBurst.
type burst struct {
	*fleet
	maker   *crl.Maker
	pending []uint64      // revocations that the CRL lacks
	waited  time.Duration // by all revocations, on the cluster's clock
	signing time.Duration // real time
}

// advance lets one step pass, and publishes what is due.
func (b *burst) advance(step time.Duration) {
	if rehearsal.Plan(b.ledger.View(), b.service.now()) != nil {
		b.settle()
	}
	began := time.Now()
	b.maker.RunDue(ctx)
	b.signing += time.Since(began)
	for len(b.pending) > 0 && b.pending[0] <= b.published() {
		b.pending = b.pending[1:]
	}
	b.waited += time.Duration(len(b.pending)) * step
	b.ledger.Clock().Advance(step)
}

// BenchmarkCRLDuringBurst revokes 1,000 certificates in a minute, in turn with 50 test identities and without
// any. It reports the ratios of how long a revocation waits for its CRL, and of the time spent on CRLs.
func BenchmarkCRLDuringBurst(b *testing.B) {
	const revocations = 1000
	const step = time.Minute / revocations
	with, without := new(burst), new(burst)
	for b.Loop() {
		with.fleet, without.fleet = newFleet(b, 50), newFleet(b, 0)
		with.start()
		for _, arm := range []*burst{with, without} {
			arm.maker = arm.newMaker()
			arm.ledger.Clock().Advance(10 * time.Minute)
		}
		for n := 0; n < revocations || len(with.pending)+len(without.pending) > 0; n++ {
			for _, arm := range []*burst{with, without} {
				if n < revocations {
					arm.pending = append(arm.pending, arm.revokeUntracked(n))
				}
				arm.advance(step)
			}
		}
	}
	b.ReportMetric(with.waited.Seconds()/float64(b.N*revocations), "s-wait/revocation")
	b.ReportMetric(float64(with.waited)/float64(without.waited), "wait-ratio")
	b.ReportMetric(float64(with.signing)/float64(without.signing), "signing-ratio")
}
