package provision

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// reusableKeyLifetime is how long a transport key stays registered after its first use. Keys that are
// created together then cost one RSA generation, and their envelopes in the Raft log soon become useless.
const reusableKeyLifetime = lifecycle.Minute

// unusedKeyLifetime limits how long an old copy of the key store can open the envelopes of new keys.
const unusedKeyLifetime = 24 * time.Hour

// unusedKeySpread is the most by which a node replaces its unused key early.
const unusedKeySpread = 6 * time.Hour

// reusableKey is what this process remembers about the node's reusable transport key.
type reusableKey struct {
	candidate hsm.ObjectID // of the key that is being generated or registered; zero = none
	tested    bool         // this process has found out whether the key store can share keys
	obstacle  string       // the result of that test
	checked   bool         // the key store has the registered key, and no obsolete one

	registered      lifecycle.CKAID // the key that registeredSince is about
	registeredSince time.Time       // when this process first saw it

	waitingSince time.Time // for other nodes to generate theirs; zero = it does not wait
	backoff      pause
	dueAt        time.Time // of the next step that no log entry announces; zero = none
}

// reusableIDPrefix starts the ID of every reusable transport key of a node. It lets the node recognize
// its own keys after a crash or a restore has lost their registration.
func reusableIDPrefix(node lifecycle.NodeID) []byte {
	sum := sha256.Sum256([]byte("chancery-transport-key/1" + string(node)))
	return sum[:8]
}

// managesReusableKey reports whether id is that of a reusable transport key of this node, or of a
// removed node whose key store it now has.
func (r *Reconciler) managesReusableKey(view *state.View, id hsm.ObjectID) bool {
	return slices.ContainsFunc(view.Nodes(), func(n *lifecycle.Node) bool {
		ours := n.ID == r.Ledger.NodeID() || n.Status == lifecycle.Removed
		return ours && bytes.HasPrefix(id[:], reusableIDPrefix(n.ID))
	})
}

// reconcileReusableKey keeps a reusable transport key registered, in a cluster that shares keys by
// default. With recheck, it compares the registration with the key store again.
func (r *Reconciler) reconcileReusableKey(ctx context.Context, view *state.View, recheck bool) {
	self, k := view.Node(r.Ledger.NodeID()), &r.reusable
	k.dueAt = time.Time{}
	k.checked = k.checked && !recheck
	if view.Cluster().EscrowKey() == nil || !self.Signer || !self.Trusted() {
		return
	}
	hasEnvelope := func(t *lifecycle.Transfer) bool { return t.Node == self.ID && t.Envelope != nil }
	if slices.ContainsFunc(view.Transfers(), hasEnvelope) {
		return // a slow RSA generation must not delay the key; receiving it causes another pass
	}
	if !r.Clock().Before(k.backoff.until) {
		err := r.advanceReusableKey(ctx, view, self)
		if err == nil {
			k.backoff = pause{}
			return
		}
		k.backoff = k.backoff.longer(r.Clock())
		r.Log.Warn("cannot prepare a transport key", "err", err, "retry_in", k.backoff.delay.String())
	}
	k.dueAt = k.backoff.until
}

func (r *Reconciler) advanceReusableKey(ctx context.Context, view *state.View, self *lifecycle.Node) error {
	k, row := &r.reusable, view.TransportKey(self.ID)
	usable := view.UsableTransportKey(self.ID)
	if usable != nil {
		k.dueAt = k.expiry(usable, r.Clock())
	}
	expired := !k.dueAt.IsZero() && !r.Clock().Before(k.dueAt)
	current := row != nil && row.Epoch == view.Cluster().Epoch && !expired
	if current && k.tested && k.checked {
		return nil
	}
	if !current && r.waitsToGenerate(view, self) {
		k.dueAt = r.Clock().Add(turnEvery)
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, 2*generateTimeout) // a driver's first deal also generates a test key
	defer cancel()
	fresh, err := r.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	caughtUp := err == nil && fresh.TransportKey(self.ID) == row
	if !caughtUp { // as after every start
		k.dueAt = r.Clock().Add(turnEvery)
		return nil
	}
	stored, err := r.pruneReusableKeys(ctx, fresh.View)
	if err != nil {
		return err
	}

	if current && k.tested && usable == nil { // the key store cannot have one
		return nil
	}
	next := &command.RegisterTransportKey{Node: self.ID}
	if current && usable != nil && slices.Contains(stored, hsm.ObjectID(usable.ID)) {
		next.ID, next.SPKI = usable.ID, usable.SPKI
	}
	if err := r.completeRegistration(ctx, next); err != nil {
		return err
	}
	if current && next.ID == row.ID && next.Obstacle == row.Obstacle {
		return nil
	}
	if _, err := r.Reporter.Propose(ctx, next); err != nil {
		return fmt.Errorf("register the transport key: %w", err)
	}
	// Another pass destroys the previous key.
	k.candidate, k.checked, k.dueAt = hsm.ObjectID{}, false, r.Clock()
	return nil
}

