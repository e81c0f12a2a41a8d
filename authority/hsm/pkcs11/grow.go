//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"errors"
	"time"

	"github.com/miekg/pkcs11"
)

// A lane adds workers for a device that takes time, such as one behind a network. One that signs
// faster is a software token, which more threads would only slow down.
const (
	slowSignature = time.Millisecond
	slowStreak    = 8 // consecutive slow signatures; a busy machine delays single ones
)

// grow records the duration of a signature, and starts another worker if calls wait for a slow
// device. Only workers call it, so it cannot race with Close waiting for them.
func (l *lane) grow(took time.Duration) {
	l.signedAt.Store(stamp())
	if took < slowSignature {
		l.slow.Store(0)
		return
	}
	if l.slow.Add(1) < slowStreak || len(l.queue) == 0 {
		return
	}
	if n := l.started.Load(); n < l.limit.Load() && l.started.CompareAndSwap(n, n+1) {
		w := l.workers[n]
		w.store.finished.Go(func() {
			w.connect()
			w.work()
		})
	}
}

// connect opens an added worker's session, so that no caller's request fails for the lack of one.
func (w *worker) connect() {
	m := w.store.module
	if m.enter(context.Background(), false) != nil {
		return
	}
	defer m.leave(false)
	if w.store.conn == nil {
		return
	}
	w.sinceAt.Store(stamp())
	defer w.sinceAt.Store(0)
	// Any other error is an outage, and the worker's next call tries again.
	if _, _, err := w.raw(); declined(err) || errors.Is(err, pkcs11.Error(pkcs11.CKR_DEVICE_MEMORY)) {
		w.sessionDenied()
	}
}

// running returns the workers that take calls.
func (l *lane) running() []*worker { return l.workers[:min(l.started.Load(), l.limit.Load())] }

// sessionDenied lowers the limit of workers for a token that has fewer sessions than it reports.
// Like fitSessions, it leaves a fifth of them to others.
func (w *worker) sessionDenied() {
	l, limit := w.lane, max(w.index*8/10, w.lane.initial)
	for old := l.limit.Load(); limit < old; old = l.limit.Load() {
		if l.limit.CompareAndSwap(old, limit) {
			w.store.log.Warn("concurrency lowered, because the token has no more sessions", "node", w.store.cfg.NodeName, "concurrency", limit)
		}
	}
}

// retire closes the session of a worker that is over the limit.
func (w *worker) retire() {
	m := w.store.module
	if m.enter(context.Background(), false) == nil {
		w.dropSession()
		m.leave(false)
	}
}
