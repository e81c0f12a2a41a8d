package daemon

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/authority/audit/maintenance"
)

// startAuditMaintenance seals and prunes the audit journal. Call it after startBackups.
func (d *Daemon) startAuditMaintenance(ctx context.Context) {
	c := maintenance.Config{Journal: d.journal, Ledger: d.node, Clock: time.Now, CheckClock: d.node.CheckClock, Log: d.log}
	if backups := d.backups.Load(); backups != nil {
		c.BackUp = backups.BackUpSegments
	}
	s := maintenance.New(c)
	d.auditMaintenance.Store(s)
	d.background(func() { s.Run(ctx) })
}
