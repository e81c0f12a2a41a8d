package provision

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Reporter sends a node's findings to the leader. Calls are idempotent and may be repeated
// after an error, because the finding may or may not have arrived.
type Reporter interface {
	// Bind returns an error, or nil, for each binding.
	Bind(ctx context.Context, list []Binding) []error
	// Propose has the leader propose a command about this node.
	Propose(ctx context.Context, c command.Body) (state.Outcome, error)
}

// Timing.
const (
	DefaultInterval = 10 * time.Minute       // between full inventories
	minGap          = 100 * time.Millisecond // between two passes
	maxGap          = time.Second
	gapPerPass      = 2           // the pause is at least twice as long as the pass
	maxSleep        = time.Minute // longest sleep, because the wall clock may be changed
	firstDelay      = time.Second // after the first failure; each further one doubles it
	longestDelay    = time.Minute
	deviceTimeout   = 2 * time.Minute  // for a call to the key store
	generateTimeout = 5 * time.Minute  // for one key pair: RSA-4096 can take a YubiHSM 2 four minutes
	listTimeout     = 30 * time.Minute // for a listing: some 30,000 key pairs on a network HSM
)

// Config of a Reconciler. Log has a default.
type Config struct {
	Ledger    ledger.Ledger
	Store     hsm.KeyStore
	Reporter  Reporter
	NotesDir  string                            // for notes of started destructions; created if missing
	Save      func(path string, b []byte) error // replaces a file as a whole, and returns when that is durable
	Clock     func() time.Time
	Reachable func(lifecycle.NodeID) bool // whether a node answers and its key store works; nil = all do
	Log       *slog.Logger

	// DealInMemory lets the node generate a shared key itself if Store cannot wrap one.
	DealInMemory bool
}

// Reconciler keeps the key pairs of one partition as the log wants them.
type Reconciler struct {
	Config
	notes    notes
	after    func(time.Duration) <-chan time.Time
	slowPair time.Duration
	done     chan struct{}

	quarantine atomic.Pointer[problems] // replaced, never changed in place
	firstUse   firstUse

	generations generations

	removals chan removal
	unused   sync.Mutex // held by noteUnused

	mu          sync.Mutex // owns the five below
	state       State
	waiting     problems
	unconfirmed problems
	left        []hsm.Object                 // key pairs without a use at the last inventory; replaced, never changed in place
	firstSeen   map[string]lifecycle.Instant // when each of them was first seen, by CKA_ID; likewise

	// Owned by the goroutine of Run.
	pauses           map[lifecycle.CKAID]pause               // after failures
	sent             map[lifecycle.CKAID]lifecycle.Condition // condition before a report that the View does not show yet
	details          map[lifecycle.CKAID]string              // reasons reported for pending instances
	orphans          map[hsm.ObjectID]bool                   // logged already
	unclaimed        map[lifecycle.CKAID][]hsm.Object        // counted as orphans at the last inventory
	missingPairs     map[lifecycle.CKAID]bool                // missing at the last inventory
	inventoryAt      time.Time                               // when the next is due
	inventories      pause                                   // after failed ones
	unreported       bool                                    // a finding of the last inventory did not reach the leader
	foreignStore     bool                                    // it had none of them, and this node has taken over none
	inheritanceKnown bool                                    // an inventory has looked for the key pairs of the node's predecessor
	inherited        map[versionID]bool                      // of these, found and not bound to this node yet
	disabledPairs    map[lifecycle.CKAID]string              // why the key store refuses to use some of these
	took             map[keyKind]time.Duration               // longest time to make a key pair of a kind here
	queued           bool                                    // a key pair waits until other nodes have made theirs, or the state is new
	outdated         bool                                    // the state is too old to make key pairs by it
	collected        []holding                               // by generate, for makePairs
	transfers        map[lifecycle.CKAID]*transferAttempt    // by transfer ID
	throttledUntil   time.Time                               // no transport key is requested before then
	reusable         reusableKey
	registration     registration
	holdings         holdingList
	urgent           urgentWork
	destructions     map[string]destruction // by CKA_ID; replaced, never changed in place
	idle             time.Duration          // in this pass, waiting for the leader
	seen             seen
}

// pause is the time until the next attempt after a failure.
type pause struct {
	until time.Time
	delay time.Duration
}

func (p pause) longer(now time.Time) pause {
	delay := min(max(2*p.delay, firstDelay), longestDelay)
	return pause{now.Add(delay), delay}
}

