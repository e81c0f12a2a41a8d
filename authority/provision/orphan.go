package provision

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"fmt"
	"strconv"
	"strings"

	"filippo.io/mldsa"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Orphan is a key pair in the partition that no row of the state needs. It is not used, and
// stays until an admin removes it by its id.
type Orphan struct {
	ID          lifecycle.CKAID
	Label       string
	Kind        string // of the public key: "P-256", "RSA 3072"
	KID         string
	Attributes  []string          // as the key store says
	FirstSeenAt lifecycle.Instant // by an inventory of this node
	Key         lifecycle.KeyID   // the key it was made for; "" = unknown
	Version     uint64
	Node        string // the node it belonged to, if the log knows its public key
	Why         string // why nothing needs it
}

// Needed is returned for a key pair that is not an orphan.
type Needed struct{ Why string }

func (n *Needed) Error() string { return n.Why }

// knownPairs finds the rows of the state that belong to an object.
type knownPairs struct {
	view    *state.View
	self    lifecycle.NodeID
	driver  string // of its key store
	byID    map[lifecycle.CKAID]*lifecycle.Instance
	adopted []*lifecycle.Version
}

func (r *Reconciler) owners(view *state.View) knownPairs {
	return knownPairsOf(view, r.Ledger.NodeID(), r.Store.Driver())
}

func knownPairsOf(view *state.View, self lifecycle.NodeID, driver string) knownPairs {
	o := knownPairs{view, self, driver, map[lifecycle.CKAID]*lifecycle.Instance{}, adoptedVersions(view)}
	view.EachInstance(func(i *lifecycle.Instance) bool {
		o.byID[i.CKAID] = i
		return true
	})
	return o
}

// classify describes an orphan, or returns Needed if a row of the state needs the key pair. Another
// error means that the state cannot be read.
func (w knownPairs) classify(o hsm.Object) (Orphan, error) {
	out := Orphan{ID: lifecycle.CKAID(o.ID), Label: printable(o.Label), Kind: kindOf(o.SPKI), Attributes: attributes(w.driver, o.Attributes)}
	switch {
	case isAdopted(w.adopted, o):
		return out, &Needed{"it was adopted, and Chancery never erases an adopted object"}
	case inTransfer(w.view, out.ID):
		return out, &Needed{"it belongs to the transfer of a shared key"}
	case o.Label == hsm.TransportLabel && o.SPKI == nil:
		out.Kind, out.Attributes, out.Why = fmt.Sprintf("RSA %d", hsm.TransportBits), nil, "it is a transport key, and the log has no transfer for it"
		return out, nil
	case o.Label == hsm.IdentityKeyLabel && o.SPKI == nil && w.driver == hsm.DriverAWSKMS:
		out.Kind, out.Attributes, out.Why = "HMAC", nil, "it is an identity key without an alias, as a failed start leaves it"
		return out, nil
	}
	if kid, err := publish.Thumbprint(o.SPKI); err == nil { // Chancery makes no keys of other kinds
		out.KID = kid
		if i := w.byID[out.ID]; i != nil && i.KID == kid {
			return w.classifyKnown(out, i, o)
		}
		if v := w.view.VersionByKID(kid); v != nil && v.Shared != nil {
			out.Key, out.Version, out.Why = v.Key, v.Number, "it is a copy of a shared key that no holder uses"
			return out, nil
		}
		if known := w.view.ByKID(kid); len(known) > 0 {
			return w.classifyKnown(out, known[0], o)
		}
	}
	if i := w.byID[out.ID]; i != nil {
		return w.classifyByID(out, i, o)
	}
	out.Why = "nothing in the log names it; another program may use it"
	name, number, _ := strings.Cut(out.Label, "/")
	key := lifecycle.KeyID(name)
	if n, err := strconv.ParseUint(number, 10, 64); err == nil && w.view.Version(key, n) != nil {
		out.Key, out.Version, out.Why = key, n, "its label names a version, and no row knows its public key"
	} else if err == nil && w.view.Cluster().Recovery != nil && w.view.Key(key) != nil {
		out.Key, out.Version = key, n
		out.Why = "the log has lost this version; to publish it again: chancery key rotate " + name + " --from-keystores"
		if w.view.Key(key).Sharing != nil {
			out.Why = "the log has lost this version of a shared key"
		}
		if withdrawn, err := w.view.LostVersion(key, n); err != nil {
			return out, err
		} else if withdrawn {
			out.Why = "this version was revoked or suspended, and then lost by the log: it cannot come back"
		}
	}
	return out, nil
}

// isInherited reports whether the key pair belongs to this node's predecessor and this node
// has to take it over.
func (w knownPairs) isInherited(i *lifecycle.Instance, o hsm.Object) bool {
	self, k := w.view.Node(w.self), w.view.Key(i.Key)
	if self == nil || k == nil || self.Predecessor == "" || self.Predecessor != i.Node || !i.Inheritable(w.view.Version(i.Key, i.Version)) {
		return false
	}
	_, err := holding{i, w.view.Version(i.Key, i.Version), k.ForVersion(i.Version)}.checkObject(w.driver, self.Name, o)
	return err == nil
}

