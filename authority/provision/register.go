package provision

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fault"
)

// MaxBindings is how many public keys one request to the leader registers.
const MaxBindings = 64

// Binding registers the public key of a new key pair.
type Binding struct {
	Bind  command.BindInstance `json:"bind"`
	Proof Proof                `json:"proof"`

	// Signature is the node's signature of Bind, which the Reporter adds.
	Signature []byte `json:"signature,omitempty"`
}

// maxRequests is how many requests with full room may be on their way. A node far from the leader
// makes key pairs sooner than one after the other could carry them.
const maxRequests = 4

// registration sends bindings to the leader. While a request is on its way, further key pairs
// are made, and the next request has all of them. So a node far from the leader needs few round
// trips, and a single key pair waits for nothing. Only the reconciler's goroutine uses it.
type registration struct {
	waiting  []made
	requests int // on their way
	answers  chan answer
}

// answer has the results of a request, in the order of its key pairs.
type answer struct {
	sent []made
	errs []error
}

// made is a key pair whose public key is not registered yet.
type made struct {
	h holding
	Binding
}

// register sends the key pairs that wait, unless the next request should have more of them.
func (r *Reconciler) register(ctx context.Context) {
	for {
		select {
		case a := <-r.registration.answers:
			r.registered(ctx, a)
			continue
		default:
		}
		if r.registration.requests > 0 && len(r.registration.waiting) < MaxBindings {
			return
		}
		if !r.sendBindings(ctx) {
			return
		}
	}
}

// sendBindings sends one request, if there is something to send and room for it.
func (r *Reconciler) sendBindings(ctx context.Context) bool {
	q := &r.registration
	if q.requests == maxRequests || len(q.waiting) == 0 {
		return false
	}
	n := min(len(q.waiting), MaxBindings)
	sent := q.waiting[:n:n]
	q.waiting = q.waiting[n:]
	q.requests++
	list := make([]Binding, n)
	for i := range list {
		list[i] = sent[i].Binding
	}
	go func() { q.answers <- answer{sent, r.Reporter.Bind(ctx, list)} }()
	return true
}

// finishRegistration makes the key pairs that are left, and returns when all bindings have an
// answer.
func (r *Reconciler) finishRegistration(ctx context.Context) {
	r.makePairs(ctx)
	began := r.Clock()
	for r.sendBindings(ctx) || r.registration.requests > 0 {
		if len(r.registration.waiting) == 0 || r.registration.requests == maxRequests {
			r.registered(ctx, <-r.registration.answers)
		}
	}
	r.idle += r.Clock().Sub(began)
}

// registered handles the answer to a request.
func (r *Reconciler) registered(ctx context.Context, a answer) {
	r.registration.requests--
	for i, m := range a.sent {
		err := a.errs[i]
		if err != nil {
			delete(r.sent, m.h.i.CKAID)
			err = fmt.Errorf("bind the public key: %w", err)
		} else {
			fault.Reached(fault.PairBound)
			// If the process stops here, or the answer was lost, the next run binds the key pair
			// again, which succeeds.
			r.Log.Info("key pair made", "key", m.h.i.Key, "version", m.h.i.Version, "cka_id", m.h.i.CKAID.String(), "kid", m.Bind.KID)
		}
		r.notePause(m.h, r.concluded(ctx, m.h, err))
	}
}
