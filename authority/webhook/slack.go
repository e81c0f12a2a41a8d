package webhook

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	slackBatchLeaves = 10_000 // about the most events that are summarized together
	maxEventsOfKind  = 10     // a batch lists this many, and counts the rest
	maxRetryAfter    = time.Hour
)

// slackRunner sends the events and reminders of a Slack webhook.
type slackRunner struct {
	*runner
	unsent    []message // the remaining messages of the current batch
	batchEnd  uint64    // its last log entry
	notBefore time.Time // when the rate limit allows the next request

	// refused holds the texts that the server has refused for the current event or reminder, so that a retry
	// after another failure, such as a rate limit, continues with the next one.
	refused map[string]error
	// announced is the short text for which the server has accepted the notice of a skip, or "".
	announced string
	// skipped is what has been skipped since the last call of advance.
	skipped lifecycle.SkippedMessages
}

// run polls until ctx ends, so that a burst of events becomes one batch.
func (r *slackRunner) run(ctx context.Context) {
	for try := 0; ctx.Err() == nil; {
		err := r.sendEvents(ctx)
		if err == nil {
			err = r.sendReminders(ctx)
		}
		switch {
		case ctx.Err() != nil:
		case err == nil:
			try = 0
			r.clearFailure()
			background.Wait(ctx, r.sender.config.Timing.Commit)
		default:
			try++
			r.noteFailure(err)
			r.sender.config.Log.Warn("send to a Slack webhook; retrying", "webhook", r.hook.Name, "try", try, "err", err)
			r.rest(ctx, try)
		}
	}
}

// view returns the state, or nil if the webhook's settings have changed. The Sender then replaces the runner.
func (r *slackRunner) view() *state.View {
	v := r.sender.config.Ledger.View()
	if w := v.Cluster().Settings.Webhook(r.hook.Name); w == nil || !w.Equal(&r.hook) {
		return nil
	}
	return v
}

func (r *slackRunner) now() lifecycle.Instant {
	return lifecycle.Instant(r.sender.config.Clock().UnixMilli())
}

// sendEvents sends the rest of the current batch, or the next one.
func (r *slackRunner) sendEvents(ctx context.Context) error {
	v := r.view()
	if v == nil {
		return nil
	}
	if len(r.unsent) == 0 {
		leaves, end, err := r.readBatch(v)
		if err != nil {
			return fmt.Errorf("read the log: %w", err)
		}
		if r.unsent, err = r.summarize(v, leaves); err != nil {
			return err
		}
		r.batchEnd = end
	}
	for len(r.unsent) > 0 {
		m := r.unsent[0]
		var err error
		if len(m) == 1 {
			err = r.deliver(ctx, v, m[0])
		} else {
			err = r.post(ctx, m.text(v))
			if refusesContent(err) {
				r.unsent = slices.Replace(r.unsent, 0, 1, m[:len(m)/2], m[len(m)/2:])
				continue
			}
			if err == nil {
				r.sender.Sent.Add(1)
			}
		}
		if err != nil {
			return err
		}
		r.unsent = r.unsent[1:]
		r.progress.setSent(r.batchEnd)
	}
	r.advance(r.batchEnd)
	return nil
}

