package provision

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// dealerDelay is how long each holder leaves the deal to the one before it.
const dealerDelay = 5 * time.Second

// transferAttempt is what this process remembers about a transfer between passes.
type transferAttempt struct {
	backoff  pause
	dealable time.Time // since when the key could be dealt; zero = not yet
	started  bool      // this process has begun to generate the transport key

	ahead      int       // the last result of transportKeysAhead
	progressAt time.Time // when it changed

	throttled bool                                // the key store has been too busy for a step
	awaited   map[lifecycle.NodeID]holderProgress // the holders that an emergency replacement waits for
}

// transferStep is one step of a transfer. Each is safe to repeat after a crash.
type transferStep func(context.Context, *state.View, *lifecycle.Transfer) error

// reconcileTransfers takes the next step of each transfer to this node. A step can take minutes, so
// emergency replacements get one before each of the others.
func (r *Reconciler) reconcileTransfers(ctx context.Context, view *state.View) {
	var emergencies, routine []*lifecycle.Transfer
	for _, t := range view.Transfers() {
		switch v := view.Version(t.Key, t.Version); {
		case t.Open() && r.urgent.started[t.CKAID]: // it has had its step
		case v != nil && v.Emergency:
			emergencies = append(emergencies, t)
		default:
			routine = append(routine, t)
		}
	}
	for _, t := range slices.Concat(emergencies, routine) {
		if r.stepTransfer(ctx, view, t) {
			r.provisionUrgent(ctx, r.Ledger.View())
		}
	}
	current := map[lifecycle.CKAID]bool{}
	for _, t := range r.Ledger.View().Transfers() {
		current[t.ID] = true
	}
	maps.DeleteFunc(r.transfers, func(id lifecycle.CKAID, _ *transferAttempt) bool { return !current[id] })
}

// stepTransfer reports whether a step of t was due.
func (r *Reconciler) stepTransfer(ctx context.Context, view *state.View, t *lifecycle.Transfer) bool {
	a := cmp.Or(r.transfers[t.ID], new(transferAttempt))
	r.transfers[t.ID] = a
	if ctx.Err() != nil || r.nextStep(view, t, a) == nil {
		return false
	}
	if r.Clock().Before(a.backoff.until) {
		r.queued = true
		return false
	}
	err := r.advance(ctx, command.RefOf(t), a)
	if errors.Is(err, hsm.ErrBusy) && t.Open() && t.TransportKey == nil {
		// The nodes may share a quota. With a growing backoff, this one would lose its share, and the
		// other holders would stop waiting for it.
		if now := r.Clock(); !now.Before(r.throttledUntil) { // adoptions would otherwise extend the pause in turns
			r.throttledUntil = now.Add(firstDelay)
		}
		a.backoff.until = r.throttledUntil // an adoption does not wait in mayAnnounce
		r.queued = true
		if !a.throttled {
			r.Log.Warn("key transfer is throttled; retrying every second", "key", t.Key, "version", t.Version, "err", err)
		}
		a.throttled = true
	} else if err != nil {
		a.backoff, r.queued = a.backoff.longer(r.Clock()), true
		r.Log.Warn("key transfer step failed", "key", t.Key, "version", t.Version, "err", err, "retry_in", a.backoff.delay.String())
	}
	return true
}

// advance takes one step, and closes the transfer if a retry cannot help. It reads the state
// from the leader first: a stale one could recreate a transport key, or destroy a newer one.
func (r *Reconciler) advance(ctx context.Context, ref command.TransferRef, a *transferAttempt) error {
	ctx, cancel := context.WithTimeout(ctx, 2*generateTimeout) // a driver's first deal also generates a test key
	defer cancel()
	fresh, err := r.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	if err != nil {
		return fmt.Errorf("read the transfer: %w", err)
	}
	t := fresh.Transfer(ref)
	if t == nil {
		return nil
	}
	step := r.nextStep(fresh.View, t, a)
	if step == nil {
		return nil
	}
	if err = step(ctx, fresh.View, t); t.Open() && isPermanent(err) {
		r.Log.Warn("key transfer closed", "key", t.Key, "version", t.Version, "err", err)
		_, err = r.Reporter.Propose(ctx, &command.CloseTransfer{TransferRef: ref, Reason: printable(err.Error())})
	}
	return err
}

func isPermanent(err error) bool {
	permanent := []error{hsm.ErrCannotWrap, hsm.ErrEnvelope, hsm.ErrNotAdoptable, hsm.ErrNotFound}
	return slices.ContainsFunc(permanent, func(e error) bool { return errors.Is(err, e) }) || needsOperator(err) && !errors.Is(err, hsm.ErrLocked) && !errors.Is(err, hsm.ErrDenied)
}

