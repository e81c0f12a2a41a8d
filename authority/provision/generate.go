package provision

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// unacceptable is returned for a working key pair that must not be bound.
type unacceptable struct{ error }

// softAtOnce is how many key pairs a software key store makes at the same time. Nearly all of the
// time is spent on syncs, which the disk carries out together. A device makes one after another.
const softAtOnce = 16

// generate makes the key pair of a pending instance. A software key store makes softAtOnce of
// them together, and finishRegistration has those made that are left.
func (r *Reconciler) generate(ctx context.Context, h holding) {
	r.sent[h.i.CKAID] = h.i.Condition // so that this pass does not begin it again
	r.collected = append(r.collected, h)
	if r.Store.Driver() != hsm.DriverSoft || len(r.collected) == softAtOnce {
		r.makePairs(ctx)
	}
}

// makePairsDuring runs a slow call to the key store on another goroutine, and waits for it. Meanwhile it
// generates the key pairs that are quick to make. A new version waits only briefly for this node, which
// could otherwise not sign with it before the key's pre-publication period has passed.
// Of the fields that the goroutine of Run owns, slowCall may use only r.reusable.
func (r *Reconciler) makePairsDuring(ctx context.Context, slowCall func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		slowCall()
	}()
	took := maps.Clone(r.took)
	defer func() { r.took = took }() // a device may queue the key pairs behind slowCall, which does not make them slow
	for {
		select {
		case <-done:
			return
		case <-time.After(turnEvery):
		}
		view := r.Ledger.View()
		r.outdated = false
		for _, h := range r.holdings.update(view, r.Ledger.NodeID()) {
			if ctx.Err() == nil && h.toMake() && !r.isSlow(h.k) {
				r.reconcileInstance(ctx, view, h)
			}
		}
		r.finishRegistration(ctx)
	}
}

// makePairs makes the key pairs that generate has collected.
func (r *Reconciler) makePairs(ctx context.Context) {
	list, view := r.collected, r.Ledger.View()
	r.collected = nil
	pairs, errs := make([]made, len(list)), make([]error, len(list))
	var all sync.WaitGroup
	for i, h := range list {
		all.Go(func() { pairs[i], errs[i] = r.makePair(ctx, view, h) })
	}
	all.Wait()
	for i, h := range list {
		switch err := errs[i]; {
		case err == nil:
			r.registration.waiting = append(r.registration.waiting, pairs[i])
			continue
		case errors.Is(err, ledger.ErrStale):
			r.outdated, r.queued = true, true
		default:
			r.notePause(h, r.concluded(ctx, h, err))
		}
		delete(r.sent, h.i.CKAID)
	}
	r.register(ctx)
}

// concluded notes how the work for a pending instance ended. It has handled the error that it
// returns.
func (r *Reconciler) concluded(ctx context.Context, h holding, err error) error {
	if err == nil || ctx.Err() != nil {
		r.setProblem(&r.waiting, "", h.i, "")
		if err == nil && r.State().Wiped {
			r.inventoryAt = r.Clock() // the partition is no longer empty
		}
		return err
	}
	r.setProblem(&r.waiting, "key pair not made yet", h.i, err.Error())
	if needsOperator(err) {
		r.reportReason(ctx, h, err)
	}
	return err
}

// needsOperator reports whether a failure needs an operator and should be in the log. A
// device that does not answer for a while does not.
func needsOperator(err error) bool {
	for _, e := range []error{hsm.ErrUnsupported, hsm.ErrExists, hsm.ErrAmbiguous, hsm.ErrMismatch, hsm.ErrCorrupt, hsm.ErrLocked, hsm.ErrSignature, hsm.ErrDenied} {
		if errors.Is(err, e) {
			return true
		}
	}
	return errors.As(err, new(unacceptable))
}

