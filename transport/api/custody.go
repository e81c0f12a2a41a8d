package api

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/rotation"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxEnvelopesBytes fits the largest envelope for every node, in base64.
const maxEnvelopesBytes = 2 * command.MaxNodes * command.MaxEnvelopeBytes

func init() {
	declare(changing("key.share", wire.PathShare, "Open or cancel the transfer of a shared key to a node", (*call).shareKey,
		effects(func(p *planned, c *command.ShareKey) {
			p.say("%s could receive the private key of %s version %d and sign with it", nodeName(p.v, c.Instance.Node), c.Key, c.Version)
		}),
		effects(func(p *planned, c *command.CloseTransfer) {
			p.say("the request to share %s/%d with %s would be cancelled", c.Key, c.Version, nodeName(p.v, c.Node))
		})))
	declare(reading[wire.List[wire.Transfer]]("key.transfers", wire.PathTransfers, "List the open and recently failed transfers of a shared key", (*call).listTransfers).scoped())
	declare(changing("key.envelopes", wire.PathEnvelopes, "Deliver a wrapped private key to the nodes that requested it", (*call).deliverEnvelopes).upTo(maxEnvelopesBytes))
	declare(reading[nothing]("key.escrow", wire.PathEscrow, "Export the escrow envelope of a shared key", (*call).exportEscrow, wire.QueryVersion).sends(wire.TypeBinary).scoped())
}

func sharingSpec(in *wire.Sharing) *authority.SharingSpec { return (*authority.SharingSpec)(in) }

// createdKey is operation for a new key or issuer. It adds the custody, which the cluster may have chosen.
func (c *call) createdKey(name string, r authority.Result, err error) (any, error) {
	result, err := c.operation(requested{key: name}, r, err)
	op, ok := result.(*wire.Operation)
	if err != nil || !ok {
		return result, err
	}
	v := c.Service.View()
	k := v.Key(lifecycle.KeyID(name)) // a repeated request has no plan
	planned, _ := r.Change.(*command.CreateKey)
	if issuer, ok := r.Change.(*command.CreateIssuer); ok {
		planned = &issuer.Key
	}
	if planned != nil {
		k = &lifecycle.Key{Custody: planned.Custody, Node: planned.Node}
		if planned.Sharing != nil {
			k.Sharing = &planned.Sharing.Sharing
		}
	}
	if k == nil {
		return op, nil
	}
	op.Custody = &wire.NewCustody{Mode: k.Custody}
	if k.Node != "" {
		op.Custody.Node = nodeName(v, k.Node)
	}
	if k.Sharing != nil {
		op.Custody.EscrowKeySHA256 = k.Sharing.EscrowKeyHash()
	}
	return op, nil
}

func (c *call) shareKey(req authority.Request, in *wire.ShareKey) (any, error) {
	if in.Node == "" {
		return nil, wire.Errorf(wire.Invalid, "node is required")
	}
	req.Comment = in.Comment
	a := requested{key: c.name(), comment: in.Comment}
	if in.Cancel {
		a.verb = titleOf(command.KindCloseTransfer)
	}
	r, err := c.Service.ShareKey(c.r.Context(), req, authority.ShareSpec{Key: c.name(), Node: in.Node, Version: in.Version, Cancel: in.Cancel, ThroughHost: in.ThroughHost})
	return c.operation(a, r, err)
}

func (c *call) deliverEnvelopes(req authority.Request, in *wire.Envelopes) (any, error) {
	if in.Version == 0 || in.KID == "" || len(in.Envelopes) == 0 {
		return nil, wire.Errorf(wire.Invalid, "version, kid and envelopes are required")
	}
	spec := authority.DeliverySpec{Key: c.name(), Version: in.Version, KID: in.KID, Escrow: in.Escrow}
	for _, e := range in.Envelopes {
		id, err := parseCKAID(e.Transfer)
		if err != nil {
			return nil, wire.Errorf(wire.Invalid, "transfer must be the id of a transfer, 32 hex digits")
		}
		spec.Envelopes = append(spec.Envelopes, authority.EnvelopeSpec{Node: e.Node, Transfer: id, Data: e.Data})
	}
	r, err := c.Service.DeliverEnvelopes(c.r.Context(), req, spec)
	return c.operation(requested{key: c.name()}, r, err)
}

func (c *call) exportEscrow() (any, error) {
	if _, err := c.key(); err != nil {
		return nil, err
	}
	version, err := c.number(wire.QueryVersion, 0)
	if err != nil {
		return nil, err
	}
	body, err := c.Service.Escrow(c.r.Context(), c.snap.View, c.caller, c.name(), version)
	return raw{contentType: wire.TypeBinary, body: body}, err
}

