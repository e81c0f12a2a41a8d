// Package usage answers how many signatures each key has made, and how complete that answer
// is.
//
// The source is the audit journal of each node. It has an intent, written to the disk
// before the key is used, and the outcome, which follows with the next sync. The Reporter
// commits every few seconds how far the journal has come and what it counts, for all
// signatures together (command.ReportTally). Search reads one node's journal. Collect asks
// every node and says how much each one knows.
//
// Threat model: a node or its disk may be lost, and the owner of the machine may rewrite
// the journal. In each case the replicated state has the counts up to the last tally. If a
// journal does not contain the line that the last tally names, it is reported as broken,
// with the period for which nothing is known. A node that an attacker controls can omit
// what it signs from then on: its own journal cannot prove the contrary.
//
// Failure model: if a process dies between the release of a signature and the sync of its
// outcome, only the intent remains. Such a use stays open for ever. It is counted and
// listed next to the released ones, and never as refused.
//
// Concurrency: a Reporter takes one step at a time. Count never waits for a step.
package usage

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// DefaultEvery is how often a node reports what it has signed.
	DefaultEvery = 10 * time.Second
	// DefaultIdle is how often a node reports although it has signed nothing. If the node
	// is lost later, its counts are known to be complete until then.
	DefaultIdle = 10 * time.Minute
)

// Config of a Reporter.
type Config struct {
	Ledger  ledger.Ledger
	Journal *audit.Journal
	Propose func(context.Context, command.Body) (state.Outcome, error) // has the leader propose a command about this node
	Clock   func() time.Time                                           // wall time
	Log     *slog.Logger
	Every   time.Duration // 0 = DefaultEvery
	Idle    time.Duration // 0 = DefaultIdle
}

// Count is what one instance has signed since it was made.
type Count struct {
	Released uint64
	Open     uint64 // uses without an outcome on the disk
	LastAt   lifecycle.Instant
}

// Reporter commits how many signatures the instances of this node have made.
type Reporter struct {
	Config
	base atomic.Pointer[map[string]Count] // counts when the journal was opened; nil = not known yet

	mu         sync.Mutex       // held for a step; owns what follows
	reported   map[string]Count // as last committed, by kid
	reportedAt time.Time        // of the last report
}

// New makes a Reporter.
func New(c Config) *Reporter {
	c.Log = cmp.Or(c.Log, slog.Default())
	c.Every = cmp.Or(c.Every, DefaultEvery)
	c.Idle = cmp.Or(c.Idle, DefaultIdle)
	return &Reporter{Config: c, reported: map[string]Count{}, reportedAt: c.Clock()}
}

// Run reports until ctx ends. It logs only the first of several failures in a row. Counts
// are totals, so the next report includes what a lost one said.
func (r *Reporter) Run(ctx context.Context) {
	for failing := false; ctx.Err() == nil; {
		err := r.Step(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			r.Log.Warn("the count of what this node signed is not in the log yet", "err", err)
		}
		failing = err != nil
		wait := r.Every
		if errors.Is(err, ledger.ErrNotLeader) { // usual after a start, when a lost journal is detected
			wait = min(wait, time.Second)
		}
		background.Wait(ctx, wait)
	}
}

// Step reports what has changed. The first step reads the journal to find out where this
// node stands.
func (r *Reporter) Step(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	v := r.Ledger.View()
	if v.Node(r.Ledger.NodeID()) == nil {
		return nil // not a member yet
	}
	if r.base.Load() == nil {
		if err := r.recover(ctx, v); err != nil {
			return err
		}
	}
	return r.report(ctx)
}

// Count returns how many signatures an instance of this node has made. ok is false shortly
// after the start, while the node does not know.
func (r *Reporter) Count(kid string) (c Count, ok bool) {
	base := r.base.Load()
	if base == nil || kid == "" {
		return c, false
	}
	return (*base)[kid].plus(r.Journal.UseOf(kid)), true
}

