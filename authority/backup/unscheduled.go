package backup

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Limits of the snapshots that changes to CA keys and shared keys trigger.
const (
	settleTime       = 5 * time.Second // lets the entries of one rotation share a snapshot
	unscheduledBurst = 10
	unscheduledEvery = time.Hour // once the burst is used up
)

// unscheduledDue reports whether the newest snapshot lacks a change that withdrawal files cannot
// bring back. A true result may count against the rate limit. Only keepSchedule's goroutine may call it.
func (s *Service) unscheduledDue(v *state.View, now time.Time) bool {
	m := s.memory.get()
	if epoch := confirmedRecovery(v); epoch != 0 && epoch != m.RecoveryEpoch {
		return true // restoring an earlier backup would undo the recovery and its manual review
	}
	urgent := accessDigest(v) != m.Access
	if v.Cluster().Settings.Backup == nil || v.AwaitsConfirmation() || !urgent && inventoryDigest(v) == m.Inventory {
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
	// Only admins can cause an urgent snapshot, and a restore may be impossible without it.
	if !urgent && !s.unscheduled.AllowN(now, 1) {
		return false
	}
	s.changedAt = time.Time{}
	return true
}

// accessDigest summarizes what decides whether a backup can be restored: who can decrypt it, the
// admins who can sign the restore or its confirmation, and the nodes whose files the restore accepts.
// It omits tokens without a signing key, which every login creates.
func accessDigest(v *state.View) string {
	var b []byte
	if backup := v.Cluster().Settings.Backup; backup != nil {
		b = fmt.Appendln(b, "recipients", backup.Recipients)
	}
	admins := map[string]bool{}
	for _, p := range v.Principals() {
		if p.RevokedAt == 0 && slices.Contains(p.Grants, lifecycle.Grant{Role: lifecycle.Admin, Keys: "*"}) {
			admins[p.Name] = true
			b = fmt.Appendln(b, "admin", p.Name, p.Certs, p.SSHKeys, p.Identities)
		}
	}
	for _, t := range v.Tokens() {
		if admins[t.Principal] && t.SigningKey != "" {
			b = fmt.Appendln(b, "token", t.ID)
		}
	}
	for _, n := range v.Nodes() {
		b = fmt.Appendln(b, "node", n.ID, n.Status == lifecycle.Removed, n.Compromised)
	}
	return fmt.Sprintf("%x", sha256.Sum256(b))
}

// inventoryDigest summarizes the CA certificates, their parents' CRLs, the shared keys with their active
// versions, and the SSH CA keys.
func inventoryDigest(v *state.View) string {
	var b []byte
	for _, ca := range v.CACerts("") {
		_, crossSigned := v.CrossLink(ca)
		b = fmt.Appendln(b, "ca", ca.KID, ca.Serial, crossSigned, v.Key(ca.Issuer).Active)
	}
	for _, crl := range v.ParentCRLs() {
		b = fmt.Appendln(b, "parent-crl", crl.Rev)
	}
	v.EachKey("", func(k *lifecycle.Key) bool {
		for _, version := range v.Versions(k.ID) {
			if version.Shared != nil && version.Shared.KID != "" {
				b = fmt.Appendln(b, "shared", version.Shared.KID, version.Shared.Holders, version.Shared.Escrow != nil, version.Number == k.Active)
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
