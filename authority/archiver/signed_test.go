package archiver

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (c *testCluster) requireSignatures() {
	c.log.Must(c, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: ledgertest.Admin, Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}})
	c.log.RequireSignatures(c)
}

func TestReleaseNeedsVotersSignatures(t *testing.T) {
	c := newCluster(t)
	c.requireSignatures()
	c.nodes[2].down = true
	if err := c.nodes[0].Archive(t.Context()); err == nil || c.file().Stage != lifecycle.ArchiveSealed || c.log.View().Cluster().Rejected != nil {
		t.Fatalf("with one valid signature: %v, stage %d, rejected entries %+v", err, c.file().Stage, c.log.View().Cluster().Rejected)
	}

	own, err := c.nodes[1].ServeWrite(t.Context(), WriteRequest{FileRef: FileRef{c.file().ID, c.file().Hash}})
	if err != nil {
		t.Fatal(err)
	}
	forged := &command.ReleaseArchive{ID: c.file().ID, Voters: []lifecycle.NodeID{c.nodes[1].id, c.nodes[2].id}}
	if o, _ := c.nodes[1].propose(t.Context(), forged, own.Signature, own.Signature); o.Code != state.SignatureRequired {
		t.Errorf("a release in another voter's name: %+v", o)
	}

	c.nodes[2].down = false
	if c.archive(); c.file().Stage != lifecycle.ArchiveOnDisk {
		t.Errorf("with two valid signatures: stage %d", c.file().Stage)
	}
}

func TestDeletionWaitsForTheNodesClock(t *testing.T) {
	for _, required := range []bool{false, true} {
		c := newCluster(t)
		c.archive()
		c.maintain()
		settings := c.log.View().Cluster().Settings
		settings.CertificateRetention = lifecycle.Day
		c.log.Must(t, &command.SetSettings{Settings: settings})
		if required {
			c.requireSignatures()
		}
		n, now := c.nodes[1], time.UnixMilli(int64(c.file().LastExpiry.Add(lifecycle.Day)))
		n.Clock = func() time.Time { return now }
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