func (c Count) plus(u audit.Use) Count {
	c.Released += u.Released
	// An outcome may be of an intent from before.
	c.Open = uint64(max(0, int64(c.Open)+int64(u.Intents)-int64(u.Released)-int64(u.Refused)))
	if !u.LastAt.IsZero() {
		c.LastAt = max(c.LastAt, lifecycle.Instant(u.LastAt.UnixMilli()))
	}
	return c
}

// recover counts what the journal has after this node's last tally, up to the line from
// which the journal counts by itself.
func (r *Reporter) recover(ctx context.Context, v *state.View) error {
	opened, _, _ := r.Journal.Uses()
	known := v.LedgerHead(r.Ledger.NodeID())
	base := r.committed(v)
	if known == nil {
		known = new(lifecycle.LedgerHead)
	}
	after, err := r.catchUp(ctx, known, opened, base)
	if errors.Is(err, errOtherJournal) {
		return r.startJournal(ctx, opened, base, err)
	}
	if err != nil {
		return err
	}
	r.base.Store(&after)
	return nil
}

// committedCount is a count in the replicated state, and the journal line that it includes.
type committedCount struct {
	Count
	seq uint64
}

// committed returns the counts of this node's instances in the replicated state.
func (r *Reporter) committed(v *state.View) map[string]committedCount {
	broken := uint64(0)
	if h := v.LedgerHead(r.Ledger.NodeID()); h != nil && len(h.Breaks) > 0 {
		broken = h.Breaks[len(h.Breaks)-1].Index
	}
	out := map[string]committedCount{}
	v.EachTally(func(row *lifecycle.Tally) bool {
		if row.Node == r.Ledger.NodeID() {
			c := committedCount{Count{row.Released, row.Open, row.LastAt}, row.Seq}
			if row.Rev <= broken {
				c.seq = 0 // a line of another journal
			}
			out[row.KID] = c
			r.reported[row.KID] = c.Count
		}
		return true
	})
	return out
}

var errOtherJournal = errors.New("the journal does not contain the line that the last tally names")

