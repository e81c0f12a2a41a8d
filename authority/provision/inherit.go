package provision

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A node that replaces another one may get its key store. It then finds key pairs that the
// log knows as the old node's. Each needs a new proof of possession for this node, and
// keeps its kid. Until an inventory has looked for such a key pair, this node makes no new
// one in its place.

// inheritable returns the instances of the predecessor that this node may take over, by
// CKA_ID.
func (r *Reconciler) inheritable(view *state.View) map[lifecycle.CKAID]holding {
	self := view.Node(r.Ledger.NodeID())
	if self == nil || self.Predecessor == "" {
		return nil
	}
	out := map[lifecycle.CKAID]holding{}
	view.EachInstance(func(i *lifecycle.Instance) bool {
		if i.Node != self.Predecessor {
			return true
		}
		if v := view.Version(i.Key, i.Version); i.Inheritable(v) {
			out[i.CKAID] = holding{i, v, view.Key(i.Key).ForVersion(i.Version)}
		}
		return true
	})
	return out
}

// bindAllInherited binds the predecessor's key pairs that the inventory found, and removes
// them from byID. If one is not bound, the next inventory tries again. It returns
// State.NotInherited.
func (r *Reconciler) bindAllInherited(ctx context.Context, view *state.View, byID map[lifecycle.CKAID][]hsm.Object) map[lifecycle.CKAID]bool {
	awaited, inheritable := map[versionID]bool{}, r.inheritable(view)
	var proven []made
	r.disabledPairs = map[lifecycle.CKAID]string{}
	r.foreignStore = len(inheritable) > 0 && !r.hasInherited(view) && !restored(view, view.Node(r.Ledger.NodeID()))
	for id, h := range inheritable {
		r.yieldToUrgent(ctx)
		found := byID[id]
		if h.adopted() {
			if o, err := r.locate(ctx, view, h.v); err == nil {
				found = []hsm.Object{o}
			} else if !isPermanent(err) {
				awaited[versionID{h.i.Key, h.i.Version}] = true
				r.notInherited(h, err)
			}
		}
		if h.v.Shared != nil && view.InstanceByKID(h.i.KID, r.Ledger.NodeID()) != nil {
			continue // this node has received its own copy
		}
		if len(found) > 0 {
			r.foreignStore = false
		}
		if len(found) == 1 && found[0].Disabled != "" { // it shows its public key once it is enabled
			delete(byID, id)
			awaited[versionID{h.i.Key, h.i.Version}] = true
			r.disabledPairs[id] = found[0].Disabled
			r.notInherited(h, errors.New(found[0].Disabled))
			continue
		}
		if len(found) != 1 || !bytes.Equal(found[0].SPKI, h.i.SPKI) {
			continue // missing or ambiguous
		}
		b, err := r.proveInherited(ctx, view, h, found[0])
		if errors.As(err, new(unacceptable)) { // this node makes a new one, and the old one becomes an orphan
			r.Log.Warn("a key pair of the node before this one is not taken over", "key", h.i.Key, "version", h.i.Version, "err", err)
			continue
		}
		delete(byID, id)
		awaited[versionID{h.i.Key, h.i.Version}] = true // until the state has it as this node's
		if err != nil {
			r.notInherited(h, err)
			continue
		}
		proven = append(proven, made{h, b})
	}
	for some := range slices.Chunk(proven, MaxBindings) {
		r.yieldToUrgent(ctx)
		r.bindInherited(ctx, some)
	}
	r.inherited, r.inheritanceKnown = awaited, true
	absent := map[lifecycle.CKAID]bool{}
	for id, h := range inheritable {
		if !r.foreignStore && !awaited[versionID{h.i.Key, h.i.Version}] {
			absent[id] = true
		}
	}
	return absent
}

// hasInherited reports whether this node has taken over a key pair already: it was ready before
// the node joined.
func (r *Reconciler) hasInherited(view *state.View) (has bool) {
	self := view.Node(r.Ledger.NodeID())
	view.EachInstance(func(i *lifecycle.Instance) bool {
		has = i.Node == self.ID && i.ReadyAt != 0 && i.ReadyAt < self.Joined.At
		return !has
	})
	return has
}

// restored reports whether a node began its epoch with a backup. It has a predecessor whether its HSM
// was kept or lost, and no other node could give its place away.
func restored(view *state.View, n *lifecycle.Node) bool {
	r := view.Cluster().Recovery
	return r != nil && r.Began.Index == n.Joined.Index
}

// errForeignStore is why a node makes no key pairs in place of those that it should take over.
// Verifiers would have to load new ones, and the old ones would be lost for good, although the
// node may only have been started before its HSM was there.
func (r *Reconciler) errForeignStore(view *state.View) error {
	self := view.Node(r.Ledger.NodeID())
	return unacceptable{fmt.Errorf("the key store has none of the key pairs that %s had before: connect the right one, and the node takes them over. If they are gone for good, let this machine join again with: chancery node token --replace %s",
		view.Node(self.Predecessor).Name, self.Name)}
}

func (r *Reconciler) notInherited(h holding, err error) {
	r.unreported = true
	r.Log.Warn("a key pair of the node before this one is not taken over yet", "key", h.i.Key, "version", h.i.Version, "err", err)
}

func (r *Reconciler) proveInherited(ctx context.Context, view *state.View, h holding, o hsm.Object) (Binding, error) {
	self := view.Node(r.Ledger.NodeID())
	said, err := h.checkObject(r.Store.Driver(), self.Name, o)
	if err != nil {
		return Binding{}, err
	}
	bind := command.BindInstance{Key: h.i.Key, Version: h.i.Version, Node: self.ID, CKAID: h.i.CKAID, SPKI: h.i.SPKI, KID: h.i.KID, Driver: r.Store.Driver(), Attributes: said}
	proof, err := r.prove(ctx, view, h, &bind)
	return Binding{Bind: bind, Proof: proof}, err
}

// bindInherited registers several key pairs with one request.
func (r *Reconciler) bindInherited(ctx context.Context, list []made) {
	bindings := make([]Binding, len(list))
	for i, m := range list {
		bindings[i] = m.Binding
	}
	for i, err := range r.Reporter.Bind(ctx, bindings) {
		h := list[i].h
		if err != nil {
			r.notInherited(h, err)
			continue
		}
		r.Log.Info("key pair taken over", "key", h.i.Key, "version", h.i.Version, "kid", h.i.KID)
	}
}

// awaitsInherited reports whether a key pair of the predecessor is going to be this node's
// instance, so that no new one must be made. The error says what an operator has to do first.
func (r *Reconciler) awaitsInherited(view *state.View, h holding) (bool, error) {
	self := view.Node(r.Ledger.NodeID())
	if self == nil || self.Predecessor == "" {
		return false, nil
	}
	old := view.Instance(h.i.Key, h.i.Version, self.Predecessor)
	switch {
	case old == nil || !old.Inheritable(h.v):
		return false, nil
	case r.inheritanceKnown && r.foreignStore:
		return true, r.errForeignStore(view)
	case r.disabledPairs[old.CKAID] != "":
		return true, unacceptable{fmt.Errorf("%s: enable it, and the node takes it over", r.disabledPairs[old.CKAID])}
	}
	return !r.inheritanceKnown || r.inherited[versionID{h.i.Key, h.i.Version}], nil
}
