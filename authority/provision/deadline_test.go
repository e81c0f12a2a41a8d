package provision

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (c *custodyCluster) useAWSKMS(t *testing.T, holder *holderNode) {
	n := c.View().Node(holder.id)
	c.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Version: n.Version, Driver: hsm.DriverAWSKMS})
}

func TestTransferToAWSKMSExpiresWithItsTransportKey(t *testing.T) {
	c := newCustodyCluster(t)
	c.create(withEscrow())
	c.settle()
	inKMS, inHSM := c.join("node4"), c.join("node5")
	c.useAWSKMS(t, inKMS)
	short, long := command.RefOf(c.request(inKMS)), command.RefOf(c.request(inHSM))
	c.after(23 * lifecycle.Hour)
	if got := c.View().Transfer(short); !got.Open() {
		t.Fatalf("the transfer was closed early: %s", got.Failure)
	}
	c.after(lifecycle.Hour)
	if got := c.View().Transfer(short); !got.Cleaned || !strings.Contains(got.Failure, "ceremony request") {
		t.Errorf("after a day, the transfer is %+v", got)
	}
	if got := c.View().Transfer(long); !got.Open() {
		t.Errorf("the transfer to an HSM was closed: %s", got.Failure)
	}
}

func TestRotationIsDealtBeforeTransportKeysExpire(t *testing.T) {
	c := newCustodyCluster(t)
	c.create(withEscrow())
	c.settle()
	c.useAWSKMS(t, c.nodes[0])
	c.nodes[2].r = nil
	c.ok(c.RotateKey(t.Context(), asAdmin, sharedKey, nil))
	c.settle()
	c.after(23 * lifecycle.Hour)
	c.start(c.nodes[2])
	c.settle()
	c.wantHolders(2, c.nodes[:2]...)
}
