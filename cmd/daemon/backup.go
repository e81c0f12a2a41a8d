package daemon

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/transport/wire"
)

// backupsFile is in the data directory and says which backups this node has written.
const backupsFile = "backups.json"

// installedBackupDir returns the default of backup.dir. Only a node that is installed in the usual
// directories has one, so that a trial or a test never writes among a machine's real backups.
func installedBackupDir(configDir, dataDir string) string {
	const backups = "/var/backups/chancery"
	if root, _, ok := strings.Cut(filepath.Clean(dataDir)+"/", "/var/lib/chancery/"); ok {
		return root + backups
	}
	if inside, err := filepath.Rel(dataDir, backups); configDir == "/etc/chancery" && err == nil && !filepath.IsLocal(inside) {
		return backups
	}
	return ""
}

func (c *Config) checkBackup() error {
	b := c.Backup
	if b.HookSeconds < 1 {
		return errors.New("backup.hook_seconds: after how many seconds the hook is stopped, at least 1")
	}
	if b.Dir == "" {
		if len(b.Hook) > 0 {
			return errors.New("backup: hook needs dir, the directory for the files that it is given")
		}
		return nil
	}
	if inside, err := filepath.Rel(c.DataDir, b.Dir); err == nil && filepath.IsLocal(inside) {
		return fmt.Errorf("backup.dir: %s is inside data_dir, and would be lost together with it: choose a directory on another volume", b.Dir)
	}
	return nil
}

// shellArgument matches an argument that is a shell operator, a redirection or a variable.
var shellArgument = regexp.MustCompile(`^(?:[&|;]+|[0-9&]?[<>]\S*|"?\$[\w@{]\S*)$`)

// shellSyntax returns an argument of a hook that only a shell would interpret, or "".
func shellSyntax(hook []string) string {
	for i, arg := range hook {
		if shellArgument.MatchString(arg) && (i == 0 || hook[i-1] != "-c") {
			return arg
		}
	}
	return ""
}

// startBackups writes backups if the configuration names a directory for them.
func (d *Daemon) startBackups(ctx context.Context) {
	c := d.config.Backup
	if c.Dir == "" {
		return
	}
	if arg := shellSyntax(c.Hook); arg != "" {
		d.log.Warn("backup.hook runs without a shell, so this argument has no special meaning; to use a shell, start the hook with sh -c", "argument", arg)
	}
	s := backup.New(backup.Config{Ledger: d.node, Pin: func() (backup.Pinned, error) { return d.node.Pin() }, Key: d.files.key.Signer(), Leaf: d.cert.Leaf, Lineage: d.files.member.Lineage, Node: d.config.NodeName,
		Dir: c.Dir, Hook: c.Hook, HookTime: time.Duration(c.HookSeconds) * time.Second, Journal: d.files.dir.Audit(), Archive: d.archive, Memory: filepath.Join(d.files.dir.Root(), backupsFile),
		Save: writeOwn, Clock: time.Now, Log: d.log})
	d.backups.Store(s)
	d.backingUp.Go(func() { s.Run(ctx) })
	d.metrics.MustRegister(backupMetrics{s})
	go d.watchBackupPlace(ctx, s) // stop does not wait for it, because a network volume can hang
}

// watchBackupPlace keeps d.backupsLeave up to date.
func (d *Daemon) watchBackupPlace(ctx context.Context, s *backup.Service) {
	for ; ctx.Err() == nil; background.Sleep(ctx, 2*time.Second) {
		onVolume := hostFileSystems.isSeparateVolume(s.Dir, d.config.DataDir) && s.HasBackup()
		d.backupsLeave.Store(onVolume || s.Uploaded())
	}
}

func (d *Daemon) backupPlace() health.BackupPlace {
	switch {
	case d.config.development:
		return health.BackupsDevelopment
	case d.backupsLeave.Load():
		return health.BackupsOffNode
	}
	return health.BackupsLocal
}

const adminPathBackup = "/v1/backup"

// BackupAnswer describes a backup that was written on request.
type BackupAnswer struct {
	File  string `json:"file"`
	Entry uint64 `json:"entry"`
	Size  int64  `json:"size_bytes"`
}

// backupHere writes a backup for whoever stands at this machine.
func (d *Daemon) backupHere(ctx context.Context, _ socketPeer, _ empty) (a BackupAnswer, err error) {
	s := d.backups.Load()
	if s == nil {
		return a, wire.Errorf(wire.NotAvailable, "this node has no directory for backups").WithHint("add to its configuration, and restart it: [backup] dir = \"/var/backups/chancery\"")
	}
	done, err := s.Latest(ctx)
	if err != nil {
		return a, wire.Errorf(wire.NotAvailable, "%v", err)
	}
	return BackupAnswer{done.File, done.Index, done.Size}, nil
}

// BackupNow asks the node that serves the socket for a backup, and waits for it.
func BackupNow(ctx context.Context, socket string) (*BackupAnswer, error) {
	answer := new(BackupAnswer)
	return answer, askSocket(ctx, socket, adminPathBackup, struct{}{}, answer)
}

// backupMetrics exist only on nodes that write backups.
type backupMetrics struct{ s *backup.Service }

var (
	backupOK     = prometheus.NewDesc("chancery_backup_ok", "1 if this node's backups are healthy. The metric is absent if the node is not set up to write backups.", nil, nil)
	backupAge    = prometheus.NewDesc("chancery_backup_age_seconds", "Age of the newest backup that this node has written. The metric is absent until the node writes a backup.", nil, nil)
	backupBytes  = prometheus.NewDesc("chancery_backup_size_bytes", "Size of the newest backup that this node has written.", nil, nil)
	backupFailed = prometheus.NewDesc("chancery_backup_failed_total", "Failed backups and backup hooks on this node.", nil, nil)
)

// Describe implements prometheus.Collector.
func (backupMetrics) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{backupOK, backupAge, backupBytes, backupFailed} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (m backupMetrics) Collect(c chan<- prometheus.Metric) {
	s := m.s.Stats()
	c <- prometheus.MustNewConstMetric(backupOK, prometheus.GaugeValue, one(s.OK))
	c <- prometheus.MustNewConstMetric(backupFailed, prometheus.CounterValue, float64(s.Failed))
	if !s.Written.IsZero() {
		c <- prometheus.MustNewConstMetric(backupAge, prometheus.GaugeValue, time.Since(s.Written).Seconds())
		c <- prometheus.MustNewConstMetric(backupBytes, prometheus.GaugeValue, float64(s.Size))
	}
}
