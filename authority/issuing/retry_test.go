package issuing

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// setPurposes changes the extended key usage in an issuer's settings.
func (f *fixture) setPurposes(issuer lifecycle.KeyID, purposes ...string) {
	f.t.Helper()
	terms := f.ledger.View().Issuer(issuer).IssuerTerms
	terms.ExtendedUsage = slices.Clone(purposes)
	f.ledger.Must(f.t, &command.SetIssuer{Issuer: issuer, Terms: terms})
}

func TestCAThatCannotBeCertifiedDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := build(t)
		f.setPurposes("root", "serverAuth")
		f.setPurposes("corp", "serverAuth")
		f.issuer("clients", lifecycle.IssuingIssuer, "root")
		f.setPurposes("clients", "clientAuth")
		started := time.Now()
		f.service.Elapsed = func() time.Duration { return time.Since(started) }
		certified := func(issuer lifecycle.KeyID) bool { return len(f.ledger.View().CACerts(issuer)) > 0 }

		running, stop := context.WithCancel(t.Context())
		defer stop()
		go f.service.KeepCertificates(running)
		failures := func() int {
			f.service.keepFailures.mu.Lock()
			defer f.service.keepFailures.mu.Unlock()
			return f.service.keepFailures.count
		}

		// The attempts begin after 0, 1, 3, 7, 15, 31 and 63 seconds. The next one is a minute later.
		time.Sleep(70 * time.Second)
		if certified("clients") || !certified("corp") || failures() != 7 {
			t.Fatalf("clients certified: %v, corp certified: %v, failed attempts: %d; want false, true, 7", certified("clients"), certified("corp"), failures())
		}

		f.issuer("web", lifecycle.IssuingIssuer, "root")
		f.setPurposes("web", "serverAuth")
		time.Sleep(time.Second)
		if !certified("web") {
			t.Error("a new CA waits for the retry of another")
		}
		if failures() != 7 || !strings.Contains(f.service.keepFailures.err.Error(), "clients") {
			t.Errorf("%d failed attempts, the last with %v; want that the other CA neither retries clients nor hides its failure", failures(), f.service.keepFailures.err)
		}

		f.setPurposes("clients", "serverAuth")
		time.Sleep(time.Second)
		if !certified("clients") || failures() != 0 {
			t.Errorf("after its settings were corrected, clients certified: %v, failed attempts: %d; want true, 0", certified("clients"), failures())
		}
	})
}
