package webhook

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// batchLeaves is how many leaves are read at once. No transaction of the state file is open
// while a receiver is working.
const batchLeaves = 256

// runner sends the events of one webhook.
type runner struct {
	sender   *Sender
	hook     lifecycle.Webhook
	client   *http.Client
	progress progress
	cancel   context.CancelFunc
	done     chan struct{}
}

// pending is an event that has not arrived yet.
type pending struct {
	number uint64
	leaf   *state.Leaf
}

func (s *Sender) start(ctx context.Context, w lifecycle.Webhook, d *lifecycle.Delivery) *runner {
	ctx, cancel := context.WithCancel(ctx)
	r := &runner{sender: s, hook: w, cancel: cancel, done: make(chan struct{})}
	r.progress.after, r.progress.why = d.After, d.Why
	if d.Reminders != nil {
		r.progress.reminders = slices.Clone(d.Reminders.Last)
	}
	if d.Skipped != nil {
		r.progress.skipped = *d.Skipped
	}
	go func() {
		defer close(r.done)
		r.run(ctx)
	}()
	return r
}

func (r *runner) stop() {
	r.cancel()
	<-r.done
}

// run follows the log until ctx ends.
func (r *runner) run(ctx context.Context) {
	c, err := newClient(r.hook)
	if err != nil { // an older version accepted these settings
		r.noteFailure(fmt.Errorf("the settings of it cannot be used: %w", err))
		return
	}
	defer c.CloseIdleConnections()
	r.client = c
	if r.hook.Format == lifecycle.WebhookSlack {
		(&slackRunner{runner: r, refused: map[string]error{}}).run(ctx)
		return
	}
	l := r.sender.config.Ledger
	next, known := uint64(0), false
	for try := 0; ctx.Err() == nil; {
		v := l.View()
		if w := v.Cluster().Settings.Webhook(r.hook.Name); w != nil && !slices.Equal(w.Owners, r.hook.Owners) {
			background.Wait(ctx, r.sender.config.Timing.Commit) // for the Sender to start a runner with the new filter
			continue
		}
		var batch []pending
		var err error
		if !known {
			next, err = v.LeafAfter(r.progress.after)
			known = err == nil
		}
		if known {
			batch, err = read(v, next)
		}
		if err != nil {
			r.noteFailure(fmt.Errorf("the log could not be read: %w", err))
			try++
			r.rest(ctx, try)
			continue
		}
		try = 0
		if len(batch) == 0 {
			select {
			case <-ctx.Done():
			case <-l.Changed(v.Position().Index):
			}
			continue
		}
		for _, p := range batch {
			if !r.handle(ctx, v, p) {
				return
			}
			next = p.number + 1
		}
		r.reachedEnd(v, next, batch[len(batch)-1].leaf.Index)
	}
}

func read(v *state.View, next uint64) (batch []pending, err error) {
	err = v.Leaves(next, func(n uint64, l *state.Leaf, _ []byte) bool {
		batch = append(batch, pending{n, l})
		return len(batch) < batchLeaves
	})
	return batch, err
}

// handle sends one event until it arrives, however long that takes. It returns false if ctx
// has ended.
func (r *runner) handle(ctx context.Context, v *state.View, p pending) bool {
	r.skipTo(p.leaf.Index - 1)
	if !r.hook.Wants(p.leaf.Kind) {
		return true
	}
	for try := 1; ; try++ {
		wanted, err := r.passesFilter(v, p.leaf)
		if wanted {
			err = r.send(ctx, v, p)
		} else if err == nil {
			r.clearFailure() // the event may have failed under an earlier filter
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		if err == nil {
			r.noteSent(p.leaf.Index)
			return true
		}
		r.noteFailure(err)
		r.sender.config.Log.Warn("a webhook was not told of an event; it is tried again", "webhook", r.hook.Name, "kind", p.leaf.Kind, "index", p.leaf.Index, "try", try, "err", err)
		r.rest(ctx, try)
	}
}

// passesFilter reports whether an event concerns one of the webhook's owners.
func (r *runner) passesFilter(v *state.View, l *state.Leaf) (bool, error) {
	if r.hook.Owners == nil {
		return true, nil
	}
	items, err := subjects(v, &r.hook, l)
	return len(items) > 0, err
}

// send makes one attempt. It signs the event each time, because the signed text contains the
// time.
func (r *runner) send(ctx context.Context, v *state.View, p pending) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	body, err := r.sender.config.Body(v, r.hook.Name, p.number, p.leaf)
	if err != nil {
		return fmt.Errorf("the event could not be written: %w", err)
	}
	jws, err := r.sender.config.Sign(ctx, body)
	if err != nil {
		return fmt.Errorf("the event could not be signed: %w", err)
	}
	return post(ctx, r.client, r.hook.URL, contentType, jws)
}

// rest waits before the next attempt. The wait grows with each attempt and has a random part.
func (r *runner) rest(ctx context.Context, try int) {
	t := r.sender.config.Timing
	d := t.Longest
	if try < 32 && t.First<<(try-1) < d {
		d = t.First << (try - 1)
	}
	background.Wait(ctx, d/2+rand.N(d/2+1))
}

// skipTo records that all entries up to index are done.
func (r *runner) skipTo(index uint64) {
	r.progress.mu.Lock()
	defer r.progress.mu.Unlock()
	r.progress.after = max(r.progress.after, index)
}

// reachedEnd records that the last entry is done if next is the end of the log. All leaves of
// an entry are published together, so no more will follow for it.
func (r *runner) reachedEnd(v *state.View, next, index uint64) {
	if next >= v.Position().LogSize {
		r.skipTo(index)
	}
}

func (r *runner) noteSent(index uint64) {
	r.sender.Sent.Add(1)
	r.progress.setSent(index)
}

func (p *progress) setSent(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent, p.why = index, ""
}

// maxWhy keeps the reason in one line of a status answer.
const maxWhy = 200

func (r *runner) noteFailure(err error) {
	r.sender.Failed.Add(1)
	why := background.Line(err.Error(), maxWhy)
	r.progress.mu.Lock()
	defer r.progress.mu.Unlock()
	r.progress.why = why
}

func (r *runner) clearFailure() {
	r.progress.mu.Lock()
	defer r.progress.mu.Unlock()
	r.progress.why = ""
}