// withdrawLostReusableKey clears the node's registration if the key store no longer has that transport
// key. Otherwise, a version that is created before the next key is generated could not reach this node.
func (r *Reconciler) withdrawLostReusableKey(ctx context.Context) error {
	store := r.reusingCustodian()
	view := r.Ledger.View()
	if store == nil || view.Cluster().EscrowKey() == nil {
		return nil
	}
	if self := view.Node(r.Ledger.NodeID()); self == nil || !self.Trusted() {
		return nil // it may not register, and gets no envelopes
	}
	ctx, cancel := withDeviceTimeout(ctx)
	defer cancel()
	fresh, err := r.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	if err != nil {
		return fmt.Errorf("read the registered transport key: %w", err)
	}
	registered := fresh.UsableTransportKey(r.Ledger.NodeID())
	if registered == nil {
		return nil
	}
	stored, err := store.TransportKeys(ctx)
	if err != nil { // a faulty key store must not hold up the caller's report of a loss
		r.Log.Warn("cannot list transport keys", "err", err)
		return nil
	}
	if slices.Contains(stored, hsm.ObjectID(registered.ID)) {
		return nil
	}
	r.reusable.tested = false // or the empty registration would mean that the key store cannot have such a key
	if _, err := r.Reporter.Propose(ctx, &command.RegisterTransportKey{Node: registered.Node, Obstacle: registered.Obstacle}); err != nil {
		return fmt.Errorf("withdraw the transport key: %w", err)
	}
	return nil
}

// expiry returns when the node replaces its registered key.
func (k *reusableKey) expiry(registered *lifecycle.ReusableTransportKey, now time.Time) time.Time {
	if registered.FirstUsedAt != 0 {
		return time.UnixMilli(int64(registered.FirstUsedAt.Add(reusableKeyLifetime)))
	}
	if k.registered != registered.ID {
		k.registered, k.registeredSince = registered.ID, now
	}
	// The last bytes of the ID are random. They keep nodes that started together from generating together.
	early := time.Duration(binary.BigEndian.Uint16(registered.ID[len(registered.ID)-2:])) * (unusedKeySpread / math.MaxUint16)
	return k.registeredSince.Add(unusedKeyLifetime - early)
}

// waitsToGenerate reports whether a node that joined earlier has to generate its key first. An HSM may be
// unable to sign meanwhile, and all nodes need a new key at the same time.
func (r *Reconciler) waitsToGenerate(view *state.View, self *lifecycle.Node) bool {
	k := &r.reusable
	ahead := 0
	for _, n := range view.Nodes() {
		row := view.TransportKey(n.ID)
		needsKey := row == nil || row.Epoch != view.Cluster().Epoch || row.FirstUsedAt != 0
		if needsKey && n.Signs() && joinedBefore(n, self) && r.Reachable(n.ID) {
			ahead++
		}
	}
	if ahead == 0 || r.Store.Driver() != hsm.DriverPKCS11 {
		k.waitingSince = time.Time{}
		return false
	}
	if k.waitingSince.IsZero() {
		k.waitingSince = r.Clock()
	}
	return r.Clock().Sub(k.waitingSince) < time.Duration(ahead)*turnPatience
}