// nextStep returns what this node has to do for a transfer now, or nil.
func (r *Reconciler) nextStep(view *state.View, t *lifecycle.Transfer, a *transferAttempt) transferStep {
	self := view.Node(r.Ledger.NodeID())
	if !t.Open() {
		if !t.Cleaned && (t.Node == self.ID || t.Node == self.Predecessor && r.inheritanceKnown && !r.foreignStore) {
			return r.cleanUp
		}
		return nil
	}
	if t.Node != self.ID || view.TransferObstacle(t) != "" {
		return nil
	}
	switch v := view.Version(t.Key, t.Version); {
	case v.Provenance() == lifecycle.Adopted:
		return r.adopt
	case t.Envelope != nil:
		return r.receive
	case t.TransportKey == nil && r.mayAnnounce(view, t, v, a):
		return func(ctx context.Context, view *state.View, t *lifecycle.Transfer) error {
			return r.announce(ctx, view, t, a)
		}
	case t.TransportKey == nil:
		r.queued = true
	case v.Shared.SPKI == nil && r.mayDeal(view, v, a):
		return r.deal
	}
	return nil
}

// mayAnnounce reports whether the node should generate its transport key now.
func (r *Reconciler) mayAnnounce(view *state.View, t *lifecycle.Transfer, v *lifecycle.Version, a *transferAttempt) bool {
	if r.Clock().Before(r.throttledUntil) {
		return false // later transfers must not use the quota that an earlier one waits for
	}
	for _, old := range view.TransfersOf(t.Key) {
		if old.CKAID == t.CKAID && !old.Open() && !old.Cleaned {
			return false // its cleanup would destroy the new transport key
		}
	}
	if r.Store.Driver() == hsm.DriverSoft || v.Emergency {
		return true
	}
	ahead := r.transportKeysAhead(view, t)
	if ahead != a.ahead {
		a.ahead, a.progressAt = ahead, r.Clock()
	}
	return ahead == 0 || r.Clock().Sub(a.progressAt) >= turnPatience
}

// mayDeal reports whether the holders are ready and it is this node's turn to generate the key.
// Apply accepts only one deal, but an HSM may be unable to sign while it generates a slow key.
func (r *Reconciler) mayDeal(view *state.View, v *lifecycle.Version, a *transferAttempt) bool {
	var delay time.Duration
	var waiting bool
	turn := dealerDelay
	if !v.Emergency && r.isSlow(view.Key(v.Key).ForVersion(v.Number)) {
		turn = turnPatience
	}
	for _, t := range view.OpenTransfers(v.Key, v.Number) {
		switch {
		case view.TransferObstacle(t) != "":
			return false // the leader is about to close it
		case t.TransportKey != nil:
			if t.Node < r.Ledger.NodeID() && r.Reachable(t.Node) {
				delay += turn
			}
		case !v.Emergency:
			return false
		case r.awaitsHolder(view, t.Node, a):
			waiting = true // continue, so that the timeouts of all holders run at the same time
		}
	}
	if waiting {
		r.queued = true
		a.dealable = time.Time{}
		return false
	}
	if a.dealable.IsZero() {
		a.dealable = r.Clock()
	}
	r.queued = true
	return r.Clock().Sub(a.dealable) >= delay
}

func (r *Reconciler) custodian() (hsm.Custodian, error) {
	c, ok := r.Store.(hsm.Custodian)
	if !ok {
		return nil, fmt.Errorf("the %s driver does not support shared keys: %w", r.Store.Driver(), hsm.ErrCannotWrap)
	}
	return c, nil
}

func specOf(view *state.View, t *lifecycle.Transfer) hsm.Spec {
	k := view.Key(t.Key).ForVersion(t.Version)
	return hsm.Spec{ID: hsm.ObjectID(t.CKAID), Alg: k.Alg, Bits: k.Bits, Label: labelOf(t.Key, t.Version)}
}

