package health

import (
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// ClusterStatus is what the cluster layer knows in addition to the replicated state.
type ClusterStatus struct {
	Reachable      map[lifecycle.NodeID]bool // voters that answered recently, including this node
	LastSnapshotAt time.Time
	Nodes          map[lifecycle.NodeID]NodeHealth    // what each node last reported about itself
	RoundTrips     map[lifecycle.NodeID]time.Duration // from this node to other voters, as far as known
}

// NodeHealth is what one node last reported about itself. Missing values are nil.
type NodeHealth struct {
	State         string    // leader, follower, candidate, nonvoter, unreachable
	HeardAt       time.Time // time of its last report; zero = never to this node
	Version       string
	AppliedIndex  uint64
	Staleness     *time.Duration
	LeaseUsable   bool
	LeaseExpires  *time.Duration
	LeaseWhy      string
	CatchingUp    bool // it holds a lease for entries that it has not applied yet
	Keystore      hsm.Health
	Orphans       int
	Missing       int
	ClockOffset   *time.Duration
	CertExpiresAt time.Time
	DiskFull      bool
	DiskFullIn    *time.Duration // forecast
	Probation     string         // why it does not vote, "" = it votes
	GuardTrouble  string         // why its rollback guard is behind
	BackupTrouble string         // why its backups are not in order

	UnreachableIDPs map[string]string // why it could not fetch the keys of identity providers

	Storage Storage
}

// unreachable is the NodeHealth.State of a node that does not answer.
const unreachable = string(Unreachable)

// Outages returns the members of v that are unreachable or whose key store has failed.
func (s ClusterStatus) Outages(v *state.View) Outages {
	outages := Outages{}
	if s.Nodes == nil {
		return outages
	}
	for _, n := range v.Nodes() {
		switch h, heard := s.Nodes[n.ID]; {
		case n.Status == lifecycle.Removed:
		case !heard || h.State == unreachable:
			outages[n.ID] = Unreachable
		case !h.Keystore.OK:
			outages[n.ID] = KeyStoreFailed
		}
	}
	return outages
}

// EvidenceProblems reports forged entries, and audit records and backups that were lost or are not
// being kept.
func (s ClusterStatus) EvidenceProblems(v *state.View, now lifecycle.Instant) []EvidenceProblem {
	running := map[lifecycle.NodeID]Storage{}
	for id, h := range s.Nodes {
		if h.State != unreachable {
			running[id] = h.Storage
		}
	}
	return append(EvidenceProblems(v, running), RejectedEntries(v, now)...)
}