// reusingCustodian returns the key store if its driver supports reusable transport keys, or else nil.
func (r *Reconciler) reusingCustodian() hsm.Custodian {
	if r.Store.Driver() == hsm.DriverAWSKMS { // it ties each transport key to one key pair
		return nil
	}
	store, _ := r.Store.(hsm.Custodian)
	return store
}

// pruneReusableKeys destroys the reusable transport keys that are neither registered nor needed for a
// transfer, and returns the remaining ones. view must not be stale.
func (r *Reconciler) pruneReusableKeys(ctx context.Context, view *state.View) (remaining []hsm.ObjectID, err error) {
	store, k := r.reusingCustodian(), &r.reusable
	if store == nil {
		k.checked = true
		return nil, nil
	}
	ids, err := store.TransportKeys(ctx)
	if err != nil {
		return nil, fmt.Errorf("list transport keys: %w", err)
	}
	registered, complete := view.UsableTransportKey(r.Ledger.NodeID()), true
	for _, id := range ids {
		needs := func(t *lifecycle.Transfer) bool {
			return t.Open() && t.TransportKeyID != nil && hsm.ObjectID(*t.TransportKeyID) == id
		}
		switch {
		case !r.managesReusableKey(view, id):
		case registered != nil && hsm.ObjectID(registered.ID) == id:
			remaining = append(remaining, id)
			if k.candidate == id { // its registration has succeeded despite an error
				k.candidate = hsm.ObjectID{}
			}
		case id == k.candidate, slices.ContainsFunc(view.Transfers(), needs):
			remaining = append(remaining, id)
			complete = false
		default:
			if err := store.DestroyTransportKey(ctx, id); err != nil {
				return nil, fmt.Errorf("destroy transport key: %w", err)
			}
		}
	}
	k.checked = complete && (registered == nil || slices.Contains(remaining, hsm.ObjectID(registered.ID)))
	return remaining, nil
}

// completeRegistration generates a transport key unless c has one, and adds why the key store cannot
// share keys, if it cannot.
func (r *Reconciler) completeRegistration(ctx context.Context, c *command.RegisterTransportKey) (err error) {
	store, k := r.reusingCustodian(), &r.reusable
	if store != nil && c.SPKI == nil {
		if k.candidate == (hsm.ObjectID{}) {
			rand.Read(k.candidate[:]) // never fails
			copy(k.candidate[:], reusableIDPrefix(c.Node))
		}
		r.generations.begin()
		c.SPKI, err = store.TransportKey(ctx, k.candidate)
		r.generations.end()
		if isDeviceLimit(err) {
			k.tested, c.Obstacle = true, printable(err.Error())
			return nil
		} else if err != nil {
			return fmt.Errorf("generate transport key: %w", err)
		}
		c.ID = lifecycle.CKAID(k.candidate)
	}
	if !k.tested || store == nil {
		if k.obstacle, err = r.dealingObstacle(ctx, c.SPKI); err != nil {
			return err
		}
		k.tested = true
	}
	c.Obstacle = k.obstacle
	return nil
}

// dealingObstacle returns why this node cannot generate a shared key, or "". It deals a throwaway key to
// transportKey, which is nil if the driver has no reusable ones.
func (r *Reconciler) dealingObstacle(ctx context.Context, transportKey []byte) (string, error) {
	const remedy = "set keystore.generate_in_memory"
	store, err := r.custodian()
	switch {
	case err != nil:
		return printable(err.Error()), nil
	case r.DealInMemory:
		return "", nil
	case transportKey == nil:
		return "it does not export keys; " + remedy, nil
	}
	_, err = store.Deal(ctx, hsm.Spec{Alg: lifecycle.ES256}, [][]byte{transportKey})
	if isDeviceLimit(err) {
		return "it cannot wrap a new key; " + remedy, nil
	} else if err != nil {
		return "", fmt.Errorf("deal a test key: %w", err)
	}
	return "", nil
}

// isDeviceLimit reports whether err means that a working key store lacks a feature.
func isDeviceLimit(err error) bool {
	lacksFeature := errors.Is(err, hsm.ErrCannotWrap) || errors.Is(err, hsm.ErrUnsupported)
	return lacksFeature && !errors.Is(err, hsm.ErrUnavailable)
}