func (r *Reconciler) announce(ctx context.Context, view *state.View, t *lifecycle.Transfer, a *transferAttempt) error {
	store, err := r.custodian()
	if err != nil {
		return err
	}
	spec := specOf(view, t)
	if err := r.Store.Check(spec.Alg, spec.Bits); err != nil {
		return err
	}
	if err := checkTransferID(view, t); err != nil {
		return err
	}
	// A transport key that a restore has orphaned would open the envelope of another key.
	if distrustsLeader(view) && !a.started {
		if err := store.DestroyTransportKey(ctx, spec.ID); err != nil {
			return fmt.Errorf("destroy stale transport key: %w", err)
		}
	}
	a.started = true
	r.generations.begin()
	spki, err := hsm.TransportKeyFor(ctx, store, spec)
	r.generations.end()
	if errors.Is(err, hsm.ErrExists) { // a former holder still has its copy
		o, err := r.find(ctx, t.CKAID)
		if err != nil {
			return err
		}
		return r.bindCopy(ctx, view, view.Version(t.Key, t.Version), t.CKAID, o)
	}
	if err != nil {
		return fmt.Errorf("generate transport key: %w", err)
	}
	_, err = r.Reporter.Propose(ctx, &command.AnnounceTransportKey{TransferRef: command.RefOf(t), SPKI: spki})
	return err
}

func (r *Reconciler) deal(ctx context.Context, view *state.View, t *lifecycle.Transfer) error {
	store, err := r.custodian()
	if err != nil {
		return err
	}
	c := &command.DealKey{Key: t.Key, Version: t.Version, Dealer: t.Node}
	var recipients [][]byte
	for _, holder := range view.OpenTransfers(t.Key, t.Version) {
		if holder.TransportKey != nil {
			recipients = append(recipients, holder.TransportKey)
			c.Envelopes = append(c.Envelopes, command.KeyEnvelope{Node: holder.Node, Transfer: holder.ID})
		}
	}
	if escrow := view.Version(t.Key, t.Version).Shared.EscrowKey; escrow != nil {
		recipients = append(recipients, escrow)
	}
	r.generations.begin()
	dealt, err := store.Deal(ctx, specOf(view, t), recipients)
	r.generations.end()
	if errors.Is(err, hsm.ErrCannotWrap) {
		if !r.DealInMemory {
			return fmt.Errorf("%w (see keystore.generate_in_memory)", err)
		}
		dealt, err = hsm.DealInMemory(specOf(view, t), recipients)
	}
	if err != nil {
		return err
	}
	for i, envelope := range dealt.Envelopes {
		if i < len(c.Envelopes) {
			c.Envelopes[i].Data = envelope
		} else {
			c.Escrow = envelope
		}
	}
	c.SPKI = dealt.SPKI
	if c.KID, err = publish.Thumbprint(c.SPKI); err != nil {
		return err
	}
	_, err = r.Reporter.Propose(ctx, c)
	return err
}

func (r *Reconciler) receive(ctx context.Context, view *state.View, t *lifecycle.Transfer) error {
	store, err := r.custodian()
	if err != nil {
		return err
	}
	delivery := hsm.Delivery{Spec: specOf(view, t), SPKI: t.SPKI, Envelope: t.Envelope, ThroughHost: t.ThroughHost}
	if t.TransportKeyID != nil { // the transfer has skipped announce, which makes this check
		if err := checkTransferID(view, t); err != nil {
			return err
		}
		delivery.Reusable = hsm.ObjectID(*t.TransportKeyID)
	}
	o, err := store.Receive(ctx, delivery)
	switch {
	case errors.Is(err, hsm.ErrMismatch):
		return unacceptable{errors.New("the envelope contains another key")}
	case errors.Is(err, hsm.ErrNotFound):
		return unacceptable{errors.New("the key store has lost the transport key")}
	case err != nil:
		return err
	}
	return r.bindCopy(ctx, view, view.Version(t.Key, t.Version), t.CKAID, o)
}

// bindCopy proves possession of a shared key and makes this node a holder.
func (r *Reconciler) bindCopy(ctx context.Context, view *state.View, v *lifecycle.Version, id lifecycle.CKAID, o hsm.Object) error {
	h, self := holding{v: v, k: view.Key(v.Key).ForVersion(v.Number)}, view.Node(r.Ledger.NodeID())
	if !h.adopted() {
		if err := checkOwner(view, o, v.Key, v.Number); err != nil {
			return err
		}
	}
	said, err := h.checkObject(r.Store.Driver(), self.Name, o)
	if err != nil {
		return err
	}
	bind := command.BindInstance{Key: v.Key, Version: v.Number, Node: self.ID, CKAID: id, SPKI: v.Shared.SPKI, KID: v.Shared.KID, Driver: r.Store.Driver(), Attributes: said}
	// The leader's error does not say whether a retry can help, so find that out first.
	if o, _ := state.Preview(view, &command.Command{Header: command.Header{At: view.Clock(), Actor: "node:" + self.Name}, Body: &bind}); o.Code == state.Conflict {
		return o.Err()
	} else if !o.OK() {
		return unacceptable{o.Err()}
	}
	proof, err := r.prove(ctx, view, h, &bind)
	if err != nil {
		return err
	}
	r.setQuarantine(&lifecycle.Instance{Key: v.Key, Version: v.Number, CKAID: id}, "")
	if err := r.Reporter.Bind(ctx, []Binding{{Bind: bind, Proof: proof}})[0]; err != nil {
		return fmt.Errorf("bind the shared key: %w", err)
	}
	if s := r.State(); s.Missing+s.Orphans > 0 {
		r.inventoryAt = r.Clock() // this key may be one of them
	}
	r.Log.Info("shared key received", "key", v.Key, "version", v.Number, "kid", bind.KID, "provenance", v.Provenance())
	return nil
}