// seen is the position that the last pass looked at. Every relevant change appends to the
// lifecycle log.
type seen struct {
	valid          bool
	epoch, logSize uint64
}

// Open prepares the directory of notes. It starts nothing and does not use the key store.
func Open(c Config) (*Reconciler, error) {
	n, err := openNotes(c.NotesDir, c.Save)
	if err != nil {
		return nil, err
	}
	r := &Reconciler{
		Config: c, notes: n, after: time.After, slowPair: slowPair, done: make(chan struct{}), removals: make(chan removal),
		waiting: problems{}, unconfirmed: problems{},
		pauses: map[lifecycle.CKAID]pause{}, sent: map[lifecycle.CKAID]lifecycle.Condition{},
		details: map[lifecycle.CKAID]string{}, orphans: map[hsm.ObjectID]bool{}, took: map[keyKind]time.Duration{},
		registration: registration{answers: make(chan answer, maxRequests)},
		transfers:    map[lifecycle.CKAID]*transferAttempt{},
		urgent:       urgentWork{started: map[lifecycle.CKAID]bool{}},
	}
	r.quarantine.Store(&problems{})
	if r.Reachable == nil {
		r.Reachable = func(lifecycle.NodeID) bool { return true }
	}
	r.Log = cmp.Or(r.Log, slog.Default())
	if r.firstSeen, err = n.sightings(); err != nil {
		r.Log.Warn("orphans of the key store count as seen first at this start", "err", err)
	}
	if _, err := n.load(destructionsFile, &r.destructions); err != nil {
		r.destructions = nil
		r.Log.Warn("cannot read when destructions were scheduled; their destroy_wait starts again", "err", err)
	}
	return r, nil
}

// Run does what is due until ctx ends.
func (r *Reconciler) Run(ctx context.Context) {
	defer close(r.done)
	for ctx.Err() == nil {
		moved := r.Ledger.LeadershipChanged() // before the View is read, so that no change is missed
		index, began := r.Ledger.View().Position().Index, r.Clock()
		r.idle = 0
		sleep := r.pass(ctx)
		gap := min(max(minGap, gapPerPass*(r.Clock().Sub(began)-r.idle)), maxGap)
		r.rest(ctx, gap)
		if sleep > gap {
			r.wait(ctx, sleep-gap, moved, r.Ledger.Changed(index))
		}
	}
}

// rest waits between two passes. Meanwhile it makes urgent key pairs.
func (r *Reconciler) rest(ctx context.Context, d time.Duration) {
	for over := r.after(d); ctx.Err() == nil; {
		view := r.Ledger.View()
		r.provisionUrgent(ctx, view)
		select {
		case <-ctx.Done():
		case <-r.Ledger.Changed(view.Position().Index):
		case o := <-r.removals:
			r.remove(o)
		case <-over:
			return
		}
	}
}

func (r *Reconciler) wait(ctx context.Context, d time.Duration, moved, changed <-chan struct{}) {
	select {
	case <-ctx.Done():
	case <-changed:
	case <-moved: // a new leader may accept what failed before
		clear(r.pauses)
		r.seen = seen{}
	case o := <-r.removals:
		r.remove(o)
	case <-r.after(d):
	}
}

// resetPauses ends all pauses and makes an inventory due.
func (r *Reconciler) resetPauses() {
	r.inventoryAt, r.inventories = time.Time{}, pause{}
	clear(r.pauses)
}

// holding is an instance of this node with its version and key.
type holding struct {
	i *lifecycle.Instance
	v *lifecycle.Version
	k *lifecycle.Key
}

// toMake reports whether the key pair has to be made. A version that was revoked before
// gets none, and a shared key arrives through a transfer.
func (h holding) toMake() bool {
	if h.i.Condition != lifecycle.Pending || h.v.ErasesKeys() || h.v.Shared != nil {
		return false
	}
	switch h.v.State {
	case lifecycle.PreActivation, lifecycle.Active, lifecycle.Suspended:
		return true
	}
	return false
}

func (h holding) toErase() bool { return h.v.ErasesKeys() && !h.i.IsErased() }