// classifyKnown classifies a key pair whose public key is in the log.
func (w knownPairs) classifyKnown(out Orphan, i *lifecycle.Instance, o hsm.Object) (Orphan, error) {
	out.Key, out.Version, out.Node = i.Key, i.Version, i.Node.Short()
	n := w.view.Node(i.Node)
	if n != nil {
		out.Node = n.Name
	}
	switch {
	case i.IsErased():
		out.Why = "it was erased and is there again: the token was put back from a copy"
	case w.isInherited(i, o):
		return out, &Needed{fmt.Sprintf("it is the key pair of %s version %d on %s, which this node takes over", i.Key, i.Version, out.Node)}
	case n == nil || n.Status == lifecycle.Removed:
		// A current node may have the same name, as after a restore.
		out.Why = fmt.Sprintf("it belonged to an earlier node %s, which was removed", out.Node)
	default:
		return out, &Needed{fmt.Sprintf("it is the key pair of %s version %d on %s; chancery key destroy %s erases a version everywhere", i.Key, i.Version, out.Node, i.Key)}
	}
	return out, nil
}

// classifyByID classifies a key pair with the CKA_ID of an instance that has another public
// key, or none yet. If the key pair was refused, it can be removed, and a new one is made.
func (w knownPairs) classifyByID(out Orphan, i *lifecycle.Instance, o hsm.Object) (Orphan, error) {
	out.Key, out.Version = i.Key, i.Version
	name := fmt.Sprintf("%s version %d", i.Key, i.Version)
	n, k := w.view.Node(i.Node), w.view.Key(i.Key)
	if i.Node != w.self || i.Condition != lifecycle.Pending || n == nil || k == nil {
		return out, &Needed{fmt.Sprintf("%s has a row with its CKA_ID and another public key: look at the token", name)}
	}
	err := checkPublicKey(k.ForVersion(i.Version), o.SPKI)
	if err == nil {
		_, err = checkPair(w.driver, k, n.Name, o)
	}
	if err == nil {
		return out, &Needed{"it was made for " + name + " just now, and is about to be used"}
	}
	out.Why = fmt.Sprintf("it was made for %s and refused: %v", name, err)
	return out, nil
}

func kindOf(spki []byte) string {
	pub, err := hsm.ParseSPKI(spki)
	if err != nil {
		return "unknown"
	}
	switch k := pub.(type) {
	case *ecdsa.PublicKey:
		return k.Curve.Params().Name
	case ed25519.PublicKey:
		return "Ed25519"
	case *mldsa.PublicKey:
		return k.Parameters().String()
	case *rsa.PublicKey:
		return fmt.Sprintf("RSA %d", k.N.BitLen())
	}
	return "unknown"
}

// Orphans returns the orphans of the last inventory, by the newest state of this node.
func (r *Reconciler) Orphans() (out []Orphan) {
	r.mu.Lock()
	left, seen := r.left, r.firstSeen
	r.mu.Unlock()
	if len(left) == 0 {
		return nil
	}
	out = r.owners(r.Ledger.View()).orphans(left)
	for i := range out {
		out[i].FirstSeenAt = seen[out[i].ID.String()]
	}
	return out
}

func (w knownPairs) orphans(objects []hsm.Object) (out []Orphan) {
	for _, o := range objects {
		if orphan, err := w.classify(o); err == nil {
			out = append(out, orphan)
		}
	}
	return out
}

// OrphansOf returns the orphans in the key store of a node that is not running. The state
// may have changed since it stopped, so this list must not be used to remove anything.
func OrphansOf(ctx context.Context, store hsm.KeyStore, view *state.View, self lifecycle.NodeID) ([]Orphan, error) {
	objects, err := store.Inventory(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the key store: %w", err)
	}
	return knownPairsOf(view, self, store.Driver()).orphans(objects), nil
}

// removal is a request to the goroutine that changes the partition.
type removal struct {
	ctx  context.Context
	id   lifecycle.CKAID
	done chan error // buffered, because the caller may have given up
}

// RemoveOrphan destroys one key pair, after a confirmed read of the state has shown that no
// row needs it. The caller has recorded who requested it.
func (r *Reconciler) RemoveOrphan(ctx context.Context, id lifecycle.CKAID) error {
	o := removal{ctx, id, make(chan error, 1)}
	select {
	case r.removals <- o:
	case <-r.done:
		return hsm.ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("the key store is at work for longer than the request may wait: %w", hsm.ErrBusy)
	}
	select {
	case err := <-o.done:
		return err
	case <-r.done:
		return hsm.ErrClosed
	}
}

func (r *Reconciler) remove(o removal) {
	err := r.removeOrphan(o.ctx, o.id)
	if err == nil {
		r.resetPauses() // update the counts, and make a refused key pair again
	}
	o.done <- err
}

func (r *Reconciler) removeOrphan(ctx context.Context, id lifecycle.CKAID) error {
	objects, err := r.list(ctx)
	if err != nil {
		return err
	}
	var found []hsm.Object
	for _, o := range objects {
		if o.ID == hsm.ObjectID(id) {
			found = append(found, o)
		}
	}
	switch len(found) {
	case 0:
		return r.removeTransportKey(ctx, id)
	case 1:
	default:
		return fmt.Errorf("remove %s: %w", id, hsm.ErrAmbiguous)
	}
	fresh, err := r.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	if err != nil {
		return fmt.Errorf("make sure that nothing needs the key pair: %w", err)
	}
	orphan, err := r.owners(fresh.View).classify(found[0])
	if err != nil {
		return err
	}
	if err := r.destroyObject(ctx, id, found[0].SPKI); err != nil {
		return err
	}
	if err := r.confirmGone(ctx, id); err != nil {
		return err
	}
	r.Log.Warn("key pair removed on an admin's order", "cka_id", id.String(), "label", orphan.Label, "kid", orphan.KID, "reason", orphan.Why)
	return nil
}
