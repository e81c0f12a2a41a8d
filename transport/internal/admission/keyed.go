package admission

import (
	"context"
	"sync"
	"time"
)

// Keyed has a queue for each key that is in use, so that load on one key does not delay the others.
// It is safe for concurrent use.
type Keyed struct {
	slots   int
	timeout time.Duration

	mu     sync.Mutex // keeps a queue from being removed while a caller joins it
	queues map[string]*keyedQueue
}

type keyedQueue struct {
	*queue
	callers int // running or waiting
}

// NewKeyed returns queues that each admit slots callers at once, and let others wait until timeout.
func NewKeyed(slots int, timeout time.Duration) *Keyed {
	return &Keyed{slots: slots, timeout: timeout, queues: map[string]*keyedQueue{}}
}

// Acquire waits for a slot of the key, and returns a function that the caller must call once to release
// it. It returns ErrBusy after the timeout or when ctx ends.
func (k *Keyed) Acquire(ctx context.Context, key string) (release func(), err error) {
	q := k.join(key)
	if err := q.acquire(ctx); err != nil {
		k.leave(key)
		return nil, err
	}
	return func() {
		q.release()
		k.leave(key)
	}, nil
}

// Waiting returns the number of callers that wait for a slot of the key.
func (k *Keyed) Waiting(key string) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	if q := k.queues[key]; q != nil {
		return int(q.queued.Load())
	}
	return 0
}

func (k *Keyed) join(key string) *queue {
	k.mu.Lock()
	defer k.mu.Unlock()
	q := k.queues[key]
	if q == nil {
		q = &keyedQueue{queue: newQueue(k.slots, k.timeout)}
		k.queues[key] = q
	}
	q.callers++
	return q.queue
}

func (k *Keyed) leave(key string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	q := k.queues[key]
	q.callers--
	if q.callers == 0 {
		delete(k.queues, key)
	}
}
