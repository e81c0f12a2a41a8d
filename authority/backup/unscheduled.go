package backup

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Limits of the snapshots that changes to CA keys, shared keys and members trigger.
const (
	settleTime       = 5 * time.Second // lets the entries of one rotation share a snapshot
	unscheduledBurst = 10
	unscheduledEvery = time.Hour // once the burst is used up
)

// unscheduledDue reports whether the newest snapshot lacks a change that withdrawal files cannot
// bring back. A true result counts against the rate limit. Only keepSchedule's goroutine may call it.
func (s *Service) unscheduledDue(v *state.View, now time.Time) bool {
	m := s.memory.get()
	if epoch := confirmedRecovery(v); epoch != 0 && epoch != m.RecoveryEpoch {
		return true // restoring an earlier backup would undo the recovery and its manual review
	}
	if v.Cluster().Settings.Backup == nil || v.AwaitsConfirmation() || inventoryDigest(v) == m.Inventory {
		s.changedAt = time.Time{}
		return false
	}
	if s.changedAt.IsZero() {
		s.changedAt = now
	}
	if now.Sub(s.changedAt).Abs() < settleTime {
		return false
	}
	// Retries have their own interval, and must not use up the burst.
	if s.troubles.get(&s.troubles.state) != nil {
		return true
	}
	if !s.unscheduled.AllowN(now, 1) {
		return false
	}
	s.changedAt = time.Time{}
	return true
}

// inventoryDigest summarizes the CA keys, the shared keys, and the nodes whose withdrawal files a
// restore can authenticate.
func inventoryDigest(v *state.View) string {
	var b []byte
	for _, n := range v.Nodes() {
		b = fmt.Appendln(b, "node", n.ID)
	}
	for _, ca := range v.CACerts("") {
		b = fmt.Appendln(b, "ca", ca.KID, v.Key(ca.Issuer).Active)
	}
	v.EachKey("", func(k *lifecycle.Key) bool {
		for _, version := range v.Versions(k.ID) {
			if version.Shared != nil && version.Shared.KID != "" {
				b = fmt.Appendln(b, "shared", version.Shared.KID, version.Shared.Holders)
			} else if k.Purpose == lifecycle.ForSSH {
				for _, i := range v.PublicKeys(version) {
					b = fmt.Appendln(b, "ssh", i.KID)
				}
			}
		}
		return true
	})
	return fmt.Sprintf("%x", sha256.Sum256(b))
}
