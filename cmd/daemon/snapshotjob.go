package daemon

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	snapshotJobFile = "snapshot-job.json"
	// snapshotJobTTL covers a weekly job.
	snapshotJobTTL = 8 * lifecycle.Day
	// raiseMargin is how long a node can be down before a raise that it postpones happens anyway.
	raiseMargin = 18 * lifecycle.Hour
)

// A snapshotJob is the last download from this node by a client that declares no format. CLIs up to format 6
// fail on a snapshot of any later format, so the automatic raise would break an unattended backup.
type snapshotJob struct {
	Principal string            `json:"principal"`
	At        lifecycle.Instant `json:"at"`
}

// holds reports whether the job postpones the automatic raise. j and cluster may be nil.
func (j *snapshotJob) holds(cluster *lifecycle.Cluster, now lifecycle.Instant) bool {
	if j == nil || cluster == nil {
		return false
	}
	return cluster.Format < command.Format7 && now < j.At.Add(snapshotJobTTL)
}

func (d *Daemon) recordSnapshotJob(principal string) {
	job := &snapshotJob{Principal: principal, At: d.service.Now()}
	if !job.holds(d.node.View().Cluster(), job.At) {
		return
	}
	d.snapshotJob.Store(job)
	d.log.Warn("an older client downloads snapshots, which postpones the format raise", "principal", principal)
	b, err := json.Marshal(job)
	if err == nil {
		err = disk.WriteFileAtomic(d.files.path(snapshotJobFile), b, disk.FileMode)
	}
	if err != nil {
		d.log.Warn("record the download; after a restart, it no longer postpones the format raise", "err", err)
	}
}

func (d *Daemon) loadSnapshotJob() error {
	b, err := os.ReadFile(d.files.path(snapshotJobFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var job snapshotJob
	if err := json.Unmarshal(b, &job); err != nil {
		return err
	}
	d.snapshotJob.CompareAndSwap(nil, &job) // a download since the start is newer
	return nil
}

// mustPostponeRaise reports whether the node must send its UpdateNode again. That restarts the waiting day
// under a leader of any release and, unlike hold_format, does not stop cluster raise-format.
func (d *Daemon) mustPostponeRaise() bool {
	v, now := d.node.View(), d.service.Now()
	if !d.snapshotJob.Load().holds(v.Cluster(), now) {
		return false
	}
	if now < d.registeredAt.Add(lifecycle.Hour) { // a wrong clock or a read error must not flood the log
		return false
	}
	raise, err := d.service.NextFormatRaise(v)
	if err != nil {
		return true // it may be due
	}
	return raise.At != 0 && raise.At < now.Add(raiseMargin)
}
