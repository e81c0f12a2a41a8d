package state

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// noteFormerKit updates FormerKitKeys in a copy of the cluster's row, before that records next.
func noteFormerKit(row *lifecycle.Cluster, next *lifecycle.Kit) {
	if next == nil || row.Kit == nil || row.Format < command.Format10 {
		return
	}
	keys := slices.Concat(row.FormerKitKeys, []string{row.Kit.RecoveryKeySHA256, row.Kit.BackupRecipient})
	keys = slices.DeleteFunc(keys, func(key string) bool { return key == next.RecoveryKeySHA256 || key == next.BackupRecipient })
	slices.Sort(keys)
	row.FormerKitKeys = append([]string(nil), slices.Compact(keys)...) // nil if empty, as after decoding
}

// resumeBackups gives the setting backup, in a copy of the cluster's row, the interval and retention
// from before a recovery turned backups off, unless it has its own. With the default retention, the next
// backup could delete files that the cluster was to keep.
func resumeBackups(row *lifecycle.Cluster) {
	paused := row.PausedBackup
	if paused == nil || row.Settings.Backup == nil {
		return
	}
	resumed := *row.Settings.Backup
	resumed.Every = cmp.Or(resumed.Every, paused.Every)
	resumed.Keep = cmp.Or(resumed.Keep, paused.Keep)
	if resumed.Check() == nil { // a new value may conflict with a former one
		row.Settings.Backup = &resumed
	}
	row.PausedBackup = nil
}

func backupRecipients(c *lifecycle.Cluster) []string {
	if c.Settings.Backup == nil {
		return nil
	}
	return c.Settings.Backup.Recipients
}

// offlineKeys records the backup recipients and the keys of a replaced kit that have lost their access.
//
// The removal of the kit's recovery key has its own record, but that one is encrypted to the former kit.
func (d *detector) offlineKeys(old, now *lifecycle.Cluster) {
	if now.Format < command.Format10 {
		return
	}
	w := lifecycle.Withdrawal{Kind: lifecycle.OfflineKeysRemoved, Name: lifecycle.OfflineKeysOfBackup}
	remaining := backupRecipients(now)
	for _, recipient := range backupRecipients(old) {
		if !slices.Contains(remaining, recipient) {
			w.OfflineKeys = append(w.OfflineKeys, recipient)
		}
	}
	if former := old.Kit; former != nil && now.Kit != nil && !former.SameKeys(now.Kit) {
		w.Name = lifecycle.OfflineKeysOfKit
		// An earlier entry may have removed the recipient by turning backups off, and then no node
		// could write that entry's record to a file.
		if !slices.Contains(slices.Concat(remaining, w.OfflineKeys, []string{now.Kit.BackupRecipient}), former.BackupRecipient) {
			w.OfflineKeys = append(w.OfflineKeys, former.BackupRecipient)
		}
		if former.EscrowKeySHA256 != now.Kit.EscrowKeySHA256 {
			w.OfflineKeys = append(w.OfflineKeys, former.EscrowKeySHA256)
		}
		if former.RecoveryKeySHA256 != now.Kit.RecoveryKeySHA256 && get[NameRow](d.hot, TableCerts, former.RecoveryKeySHA256) == nil {
			w.OfflineKeys = append(w.OfflineKeys, former.RecoveryKeySHA256)
		}
	}
	if len(w.OfflineKeys) > 0 {
		d.add(w)
	}
}

// reapplyToOfflineKeys takes the access of backup recipients and of a replaced kit away again. Their
// successors get none, because the record may be forged. It may turn backups and escrow off, and needs
// no signature, so it changes nothing outside a recovery.
func (x *tx) reapplyToOfflineKeys(w *lifecycle.Withdrawal) Outcome {
	removed := func(key string) bool { return slices.Contains(w.OfflineKeys, key) }
	old := x.Cluster()
	row := *old
	if b := row.Settings.Backup; b != nil && slices.ContainsFunc(b.Recipients, removed) {
		narrowed := *b
		narrowed.Recipients = slices.DeleteFunc(slices.Clone(b.Recipients), removed)
		row.Settings.Backup = &narrowed
		if len(narrowed.Recipients) == 0 {
			row.Settings.Backup = nil
			row.PausedBackup = &lifecycle.Backup{Every: b.Every, Keep: b.Keep}
		}
	}
	var admin *lifecycle.Principal
	if old.Kit != nil {
		if w.Name == lifecycle.OfflineKeysOfKit && removed(old.Kit.EscrowKeySHA256) {
			noteFormerKit(&row, new(lifecycle.Kit)) // the successor is unknown
		}
		if removed(old.Kit.EscrowKeySHA256) && old.EscrowKey() != nil {
			hashes := *old.Kit
			hashes.EscrowKey = nil
			row.Kit = &hashes
		}
		if holder := get[NameRow](x.hot, TableCerts, old.Kit.RecoveryKeySHA256); holder != nil && removed(old.Kit.RecoveryKeySHA256) {
			admin = x.principal(holder.Name)
		}
	}
	sameKit := row.Kit == old.Kit && row.KitIsReplaced() == old.KitIsReplaced()
	switch {
	case admin == nil && sameKit && row.Settings.Backup == old.Settings.Backup:
		return unchanged()
	case !x.recovering():
		return needsReview("a replaced kit or a removed backup key has its access again: repeat the change")
	}
	put(x, TableCluster, clusterKey, &row)
	x.record(Leaf{Kind: EventClusterSettingsChanged})

	caveat := "a replaced kit or a removed backup key has lost its access again, but its successor has none"
	if row.Settings.Backup == nil {
		caveat += ", so no backups are written"
	}
	if admin != nil {
		limit := principalAccess(admin)
		limit.Certs = slices.DeleteFunc(slices.Clone(admin.Certs), func(key string) bool { return key == old.Kit.RecoveryKeySHA256 })
		if o := x.narrowPrincipal(admin, *limit, lifecycle.PrincipalNarrowed); !o.OK() {
			caveat += "; the former kit can still act as " + admin.Name + " until you replace it"
		}
	}
	return appliedWithCaveat(caveat)
}