// reportReason reports why an instance is pending, once for each reason.
func (r *Reconciler) reportReason(ctx context.Context, h holding, err error) {
	detail := printable(err.Error())
	if detail == h.i.Detail || detail == r.details[h.i.CKAID] {
		return
	}
	c := command.ReportCondition{Key: h.i.Key, Version: h.i.Version, Node: h.i.Node, Condition: lifecycle.Lost, Detail: detail}
	if _, err := r.Reporter.Propose(ctx, &c); err != nil {
		r.Log.Warn("reason not reported", "key", h.i.Key, "version", h.i.Version, "err", err)
		return
	}
	r.details[h.i.CKAID] = detail
}

// makePair finds or makes the key pair, and proves possession.
func (r *Reconciler) makePair(ctx context.Context, view *state.View, h holding) (m made, err error) {
	node := view.Node(h.i.Node).Name
	if r.Store.Driver() == hsm.DriverSoft { // no key pair from it can satisfy such a policy
		if err := h.k.CheckPair(node, hsm.DriverSoft, nil); err != nil {
			return m, unacceptable{err}
		}
	}
	o, err := r.findOrGenerate(ctx, view, h)
	if err != nil {
		return m, err
	}
	// If the process stops here, the key pair exists and the log does not have its public
	// key. The next run finds it by its CKA_ID and continues below.
	if err := checkPublicKey(h.k, o.SPKI); err != nil {
		r.noteUnused(o)
		return m, fmt.Errorf("the key pair found under the intent's CKA_ID is not what the key asks for: %w", err)
	}
	said, err := checkPair(r.Store.Driver(), h.k, node, o)
	if err != nil {
		r.noteUnused(o)
		return m, fmt.Errorf("%w. The pair stays there, unused, until it is removed: chancery node orphans %s", err, node)
	}
	kid, err := publish.Thumbprint(o.SPKI)
	if err != nil {
		return m, err
	}
	bind := command.BindInstance{Key: h.i.Key, Version: h.i.Version, Node: h.i.Node, CKAID: h.i.CKAID, SPKI: o.SPKI, KID: kid,
		Driver: r.Store.Driver(), Attributes: said}
	proof, err := r.prove(ctx, view, h, &bind)
	if err != nil {
		return m, err
	}
	fault.Reached(fault.PairMade)
	return made{h, Binding{Bind: bind, Proof: proof}}, nil
}

// checkPair checks a key pair before it is bound: its token must protect it, and the key's
// policy must accept it. It returns the attributes that the key store reports.
func checkPair(driver string, k *lifecycle.Key, node string, o hsm.Object) (said []string, err error) {
	said = attributes(driver, o.Attributes)
	if driver != hsm.DriverSoft {
		if err := o.Attributes.CheckGenerated(); err != nil {
			return nil, unacceptable{fmt.Errorf("its token does not protect the private key: %s", strings.ReplaceAll(err.Error(), "\n", "; "))}
		}
	}
	if o.Attributes.Wrappable && slices.Contains(k.Policy.Require, lifecycle.NonExtractable) {
		return nil, unacceptable{fmt.Errorf("the policy of %s requires non-extractable key pairs, but the token of %s wraps them on request. "+
			"Use another token, or change the policy: chancery key policy set %[1]s --policy FILE", k.ID, node)}
	}
	if err := k.CheckPair(node, driver, said); err != nil {
		return nil, unacceptable{err}
	}
	return said, nil
}

func (r *Reconciler) prove(ctx context.Context, view *state.View, h holding, bind *command.BindInstance) (Proof, error) {
	ctx, cancel := withDeviceTimeout(ctx)
	defer cancel()
	return prove(ctx, r.Store, h.k, hsm.Locator(h.v.Object()), view.Cluster().ID, bind)
}

