package api

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/provision"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// Partition finds and removes the orphans in this node's key store.
type Partition interface {
	Orphans() []provision.Orphan
	RemoveOrphan(ctx context.Context, id lifecycle.CKAID) error
}

// removalHold is how long a removal waits for a key store that is making a key pair.
const removalHold = 20 * time.Second

func init() {
	declare(reading[wire.List[wire.Orphan]]("node.orphans", wire.PathOrphans, "Key pairs in this node's key store that nothing needs", (*call).listOrphans).servesStale().
		omits("key pairs", permission.KeyRead).aboutThisNode())
	declare(posting("node.remove-orphan", wire.PathRemoveOrphan, "Destroy one of them, by its whole id", (*call).removeOrphan).ofKind(sign, wire.MaxLoginBytes).answers(of[wire.RemovedOrphan]()))
}

// ownPartition refuses requests about another node. Only that node knows its key store, and a
// copied token contains the same ids.
func (c *call) ownPartition() error {
	n, err := authority.FindNode(c.snap.View, c.name())
	switch {
	case err != nil:
		return err
	case n.ID != c.Service.Ledger().NodeID():
		return wire.Errorf(wire.NotAvailable, "%s alone knows what is in its key store, and this is %s", n.Name, c.Node).WithHint("ask it: --addr %s", shell.Quote(n.Addrs.API))
	case c.Partition == nil:
		return wire.Errorf(wire.NotAvailable, "this node has no key store")
	}
	return nil
}

func (c *call) listOrphans() (any, error) {
	if err := c.ownPartition(); err != nil {
		return nil, err
	}
	var visible []provision.Orphan
	for _, o := range c.Partition.Orphans() {
		name, _, _ := strings.Cut(o.Label, "/") // for a key that the log has lost
		if access.Decide(c.snap.Principal(c.caller.Principal), permission.KeyRead, cmp.Or(o.Key, lifecycle.KeyID(name))).Allowed {
			visible = append(visible, o)
		}
	}
	return listOf(c, Orphans(c.Node, visible), ""), nil
}

// Orphans converts a node's orphans to their JSON form.
func Orphans(node string, list []provision.Orphan) []wire.Orphan {
	items := []wire.Orphan{}
	for _, o := range list {
		items = append(items, wire.Orphan{ID: o.ID.String(), Node: node, Label: o.Label, Algorithm: o.Kind, KID: wire.Text(o.KID), Attributes: o.Attributes,
			FirstSeen: wire.Time(o.FirstSeenAt), Key: wire.Text(o.Key), Version: o.Version, BelongedTo: wire.Text(o.Node), Why: o.Why})
	}
	return items
}

func parseCKAID(text string) (id lifecycle.CKAID, err error) {
	if n, err := hex.Decode(id[:], []byte(text)); err != nil || n != len(id) || len(text) != 2*len(id) {
		return id, wire.Errorf(wire.Invalid, "id: the whole CKA_ID is needed, 32 hexadecimal digits").WithHint("chancery node orphans")
	}
	return id, nil
}

func (c *call) removeOrphan(in *wire.RemoveOrphan) (any, error) {
	if err := c.may(permission.NodeEdit, ""); err != nil { // checked again on a confirmed state
		return nil, err
	}
	req, err := c.request(in)
	if err != nil {
		return nil, err
	}
	if err := c.ownPartition(); err != nil {
		return nil, err
	}
	req.Comment = in.Reason
	id, err := parseCKAID(in.ID)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), removalHold)
	defer cancel()
	err = c.Service.RemoveOrphan(ctx, req, id, c.Partition.RemoveOrphan)
	var needed *provision.Needed
	switch {
	case errors.As(err, &needed):
		return nil, wire.Errorf(wire.IllegalTransition, "nothing was removed: %s", needed.Why)
	case errors.Is(err, hsm.ErrNotFound):
		return nil, wire.Errorf(wire.InstanceNotFound, "the key store of %s holds no key pair with the id %s", c.Node, id).WithHint("chancery node orphans %s", c.Node)
	case errors.Is(err, ledger.ErrNotLeader): // do not forward it to the leader: it is about this node
		return nil, wire.Errorf(wire.Stale, "nobody can confirm now that nothing needs the key pair: nothing was removed").WithHint("chancery status")
	case err != nil:
		return nil, err
	}
	return wire.RemovedOrphan{ID: id.String(), Node: c.Node, RequestID: c.requestID, Position: c.newPosition()}, nil
}

var _ Partition = (*provision.Reconciler)(nil)
