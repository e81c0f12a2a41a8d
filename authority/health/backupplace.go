package health

import "github.com/chancery-project/chancery/fsm/command"

// BackupPlace says whether a node's backups would survive the loss of its machine. It is empty if
// the node does not report it.
type BackupPlace string

// Places of backups.
const (
	BackupsLocal       BackupPlace = "local"       // only on the node's own disks, or not written yet
	BackupsOffNode     BackupPlace = "off-node"    // on a mounted volume, or uploaded by a hook
	BackupsDevelopment BackupPlace = "development" // the node belongs to chancery dev, so the place does not matter
)

const codeBackupsLocal Code = "backups_local"

// backupsLocal reports a cluster until a node shows that its backups leave its machine.
func (p *problems) backupsLocal() {
	c := p.View.Cluster()
	if c.Settings.Backup == nil || c.Format < command.Format10 { // see backupsOff; nodes do not report the place yet
		return
	}
	for _, n := range p.Members() {
		if place := p.Known.Nodes[n.ID].Storage.BackupPlace; place == BackupsOffNode || place == BackupsDevelopment {
			return
		}
	}
	p.add(warning, codeBackupsLocal, "",
		"on a node, mount remote storage at its backup directory, by default /var/backups/chancery, or set hook under [backup] to upload each file; then restart it, and run: chancery backup now",
		"no backup is known to have left the nodes, so losing their disks would lose the backups too")
}