// checkObject is checkPair for any version. A shared key was not generated in the token, so only
// its present protection counts.
func (h holding) checkObject(driver, node string, o hsm.Object) ([]string, error) {
	if h.v.Shared == nil {
		return checkPair(driver, h.k, node, o)
	}
	if err := o.Attributes.Exposed(); err != nil && driver != hsm.DriverSoft {
		return nil, unacceptable{fmt.Errorf("the token does not protect the private key: %w", err)}
	}
	return attributes(driver, o.Attributes), nil
}

// cleanUp destroys what a closed transfer has left in the key store.
func (r *Reconciler) cleanUp(ctx context.Context, view *state.View, t *lifecycle.Transfer) error {
	if store, ok := r.Store.(hsm.Custodian); ok {
		if err := store.DestroyTransportKey(ctx, hsm.ObjectID(t.CKAID)); err != nil {
			return fmt.Errorf("destroy transport key: %w", err)
		}
	}
	// After a recovery, lost entries may have bound the copy. It then stays as an orphan.
	bound := slices.ContainsFunc(view.Instances(t.Key, t.Version), func(i *lifecycle.Instance) bool { return i.CKAID == t.CKAID && i.KID != "" })
	if t.SPKI != nil && !bound && t.Epoch == view.Cluster().Epoch {
		o, err := r.find(ctx, t.CKAID)
		// A crash in Receive can leave only the public object, which Find does not report.
		if errors.Is(err, hsm.ErrNotFound) || err == nil && bytes.Equal(o.SPKI, t.SPKI) && checkOwner(view, o, t.Key, t.Version) == nil {
			err = r.destroyObject(ctx, t.CKAID, t.SPKI)
		}
		// A copy that becomes visible later is reported as an orphan.
		if err != nil && !errors.Is(err, hsm.ErrNotFound) && !errors.Is(err, hsm.ErrNotVisible) {
			return err
		}
	}
	_, err := r.Reporter.Propose(ctx, &command.ConfirmCleanup{TransferRef: command.RefOf(t)})
	return err
}

// inTransfer reports whether a transfer still needs, or will remove, the objects with this ID.
func inTransfer(view *state.View, id lifecycle.CKAID) bool {
	return slices.ContainsFunc(view.Transfers(), func(t *lifecycle.Transfer) bool { return t.CKAID == id && !t.Cleaned })
}

// strayTransportKeys returns the transport keys that no transfer refers to. They remain when a
// restore loses the transfer, and are reported as orphans.
func (r *Reconciler) strayTransportKeys(ctx context.Context, view *state.View) (stray []hsm.Object) {
	store, ok := r.Store.(hsm.Custodian)
	if !ok {
		return nil
	}
	ctx, cancel := withDeviceTimeout(ctx)
	defer cancel()
	ids, err := store.TransportKeys(ctx)
	if err != nil {
		r.Log.Warn("cannot list transport keys", "err", err)
	}
	for _, id := range ids {
		if !inTransfer(view, lifecycle.CKAID(id)) && !r.managesReusableKey(view, id) {
			stray = append(stray, hsm.Object{ID: id, Label: hsm.TransportLabel})
		}
	}
	return stray
}

// removeTransportKey destroys a stray transport key on an admin's request.
func (r *Reconciler) removeTransportKey(ctx context.Context, id lifecycle.CKAID) error {
	fresh, err := r.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	if err != nil {
		return fmt.Errorf("read the transfers: %w", err)
	}
	store, ok := r.Store.(hsm.Custodian)
	if !ok || !slices.ContainsFunc(r.strayTransportKeys(ctx, fresh.View), func(o hsm.Object) bool { return o.ID == hsm.ObjectID(id) }) {
		return fmt.Errorf("remove %s: %w", id, hsm.ErrNotFound)
	}
	return store.DestroyTransportKey(ctx, hsm.ObjectID(id))
}
