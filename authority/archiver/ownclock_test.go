package archiver

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestDeletionWaitsForTheNodesClock(t *testing.T) {
	for _, required := range []bool{false, true} {
		c := newCluster(t)
		c.archive()
		c.maintain()
		settings := c.log.View().Cluster().Settings
		settings.CertificateRetention = lifecycle.Day
		c.log.Must(t, &command.SetSettings{Settings: settings})
		if required {
			c.log.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: ledgertest.Admin, Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}})
			c.log.RequireSignatures(t)
		}
		n, now := c.nodes[1], time.UnixMilli(int64(c.file().LastExpiry.Add(lifecycle.Day)))
		n.Service.Clock = func() time.Time { return now }
		c.nodes[2].backupErr = nil
		c.archive()
		c.maintain()
		if c.file().Stage != lifecycle.ArchiveDeleted || n.has(c.file()) != required {
			t.Errorf("required = %t: stage %d, and the node has the file: %t", required, c.file().Stage, n.has(c.file()))
		}
		now = now.Add(time.Millisecond)
		if c.maintain(); n.has(c.file()) {
			t.Errorf("required = %t: the node kept the file past certificate_retention", required)
		}
	}
}
