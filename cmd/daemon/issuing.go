package daemon

import (
	"context"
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
	sweeper := issuing.Sweeper{Ledger: &audited{d.node, d.journal}, Clock: time.Now, Log: d.log}
	d.background(func() { sweeper.Run(ctx) })
}