// pass does what is due and returns the time until the next task.
func (r *Reconciler) pass(ctx context.Context) time.Duration {
	view, now := r.Ledger.View(), r.Clock()
	full := !now.Before(r.inventoryAt) && !now.Before(r.inventories.until)
	p := view.Position()
	if !full && !r.queued && !r.retryDue(now) && r.seen == (seen{true, p.Epoch, p.LogSize}) {
		return r.sleep()
	}
	self := view.Node(r.Ledger.NodeID())
	if view.Cluster() == nil || self == nil || self.Status == lifecycle.Removed {
		return maxSleep // the leader accepts nothing from this node
	}
	r.queued, r.outdated = false, false
	r.urgent = urgentWork{started: map[lifecycle.CKAID]bool{}}
	r.provisionUrgent(ctx, view)
	mine := r.holdings.update(view, self.ID)
	r.observeDestructions(view, mine)
	if full || r.missingGivenUp(mine) || r.orphanClaimed(mine) && !now.Before(r.inventories.until) {
		clear(r.sent) // report again what may have been lost
		r.checkStore(ctx, view, mine)
		r.inventory(ctx, view, mine)
	}
	r.pruneProblems(mine)
	r.makePairsDuring(ctx, func() { r.reconcileReusableKey(ctx, view, full) })
	r.reconcileTransfers(ctx, r.Ledger.View())
	for _, h := range mine {
		if ctx.Err() != nil {
			return 0
		}
		if r.reconcileInstance(ctx, view, h) {
			r.provisionUrgent(ctx, r.Ledger.View()) // urgent key pairs do not wait for the rest of a slow pass
		}
	}
	r.finishRegistration(ctx)
	r.seen = seen{true, p.Epoch, p.LogSize}
	return r.sleep()
}

// missingGivenUp reports whether a missing key pair is no longer needed. Then the findings
// of the last inventory are outdated.
func (r *Reconciler) missingGivenUp(mine []holding) bool {
	return slices.ContainsFunc(mine, func(h holding) bool { return r.missingPairs[h.i.CKAID] && !h.wanted() })
}

// orphanClaimed reports whether the last inventory counted a key pair as an orphan only because
// this node's state was behind, as after a disk rollback.
func (r *Reconciler) orphanClaimed(mine []holding) bool {
	return slices.ContainsFunc(mine, func(h holding) bool { return len(r.unclaimed[h.i.CKAID]) > 0 })
}

// reconcileInstance does what is due for one instance, and reports whether it did anything.
func (r *Reconciler) reconcileInstance(ctx context.Context, view *state.View, h holding) bool {
	if h.i.Condition != r.sent[h.i.CKAID] {
		delete(r.sent, h.i.CKAID)
	}
	if _, done := r.sent[h.i.CKAID]; done || r.Clock().Before(r.pauses[h.i.CKAID].until) {
		return false
	}
	if h.toMake() {
		if awaits, err := r.awaitsInherited(view, h); err != nil {
			r.notePause(h, r.concluded(ctx, h, err))
			return false
		} else if awaits {
			return false
		}
	}
	switch {
	case h.toErase() && r.postponeErasure(view, h):
		return false
	case h.toErase():
		r.notePause(h, r.erase(ctx, h))
	case h.toMake() && (r.outdated || r.waitsForOthers(view, h)):
		r.queued = true
		return false
	case h.toMake():
		r.generate(ctx, h)
	default:
		return false
	}
	return true
}

// notePause delays the next attempt after a failure.
func (r *Reconciler) notePause(h holding, err error) {
	if err == nil {
		delete(r.pauses, h.i.CKAID)
		return
	}
	r.pauses[h.i.CKAID] = r.pauses[h.i.CKAID].longer(r.Clock())
}

func (r *Reconciler) retryDue(now time.Time) bool {
	if at := r.reusable.dueAt; !at.IsZero() && !now.Before(at) {
		return true
	}
	for _, p := range r.pauses {
		if !now.Before(p.until) {
			return true
		}
	}
	return false
}

// sleep returns the time until an inventory or another attempt is due.
func (r *Reconciler) sleep() time.Duration {
	if r.queued {
		return turnEvery
	}
	at := r.inventoryAt
	if at.Before(r.inventories.until) {
		at = r.inventories.until
	}
	for _, p := range r.pauses {
		if p.until.Before(at) {
			at = p.until
		}
	}
	if due := r.reusable.dueAt; !due.IsZero() && due.Before(at) {
		at = due
	}
	return min(max(at.Sub(r.Clock()), minGap), maxSleep)
}

// withDeviceTimeout bounds one call to the key store.
func withDeviceTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, deviceTimeout)
}
