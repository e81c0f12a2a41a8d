package health

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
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
	isUnshared := func(v *lifecycle.Version) bool { return v.Shared == nil }
	for _, escrowed := range p.Keys.ceremony.Keys {
		ver := escrowed.Version
		changedAt := ver.ActivatedAt
		if ca := p.View.CACertByKID(ver.Shared.KID); ca != nil { // it may have moved below a shared parent since
			changedAt = max(changedAt, ca.BoundAt)
		}
		if ver.State == lifecycle.Active && changedAt > asOf && slices.ContainsFunc(p.View.Versions(ver.Key), isUnshared) {
			p.add(warning, codeBackupBehind, "", "wait for the next backup, or run on "+n.Name+": chancery backup now",
				"a key has moved to a shared version, and no backup since then has left the nodes, so a restore would not sign with that version")
			return
		}
	}
}
