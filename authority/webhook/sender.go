package webhook

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/internal/reminder"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	systemActor = "system"               // actor of commands of the cluster itself
	readyNap    = 100 * time.Millisecond // while a new leader applies the entries of earlier terms
)

// Timing of a Sender.
type Timing struct {
	Commit  time.Duration // shortest time between two records of the positions
	First   time.Duration // wait after the first failure; it doubles with each failure
	Longest time.Duration // longest wait between two attempts

	SlackGap time.Duration // shortest time between two requests to a Slack webhook
}

// DefaultTiming is used by nodes. It causes one log entry in five seconds while events are
// sent. A receiver that was away gets its events at most five minutes after it is back.
var DefaultTiming = Timing{Commit: 5 * time.Second, First: time.Second, Longest: 5 * time.Minute, SlackGap: time.Second}

// Body encodes an event for a webhook. number is the position of its leaf in the log.
type Body func(v *state.View, webhook string, number uint64, leaf *state.Leaf) ([]byte, error)

// Config of a Sender. Timing and Log have defaults.
type Config struct {
	Ledger ledger.Ledger
	Body   Body
	Sign   func(ctx context.Context, payload []byte) (jws string, err error)
	Timing Timing
	Clock  func() time.Time
	Log    *slog.Logger
}

// Sender sends events while this node leads.
type Sender struct {
	Sent    atomic.Uint64 // events that arrived
	Failed  atomic.Uint64 // failed attempts
	Skipped atomic.Uint64 // events and reminders that a chat server refused for good

	config  Config
	runners map[string]*runner // by name; only Run uses it
	noted   time.Time          // when the positions were last recorded

	lists map[reminder.Kind]*listCache
}

// New makes a Sender; it starts nothing.
func New(c Config) *Sender {
	if c.Timing == (Timing{}) {
		c.Timing = DefaultTiming
	}
	c.Log = cmp.Or(c.Log, slog.Default())
	lists := map[reminder.Kind]*listCache{}
	for _, topic := range reminder.Topics {
		topic.Lists = new(health.RevocationLists)
		lists[topic.Kind] = &listCache{topic: topic, minTTL: c.Timing.Commit, log: c.Log}
	}
	return &Sender{config: c, runners: map[string]*runner{}, lists: lists}
}

// Run works until ctx ends.
func (s *Sender) Run(ctx context.Context) {
	defer s.stopAll()
	l := s.config.Ledger
	for ctx.Err() == nil {
		moved := l.LeadershipChanged() // before the check, so that no change is missed
		v := l.View()
		nap, lead := s.config.Timing.Commit, l.Leadership()
		switch {
		case lead.Self && lead.Ready && v.Cluster() != nil:
			s.updateRunners(ctx, v)
			s.recordProgress(ctx, v, lead.Term)
		case lead.Self:
			nap = min(nap, readyNap)
		default:
			s.stopAll()
		}
		background.Wait(ctx, nap, moved) // and not for each entry, so that positions are not recorded too often
	}
}

// updateRunners starts and stops runners, so that each webhook in the settings has one.
func (s *Sender) updateRunners(ctx context.Context, v *state.View) {
	settings := v.Cluster().Settings
	for name, r := range s.runners {
		if now := settings.Webhook(name); now == nil || !now.Equal(&r.hook) {
			r.stop()
			delete(s.runners, name)
		}
	}
	for _, w := range settings.Webhooks {
		if d := v.Delivery(w.Name); d != nil && s.runners[w.Name] == nil {
			s.runners[w.Name] = s.start(ctx, w, d)
		}
	}
}

// stopAll stops all runners and waits for them.
func (s *Sender) stopAll() {
	for name, r := range s.runners {
		r.stop()
		delete(s.runners, name)
	}
}

// recordProgress records the positions that have changed.
func (s *Sender) recordProgress(ctx context.Context, v *state.View, term uint64) {
	if time.Since(s.noted) < s.config.Timing.Commit {
		return // this node no longer leads
	}
	var items []command.Delivered
	for _, w := range v.Cluster().Settings.Webhooks {
		r, d := s.runners[w.Name], v.Delivery(w.Name)
		if r == nil || d == nil {
			continue
		}
		reminders := r.progress.unrecordedReminders(d)
		item, worth := r.progress.since(d)
		item.Reminders = reminders
		if worth || reminders != nil {
			items = append(items, item)
		}
	}
	for chunk := range slices.Chunk(items, lifecycle.MaxWebhooks) {
		s.propose(ctx, &command.NoteDelivered{Items: chunk}, term)
	}
}

func (s *Sender) propose(ctx context.Context, c *command.NoteDelivered, term uint64) {
	s.noted = time.Now()
	ctx, cancel := context.WithTimeout(ctx, s.config.Timing.Commit)
	defer cancel()
	o, err := s.config.Ledger.Propose(ctx, &command.Command{Body: c, Header: command.Header{At: lifecycle.Instant(s.config.Clock().UnixMilli()), Actor: systemActor,
		Node: s.config.Ledger.NodeID()}})
	if err == nil {
		err = o.Err()
	}
	if err != nil && ctx.Err() == nil {
		s.config.Log.Warn("write down how far webhooks have come: what was sent since may be sent again", "term", term, "err", err)
	}
}

// progress is the position of a runner.
type progress struct {
	mu    sync.Mutex // guards everything below
	after uint64     // as in lifecycle.Delivery
	sent  uint64     // log entry of the last event that arrived
	why   string

	reminders []lifecycle.SentReminder
	skipped   lifecycle.SkippedMessages
}

// worthNoting is how many entries without events for the webhook may be read again after a
// change of the leader. That takes some tens of milliseconds.
const worthNoting = 10_000

// since returns what has changed since d, and whether it is worth a log entry.
func (p *progress) since(d *lifecycle.Delivery) (item command.Delivered, worth bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	item = command.Delivered{Webhook: d.Webhook, After: max(p.after, d.After), Why: p.why}
	skippedMore := p.skipped.Count > 0 && (d.Skipped == nil || p.skipped.Count > d.Skipped.Count)
	if skippedMore {
		item.Skipped = new(p.skipped)
	}
	sentMore := item.After > d.After && p.sent > d.After
	return item, p.why != d.Why || sentMore || item.Skipped != nil || item.After > d.After+worthNoting
}
