package daemon

import (
	"context"
	"maps"
	"time"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/publish"
)

// startIssuing makes the issuing service and starts its background tasks.
func (d *Daemon) startIssuing(ctx context.Context) {
	d.issuing = issuing.New(issuing.Config{Ledger: d.node, Signer: d.signer, Propose: d.reporter.Propose, Journal: d.journal, Logger: d.log, Clock: time.Now, Elapsed: elapsed,
		Bases: func() []string { return publish.Bases(d.node.View(), d.node.NodeID()) }})
	d.background(func() { d.issuing.Run(ctx) })
	d.background(func() { d.issuing.KeepCertificates(ctx) })
	d.background(func() { d.issuing.KeepNodeTLS(ctx) })
	d.background(func() { d.issuing.KeepTestCertificates(ctx, &audited{d.node, d.journal}) })
	sweeper := &issuing.Sweeper{Ledger: &audited{d.node, d.journal}, Clock: time.Now, Log: d.log}
	d.sweeper.Store(sweeper)
	d.background(func() { sweeper.Run(ctx) })
}

// failingTasks returns the last error of each background task that keeps failing, and that no other
// status problem covers.
func (d *Daemon) failingTasks() map[string]string {
	sweeper := d.sweeper.Load()
	if sweeper == nil {
		return nil
	}
	tasks := map[string]string{
		"revoke and prune the certificates that are due":            sweeper.Trouble(),
		"issue the cluster's own certificates":                      d.issuing.CertificatesTrouble(),
		"revoke the certificates that it signed but never recorded": d.issuing.SettleTrouble(),
	}
	if trouble := d.identityTrouble.Load(); trouble != nil {
		tasks["encrypt its identity"] = *trouble
	}
	if trouble := d.identityKeyTrouble.Load(); trouble != nil {
		tasks["find the key of its identity, and cannot start again without it"] = *trouble
	}
	maps.DeleteFunc(tasks, func(_, trouble string) bool { return trouble == "" })
	return tasks
}
