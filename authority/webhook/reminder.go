package webhook

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/internal/reminder"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// sendReminders sends each list that has changed or is due again. After a failure, the next call
// derives the list again, so an outage leaves no backlog of reminders.
func (r *slackRunner) sendReminders(ctx context.Context) error {
	for _, topic := range reminder.Topics {
		v, now, last := r.view(), r.now(), r.progress.lastReminder(topic.Kind)
		if v == nil || !topic.WantedBy(&r.hook) || topic.TooSoon(&r.hook, last, now) {
			continue
		}
		summary, err := r.sender.lists[topic.Kind].get(ctx, v, &r.hook, now)
		if err != nil {
			return fmt.Errorf("collect %s: %w", topic.Kind, err)
		}
		switch {
		case !summary.Empty() && !summary.AlreadySent(&r.hook, last, now) && !topic.MayWait(&r.hook, &summary, last, now):
			if err := r.deliver(ctx, v, reminderParagraph(v, &r.hook, topic, summary, now)); err != nil {
				return err
			}
			r.advance(r.progress.after) // to count a skipped reminder
			r.progress.setReminder(lifecycle.SentReminder{Kind: last.Kind, At: now, Digest: summary.Digest})
		case summary.Empty() && last.Digest != 0: // the same list counts as a change if it returns
			r.progress.setReminder(lifecycle.SentReminder{Kind: last.Kind, At: last.At})
		}
	}
	return nil
}

// cacheFactor is how many times longer a list is cached than it took to collect. It bounds the
// leader's load if there are millions of certificates.
const cacheFactor = 200

// listCache shares the lists of one topic between the runners.
type listCache struct {
	topic  reminder.Topic
	minTTL time.Duration
	log    *slog.Logger

	mu        sync.Mutex // held while collecting, so that the runners do not all scan the state
	settings  lifecycle.Settings
	summaries map[string]reminder.Summary
	expires   time.Time
}

// get fails only if ctx ends. An unreadable list must not delay events and the other reminders.
func (c *listCache) get(ctx context.Context, v *state.View, w *lifecycle.Webhook, now lifecycle.Instant) (reminder.Summary, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	start := time.Now()
	if cached := c.settings.Webhook(w.Name); cached == nil || !cached.Equal(w) || start.After(c.expires) {
		summaries, err := c.topic.Collect(ctx, v, now)
		if ctx.Err() != nil {
			return reminder.Summary{}, ctx.Err()
		}
		if err != nil {
			c.log.Warn("collect a reminder; it will be marked as incomplete", "kind", c.topic.Kind, "err", err)
		}
		c.settings, c.summaries = v.Cluster().Settings, summaries
		cost := min(time.Since(start), c.minTTL) // a stalled process must not delay reminders for hours
		c.expires = start.Add(max(c.minTTL, cacheFactor*cost))
	}
	return c.summaries[w.Name], nil
}

// lastReminder returns a reminder without a time if none of this kind was sent.
func (p *progress) lastReminder(kind reminder.Kind) lifecycle.SentReminder {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, sent := range p.reminders {
		if sent.Kind == string(kind) {
			return sent
		}
	}
	return lifecycle.SentReminder{Kind: string(kind)}
}

func (p *progress) setReminder(sent lifecycle.SentReminder) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reminders = slices.DeleteFunc(p.reminders, func(old lifecycle.SentReminder) bool { return old.Kind == sent.Kind })
	p.reminders = append(p.reminders, sent)
}

// unrecordedReminders returns nil if d is up to date.
func (p *progress) unrecordedReminders(d *lifecycle.Delivery) *lifecycle.SentReminders {
	p.mu.Lock()
	defer p.mu.Unlock()
	recorded := d.Reminders != nil && slices.Equal(d.Reminders.Last, p.reminders)
	if recorded || len(p.reminders) == 0 {
		return nil
	}
	return &lifecycle.SentReminders{Last: slices.Clone(p.reminders)}
}
