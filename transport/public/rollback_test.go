package public

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/ledger"
)

type fakeDetector struct {
	ledger.Ledger
	rolledBack bool
	behind     error
}

func (d *fakeDetector) CheckRollback() error { return d.behind }
func (d *fakeDetector) WasRolledBack() bool  { return d.rolledBack }

func TestRolledBackCRLsAreWithheld(t *testing.T) {
	q := settle(t)
	node := &fakeDetector{Ledger: q.Ledger}
	q.public.CRLGate = crl.NewRollbackGate(node, q.config.CRLs)
	expect := func(when string, want int) {
		t.Helper()
		for _, path := range []string{"/crl/corp.pem", crl.Path("corp", q.Corp[0].KID, 0)} {
			if got := q.ask(http.MethodGet, path).Code; got != want {
				t.Errorf("%s: GET %s = %d, want %d", when, path, got, want)
			}
		}
		if err := q.public.CRLGate.CheckReady(); (err == nil) != (want == http.StatusOK) {
			t.Errorf("%s: CheckReady() = %v", when, err)
		}
	}
	signOnAnotherDisk := func() {
		q.Ledger.Pass(t, time.Minute)
		settleIn(t, q.PKI)
	}
	node.rolledBack, node.behind = true, errors.New("not caught up")
	expect("before catching up", http.StatusServiceUnavailable)
	signOnAnotherDisk()
	node.rolledBack, node.behind = false, nil
	expect("without a rollback", http.StatusOK)
	node.rolledBack = true
	expect("after catching up", http.StatusServiceUnavailable)
	q.Ledger.Pass(t, time.Minute)
	q.maker.RunDue(t.Context())
	expect("with new CRLs", http.StatusOK)
	signOnAnotherDisk()
	expect("while the next CRL is pending", http.StatusOK)
}
