package archiver

import (
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	// repairReported is how long Status reports a repair, since it may point to a failing disk.
	repairReported = 24 * time.Hour

	// overdueAfter leaves time for a backup and an upload after a file passes retention.
	overdueAfter = 2 * lifecycle.Day

	maxProblemBytes = 400
)

// Status describes this node's archive directory.
type Status struct {
	Files       int    // that the node should have
	Bytes       int64  // on disk
	Unavailable int    // files that are missing or damaged
	Overdue     int    // files that are long past retention, because no node has backed them up
	Problem     string // describes the unavailable files or a recent repair
}

type repair struct {
	what string
	at   time.Time
}

// Status returns the result of the last pass of Maintain.
func (s *Service) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.status
	if status.Problem == "" && s.Clock().Sub(s.repair.at) < repairReported {
		status.Problem = s.repair.what
	}
	status.Problem = background.Line(status.Problem, maxProblemBytes)
	return status
}

func (s *Service) noteRepair(what string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.repair = repair{what, s.Clock()}
}

func (s *Service) publishStatus() {
	var status Status
	var first *localCopy
	v, now := s.Ledger.View(), s.now()
	for _, a := range s.files {
		c := s.copyOf(a)
		if a.Stage == lifecycle.ArchiveDeleted {
			continue
		}
		status.Files++
		if v.PastRetention(a, now.Add(-overdueAfter)) {
			status.Overdue++
		}
		switch {
		case c.problem == nil:
			status.Bytes += c.size
		case a.Stage == lifecycle.ArchiveOnDisk || c.failure != nil: // a sealed file is about to be written
			if status.Unavailable++; first == nil {
				first = c
			}
		}
	}
	if first != nil {
		status.Problem = fmt.Sprintf("%v (%d of %d files)", first.problem, status.Unavailable, status.Files)
		if first.failure != nil {
			status.Problem += "; restoring it failed: " + first.failure.Error()
		} else {
			status.Problem += "; it is being copied from another node"
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = status
}
