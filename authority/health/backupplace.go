package health

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// BackupPlace says whether a node's backups would survive the loss of its machine. It is empty if
// the node does not report it.
type BackupPlace string

// Places of backups.
const (
	BackupsLocal       BackupPlace = "local"       // only on the node's own disks, or not written yet
	BackupsOffNode     BackupPlace = "off-node"    // on a mounted volume, or uploaded by a hook
	BackupsDevelopment BackupPlace = "development" // the node belongs to chancery dev, so the place does not matter
)

const (
	codeBackupsLocal Code = "backups_local"
	codeBackupBehind Code = "backup_behind"
)

// backupsLocal reports a cluster until a node shows that its backups leave its machine.
func (p *problems) backupsLocal() {
	c := p.View.Cluster()
	if c.Settings.Backup == nil || c.Format < command.Format10 { // see backupsOff; nodes do not report the place yet
		return
	}
	var newest *lifecycle.Node
	for _, n := range p.Members() {
		storage := p.Known.Nodes[n.ID].Storage
		if storage.BackupPlace == BackupsDevelopment {
			return
		}
		if storage.BackupPlace == BackupsOffNode && (newest == nil || storage.BackupAsOf > p.Known.Nodes[newest.ID].Storage.BackupAsOf) {
			newest = n
		}
	}
	if newest != nil {
		p.backupBehind(newest)
		return
	}
	p.add(warning, codeBackupsLocal, "",
		"on a node, mount remote storage at its backup directory, by default /var/backups/chancery, or set hook under [backup] to upload each file; then restart it, and run: chancery backup now",
		"no backup is known to have left the nodes, so losing their disks would lose the backups too")
}

// backupBehind reports a key that has moved to shared custody after the newest backup that has left the
// nodes, which n wrote. Its key_not_shared has ended, but a restore would still lose the version that signs.
// A new key is not reported, because a backup follows within seconds and no verifier depends on it yet.
func (p *problems) backupBehind(n *lifecycle.Node) {
	asOf := p.Known.Nodes[n.ID].Storage.BackupAsOf
	for _, escrowed := range p.Keys.ceremony.Keys {
		ver := escrowed.Version
		if ver.State == lifecycle.Active && (p.replacedUnsharedSince(ver, asOf) || p.leftUnsharedParentSince(ver, asOf)) {
			p.add(warning, codeBackupBehind, "", "wait for the next backup, or run on "+n.Name+": chancery backup now",
				"a key has moved to a shared version, and no backup since then has left the nodes, so a restore would not sign with that version")
			return
		}
	}
}

// replacedUnsharedSince reports whether a version that is not shared was replaced after asOf, by active
// or by a version between them.
func (p *problems) replacedUnsharedSince(active *lifecycle.Version, asOf lifecycle.Instant) bool {
	replacedAt := active.ActivatedAt
	for _, former := range slices.Backward(p.View.Versions(active.Key)) {
		if replacedAt <= asOf {
			return false
		}
		if former.Number >= active.Number || former.ActivatedAt == 0 {
			continue
		}
		if former.Shared == nil {
			return true
		}
		replacedAt = former.ActivatedAt
	}
	return false
}

// leftUnsharedParentSince reports whether a CA's shared version has moved away from a parent that is not
// shared after asOf. It also returns true if the CA's former certificates cannot be read.
func (p *problems) leftUnsharedParentSince(active *lifecycle.Version, asOf lifecycle.Instant) bool {
	hasUnsharedParent := func(link state.CALink) bool {
		parent := link.Parent()
		return parent != nil && p.View.Version(parent.Issuer, parent.Version).Shared == nil
	}
	ca := p.View.CACertByKID(active.Shared.KID)
	if ca == nil || ca.BoundAt <= asOf || hasUnsharedParent(p.View.CurrentLink(ca)) {
		return false
	}
	links, err := p.View.CALinks(ca)
	if err != nil {
		return true
	}
	replacedAt := ca.BoundAt
	for _, former := range slices.Backward(links) {
		if former.Kind != state.LinkFormer {
			continue
		}
		if replacedAt > asOf && hasUnsharedParent(former) {
			return true
		}
		replacedAt = former.Binding.At
	}
	return false
}