// listTransfers does not require the key to exist, because a failed creation deletes it.
func (c *call) listTransfers() (any, error) {
	if err := lifecycle.CheckName("key", c.name()); err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	id := lifecycle.KeyID(c.name())
	if err := c.may(permission.KeyCustody, id); err != nil {
		return nil, err
	}
	items := []wire.Transfer{}
	for _, t := range c.snap.TransfersOf(id) {
		items = append(items, transferView(c.snap.View, t))
	}
	return listOf(c, items, ""), nil
}

func transferView(v *state.View, t *lifecycle.Transfer) wire.Transfer {
	w := wire.Transfer{ID: t.ID.String(), Key: string(t.Key), Version: t.Version, Node: nodeName(v, t.Node), NodeID: string(t.Node), Opened: origin(t.Opened)}
	switch {
	case !t.Open():
		w.State, w.Failure = wire.TransferClosed, t.Failure
		return w
	case t.Envelope != nil:
		w.State = wire.TransferDelivered
	case t.TransportKey != nil:
		w.State = wire.TransferAnnounced
	default:
		w.State = wire.TransferRequested
	}
	if a := t.Announcement; a != nil {
		w.Announcement = &wire.NodeSignature{Cluster: v.Cluster().ID, Epoch: a.Base.Epoch, Revision: a.Base.Revision, Digest: a.Base.Digest[:], Signature: string(a.Signature)}
	}
	s := v.Version(t.Key, t.Version).Shared
	w.ThroughHost = t.ThroughHost
	w.Provenance, w.KID, w.PublicKey, w.TransportKey, w.ExpiresAt = s.Provenance, s.KID, s.SPKI, t.TransportKey, wire.Time(rotation.TransferDeadline(v, t))
	if w.Initial = t.Opened.Index == v.Version(t.Key, t.Version).Created.Index; len(s.Holders) == 0 {
		w.EscrowKey = s.EscrowKey
	}
	return w
}

func sharedView(v *state.View, ver *lifecycle.Version) *wire.SharedVersion {
	s := ver.Shared
	if s == nil {
		return nil
	}
	w := &wire.SharedVersion{KID: wire.Text(s.KID), ImportedKID: s.ImportedKID, EscrowKeySHA256: s.EscrowKeyHash(), EscrowKey: s.EscrowKey, Object: s.Object, Holders: []string{}, PastHolders: []string{}}
	holders := v.Holders(ver.Key, ver.Number)
	for _, node := range s.Holders {
		if slices.ContainsFunc(holders, func(i *lifecycle.Instance) bool { return i.Node == node }) {
			w.Holders = append(w.Holders, nodeName(v, node))
		} else {
			w.PastHolders = append(w.PastHolders, nodeName(v, node))
		}
	}
	for _, node := range s.Exposed {
		w.Exposed = append(w.Exposed, nodeName(v, node))
	}
	slices.Sort(w.Holders)
	slices.Sort(w.PastHolders)
	slices.Sort(w.Exposed)
	w.PastHolders, w.Exposed = slices.Compact(w.PastHolders), slices.Compact(w.Exposed) // replacements reuse node names
	return w
}

// describeAbandoned fails an operation whose new shared version reached no node, and reports
// whether it did.
func describeAbandoned(op *wire.Operation, v *state.View, o state.Outcome) bool {
	version := o.Versions[len(o.Versions)-1]
	why := v.Abandoned(o.Key, version, o.Index)
	if why == "" {
		return false
	}
	op.Error = wire.Errorf(wire.IllegalTransition, "%s version %d was not created: %s", o.Key, version, why)
	op.Error.RequestID, op.Complete = op.RequestID, true
	return true
}

// sharingEffects describes who would get the private key of a shared version.
func sharingEffects(p *planned, sharing *command.Sharing, holders []command.Intent) {
	var names []string
	for _, h := range holders {
		names = append(names, nodeName(p.v, h.Node))
	}
	slices.Sort(names)
	p.say("one %s key pair would be shared by %s", sharing.Provenance, strings.Join(names, ", "))
	if sharing.ImportedKID != "" {
		p.say("it would keep the kid %q", sharing.ImportedKID)
	}
	if hash := sharing.EscrowKeyHash(); sharing.KitEscrow {
		p.say("the cluster's kit, with the escrow key %s, could recover the private key from any backup", hash)
	} else if hash != "" {
		p.say("the owner of the escrow key %s could recover the private key from any backup", hash)
	} else {
		p.say("the key would have no escrow")
	}
}