// catchUp adds the records between the last tally and the line from which the journal
// counts by itself.
func (r *Reporter) catchUp(ctx context.Context, known *lifecycle.LedgerHead, opened audit.Head, base map[string]committedCount) (map[string]Count, error) {
	if known.Seq > 0 {
		if err := r.contains(known); err != nil {
			return nil, err
		}
	}
	uses := map[string]*audit.Use{}
	for e, err := range r.Journal.Query(audit.Filter{AfterSeq: known.Seq}) {
		if err != nil {
			return nil, fmt.Errorf("count what this node signed: %w", err)
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if e.Seq > opened.Seq {
			break
		}
		if e.KID == "" || e.Seq <= base[e.KID].seq {
			continue // a part of the last report counts it
		}
		u := uses[e.KID]
		if u == nil {
			u = new(audit.Use)
			uses[e.KID] = u
		}
		switch e.Kind {
		case audit.SignIntent:
			u.Intents++
			if !audit.IsTestVerb(e.Verb) {
				u.LastAt = e.At
			}
		case audit.SignReleased:
			u.Released++
		case audit.SignRefused:
			u.Refused++
		}
	}
	out := map[string]Count{}
	for kid, c := range base {
		out[kid] = c.Count
	}
	for kid, u := range uses {
		out[kid] = out[kid].plus(*u)
	}
	return out, nil
}

// contains checks that the journal still has the line that the last tally names.
func (r *Reporter) contains(known *lifecycle.LedgerHead) error {
	for e, err := range r.Journal.Query(audit.Filter{AfterSeq: known.Seq - 1, Limit: 1}) {
		switch {
		case errors.Is(err, audit.ErrBroken):
			return fmt.Errorf("%w: %w", errOtherJournal, err)
		case err != nil:
			return fmt.Errorf("read the journal: %w", err)
		case e.Seq == known.Seq && e.Hash == hex.EncodeToString(known.Hash):
			return nil
		}
		return fmt.Errorf("%w: line %d is %.16s…, and %.16s… was reported", errOtherJournal, e.Seq, e.Hash, hex.EncodeToString(known.Hash))
	}
	return fmt.Errorf("%w: it ends before line %d", errOtherJournal, known.Seq)
}

// startJournal tells the cluster that this node has another journal than before. It does not
// count older lines of that journal, because some may have been counted already.
func (r *Reporter) startJournal(ctx context.Context, opened audit.Head, base map[string]committedCount, why error) error {
	r.Log.Error("the audit journal is broken: keep the audit directory as evidence", "err", why)
	first := audit.Head{}
	for e, err := range r.Journal.Query(audit.Filter{AfterSeq: opened.Seq, Limit: 1}) {
		if err != nil {
			return fmt.Errorf("begin a journal: %w", err)
		}
		first = audit.Head{Seq: e.Seq, Hash: e.Hash}
	}
	if first.Seq == 0 {
		return nil // nothing was recorded yet; the next step finds it
	}
	if err := r.send(ctx, r.Clock(), first, command.ReportTally{Anew: true}); err != nil {
		return err
	}
	counts := map[string]Count{}
	for kid, c := range base {
		counts[kid] = c.Count
	}
	r.base.Store(&counts)
	return nil
}

// report commits what has changed since the last report.
func (r *Reporter) report(ctx context.Context) error {
	now := r.Clock() // before the counts: every key that was used until now is in them
	if r.Journal.CheckStorage() != nil {
		now = r.reportedAt // a loss is dated from the last report, so that time must precede it
	}
	_, head, uses := r.Journal.Uses()
	base, fresh := *r.base.Load(), map[string]Count{}
	var items []command.TallyItem
	for kid, c := range base {
		if old, ok := r.reported[kid]; !ok || old != c {
			fresh[kid] = c
		}
	}
	for _, u := range uses {
		if c := base[u.KID].plus(u); r.reported[u.KID] != c {
			fresh[u.KID] = c
		} else {
			delete(fresh, u.KID)
		}
	}
	v := r.Ledger.View()
	for kid, c := range fresh {
		i := v.InstanceByKID(kid, r.Ledger.NodeID())
		if i == nil {
			continue // this node's state is not as far yet, or the record is of no instance
		}
		items = append(items, command.TallyItem{Key: i.Key, Version: i.Version, KID: kid, Released: c.Released, Open: c.Open, LastAt: c.LastAt})
	}
	if head.Seq == 0 || len(items) == 0 && now.Sub(r.reportedAt) < r.Idle {
		return nil
	}
	slices.SortFunc(items, func(a, b command.TallyItem) int { return strings.Compare(a.KID, b.KID) })
	for part := range slices.Chunk(items, command.MaxTallies) {
		c := command.ReportTally{Items: part, More: len(items) > len(part)}
		if err := r.send(ctx, now, head, c); err != nil {
			return err
		}
		items = items[len(part):]
		for _, it := range part {
			r.reported[it.KID] = fresh[it.KID]
		}
	}
	if len(fresh) == 0 {
		return r.send(ctx, now, head, command.ReportTally{})
	}
	return nil
}

func (r *Reporter) send(ctx context.Context, now time.Time, head audit.Head, c command.ReportTally) (err error) {
	c.Node, c.Seq, c.At = r.Ledger.NodeID(), head.Seq, lifecycle.Instant(now.UnixMilli())
	if c.Hash, err = hex.DecodeString(head.Hash); err != nil {
		return fmt.Errorf("read the head of the journal: %w", err)
	}
	if _, err := r.Propose(ctx, &c); err != nil {
		return fmt.Errorf("report the tally: %w", err)
	}
	if !c.More {
		r.reportedAt = now
	}
	return nil
}