// deliver sends one paragraph in the longest form that the server accepts, or skips it. It fails if the server
// refuses even the notice of that, as Mattermost does for a deleted webhook: skipping would then lose every event.
func (r *slackRunner) deliver(ctx context.Context, v *state.View, p paragraph) error {
	full, short := heading(v)+p.full, heading(v)+p.short
	maps.DeleteFunc(r.refused, func(text string, _ error) bool { return text != full && text != short })
	for _, text := range []string{full, short} {
		if r.refused[text] != nil {
			continue
		}
		err := r.post(ctx, text)
		if refusesContent(err) {
			r.refused[text] = err
			continue
		}
		if err == nil {
			r.sender.Sent.Add(1)
			r.resetRefusals()
		}
		return err
	}
	if r.announced != short {
		if err := r.post(ctx, skipNotice()); err != nil {
			if refusesContent(err) {
				r.resetRefusals()
			}
			return err
		}
		r.announced = short
	}
	// The notice has shown that the server works now. The earlier refusals may have been due to an outage.
	cause := r.post(ctx, short)
	switch {
	case cause == nil:
		r.sender.Sent.Add(1)
		r.resetRefusals()
		return nil
	case !refusesContent(cause):
		return cause
	}
	r.resetRefusals()
	r.sender.config.Log.Error("skipped a message that a chat server refuses", "webhook", r.hook.Name, "kind", p.kind, "index", p.index, "count", p.count, "err", cause)
	r.sender.Skipped.Add(p.count)
	r.skipped = lifecycle.SkippedMessages{Count: r.skipped.Count + p.count, At: r.now(), Kind: p.kind, Why: cause.Error()}
	return nil
}

func (r *slackRunner) resetRefusals() {
	clear(r.refused)
	r.announced = ""
}

// advance marks the entries up to index as done, and counts what was skipped. Both change together, so that a
// new leader, which repeats an unfinished batch, neither misses a skipped event nor counts it twice.
func (r *slackRunner) advance(index uint64) {
	r.progress.mu.Lock()
	defer r.progress.mu.Unlock()
	r.progress.after = max(r.progress.after, index)
	if r.skipped.Count > 0 {
		r.skipped.Count += r.progress.skipped.Count
		r.progress.skipped = r.skipped
		r.skipped = lifecycle.SkippedMessages{}
	}
}

// readBatch returns the next events of the webhook's kinds, and the last entry that it has read. It never
// stops within an entry, because the recorded position is an entry.
func (r *slackRunner) readBatch(v *state.View) (leaves []*state.Leaf, end uint64, err error) {
	end = r.progress.after
	next, err := v.LeafAfter(end)
	if err != nil {
		return nil, 0, err
	}
	for {
		chunk, err := read(v, next)
		if err != nil || len(chunk) == 0 {
			return leaves, end, err
		}
		for _, p := range chunk {
			if len(leaves) >= slackBatchLeaves && p.leaf.Index > end {
				return leaves, end, nil
			}
			next, end = p.number+1, p.leaf.Index
			if r.hook.Wants(p.leaf.Kind) && p.leaf.Kind != state.EventCertExpiring { // a reminder replaces it
				leaves = append(leaves, p.leaf)
			}
		}
	}
}

// summarize returns the messages for a batch. The limit applies to each kind, so that routine events
// cannot crowd out a revocation.
func (r *slackRunner) summarize(v *state.View, leaves []*state.Leaf) ([]message, error) {
	var paragraphs []paragraph
	counts := map[string]int{}
	for _, l := range leaves {
		items, err := subjects(v, &r.hook, l)
		if err != nil {
			return nil, err
		}
		for _, item := range items {
			counts[l.Kind]++
			if counts[l.Kind] <= maxEventsOfKind {
				paragraphs = append(paragraphs, eventParagraph(l, item, r.now()))
			}
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		if more := counts[kind] - maxEventsOfKind; more > 0 {
			paragraphs = append(paragraphs, moreParagraph(kind, more))
		}
	}
	return pack(v, paragraphs), nil
}

// post makes one attempt to send a message, as soon as the rate limit allows it.
func (r *slackRunner) post(ctx context.Context, text string) error {
	body, err := slackBody(text)
	if err != nil {
		return fmt.Errorf("encode the message: %w", err)
	}
	if wait := time.Until(r.notBefore); wait > 0 {
		background.Wait(ctx, wait)
	}
	err = post(ctx, r.client, r.hook.URL, "application/json", string(body))
	pause := r.sender.config.Timing.SlackGap
	if refused, ok := errors.AsType[*statusError](err); ok {
		pause = max(pause, min(refused.retryAfter, maxRetryAfter))
	}
	r.notBefore = time.Now().Add(pause)
	return err
}