// findOrGenerate returns the key pair with the intent's CKA_ID. It makes one if the key
// store says that there is none.
func (r *Reconciler) findOrGenerate(ctx context.Context, view *state.View, h holding) (hsm.Object, error) {
	o, err := r.find(ctx, h.i.CKAID)
	if err == nil && o.Disabled != "" {
		return o, unacceptable{errors.New(o.Disabled)}
	}
	if err == nil {
		return o, r.checkGeneratedFor(view, o, h.i)
	}
	if !errors.Is(err, hsm.ErrNotFound) && !errors.Is(err, hsm.ErrNotVisible) {
		return o, err
	}
	if err := r.stillPending(ctx, h); err != nil {
		return hsm.Object{}, err
	}
	if err := r.noteGeneration(view, h.i); err != nil {
		return hsm.Object{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, generateTimeout)
	defer cancel()
	began := time.Now()
	if r.Store.Driver() != hsm.DriverSoft {
		defer func() { r.noteDuration(h.k, time.Since(began)) }()
	}
	r.generations.begin()
	o, err = r.Store.Generate(ctx, hsm.Spec{ID: hsm.ObjectID(h.i.CKAID), Alg: h.k.Alg, Bits: h.k.Bits, Label: labelOf(h.i.Key, h.i.Version)})
	r.generations.end()
	if err != nil {
		return o, fmt.Errorf("generate key pair: %w", err)
	}
	return o, nil
}

func (r *Reconciler) find(ctx context.Context, id lifecycle.CKAID) (hsm.Object, error) {
	ctx, cancel := withDeviceTimeout(ctx)
	defer cancel()
	o, err := r.Store.Find(ctx, hsm.ObjectID(id))
	if err != nil {
		return o, fmt.Errorf("look up key pair: %w", err)
	}
	return o, nil
}

// stillPending checks a fresh View before a key pair is made. This node's state may be old,
// and the instance may have had a key pair and lost it. A second one with the same CKA_ID
// would hide that.
func (r *Reconciler) stillPending(ctx context.Context, h holding) error {
	fresh, err := r.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Bounded})
	if err != nil {
		return fmt.Errorf("make sure that the key pair is still wanted: %w", err)
	}
	i, v := fresh.Instance(h.i.Key, h.i.Version, h.i.Node), fresh.Version(h.i.Key, h.i.Version)
	if i == nil || v == nil || i.CKAID != h.i.CKAID || !(holding{i, v, h.k}).toMake() {
		return errors.New("the key pair is not wanted any more")
	}
	return nil
}

// attributes returns the key store's attributes as the log has them. A software key store
// can report only three of them.
func attributes(driver string, a hsm.Attributes) []string {
	values := map[string]bool{"CKA_SENSITIVE": a.Sensitive, "CKA_EXTRACTABLE": a.Extractable, "CKA_SIGN": a.Sign}
	if driver != hsm.DriverSoft {
		maps.Copy(values, map[string]bool{"CKA_DECRYPT": a.Decrypt, "CKA_UNWRAP": a.Unwrap, "CKA_DERIVE": a.Derive,
			"CKA_MODIFIABLE": a.Modifiable, "CKA_COPYABLE": a.Copyable})
		if !a.HistoryUnknown {
			values["CKA_ALWAYS_SENSITIVE"], values["CKA_NEVER_EXTRACTABLE"] = a.AlwaysSensitive, a.NeverExtractable
		}
		if !a.LocalUnknown {
			values["CKA_LOCAL"] = a.Local
		}
	}
	out := make([]string, 0, len(values))
	if a.Wrappable {
		// The token's claim is disproved. Without it, no release accepts the key pair as evidence
		// of lifecycle.NonExtractable.
		delete(values, "CKA_NEVER_EXTRACTABLE")
		out = append(out, hsm.WrappableAttribute)
	}
	for name, v := range values {
		out = append(out, name+"="+strconv.FormatBool(v))
	}
	slices.Sort(out)
	return out
}

// printable changes a text so that the log accepts it.
func printable(s string) string { return background.Line(s, command.MaxTextBytes) }
