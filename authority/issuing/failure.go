package issuing

import (
	"fmt"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/background"
)

// A task keeps failing once it has failed this often in a row, and for this long. An election or a
// short outage causes fewer failures.
const (
	minFailures    = 5
	minFailingTime = time.Minute
)

// maxTroubleBytes keeps a node's report small.
const maxTroubleBytes = 400

// failureStreak tracks the consecutive failures of a background task. The zero value is ready.
type failureStreak struct {
	mu          sync.Mutex // the task writes the fields while the node's report reads them
	count       int
	first, last time.Time
	err         error
}

// note records the result of an attempt. A nil err ends the streak.
func (f *failureStreak) note(err error, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		f.count = 0
		return
	}
	if f.count == 0 {
		f.first = now
	}
	f.count++
	f.last, f.err = now, err
}

// trouble describes the last error of a task that keeps failing, or returns "".
func (f *failureStreak) trouble() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count < minFailures || f.last.Sub(f.first) < minFailingTime {
		return ""
	}
	return background.Line(fmt.Sprintf("since %s: %v", f.first.UTC().Format(time.RFC3339), f.err), maxTroubleBytes)
}

// Trouble returns why the sweeper keeps failing on this node, or "".
func (s *Sweeper) Trouble() string { return s.failures.trouble() }

// CertificatesTrouble returns why KeepCertificates keeps failing, or "".
func (s *Service) CertificatesTrouble() string { return s.keepFailures.trouble() }

// SettleTrouble returns why Run keeps failing to revoke unrecorded certificates, or "".
func (s *Service) SettleTrouble() string { return s.settleFailures.trouble() }
