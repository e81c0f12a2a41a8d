//go:build linux && cgo

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// A call is a rendered request and the check of its response. Requests are rendered before a
// round and responses are checked after it, because the servers need the same processors.
type call struct {
	request []byte
	check   func(body []byte) error
}

// A workload is how one product performs one operation.
type workload struct {
	target func() (*target, error)

	// calls prepares a round. The callers go through the result in a cycle.
	calls func(*target) ([]call, error)

	// singleUse replaces calls if a request cannot be sent twice. It returns n calls, and the
	// round ends early if they run out.
	singleUse func(t *target, n int) ([]call, error)

	after func() error // checks the effect of a round; may be nil

	bestRate float64
}

// A sample is the result of one round.
type sample struct {
	rate          float64 // valid responses per second
	cpu           float64 // microseconds of all servers per valid response
	valid, failed int
}

// deferredWork is how long the servers' CPU time still counts after the last response.
const deferredWork = 250 * time.Millisecond

// pooled returns a calls function that renders n calls.
func pooled(n int, render func(t *target, i int) call) func(*target) ([]call, error) {
	return func(t *target) ([]call, error) {
		calls := make([]call, n)
		for i := range calls {
			calls[i] = render(t, i)
		}
		return calls, nil
	}
}

func (w *workload) prepare(d time.Duration) (t *target, calls []call, err error) {
	if t, err = w.target(); err != nil {
		return nil, nil, err
	}
	if w.singleUse != nil {
		calls, err = w.singleUse(t, 200+int(1.2*w.bestRate*d.Seconds()))
	} else {
		calls, err = w.calls(t)
	}
	return t, calls, err
}

// A response is the body that a call received.
type response struct {
	call *call
	body []byte
}

// measure runs one round and checks every response. around wraps the time under load.
func (w *workload) measure(callers int, d time.Duration, cpu func() (time.Duration, error), around func(func() error) error) (s sample, err error) {
	t, calls, err := w.prepare(d)
	if err != nil {
		return s, err
	}
	var sent atomic.Int64
	current, responses := make([]*call, callers), make([][]response, callers)
	l, err := newLoad(t, callers, func(caller, _ int) []byte {
		i := int(sent.Add(1)) - 1
		if w.singleUse != nil && i >= len(calls) {
			sent.Add(-1)
			return nil
		}
		current[caller] = &calls[i%len(calls)]
		return current[caller].request
	})
	if err != nil {
		return s, err
	}
	defer l.close()
	l.seen = func(caller int, body []byte) {
		responses[caller] = append(responses[caller], response{current[caller], bytes.Clone(body)})
	}
	if err := l.handshake(); err != nil {
		return s, err
	}
	syscall.Sync() // Vault does not sync its audit file, and the next product must not pay for that
	runtime.GC()

	before, err := cpu()
	if err != nil {
		return s, err
	}
	var took time.Duration
	if err := around(func() (err error) { s.valid, took, err = l.run(d); return err }); err != nil {
		return s, err
	}
	time.Sleep(deferredWork)
	after, err := cpu()
	if err != nil {
		return s, err
	}
	if s.valid == 0 {
		return s, errors.New("no request succeeded")
	}
	s.failed = int(sent.Load()) - s.valid
	s.rate, s.cpu = float64(s.valid)/took.Seconds(), float64((after-before).Microseconds())/float64(s.valid)
	w.bestRate = max(w.bestRate, s.rate)

	if err := checkResponses(responses); err != nil || w.after == nil {
		return s, err
	}
	return s, w.after()
}

func checkResponses(byCaller [][]response) error {
	var g errgroup.Group
	g.SetLimit(runtime.NumCPU())
	for _, responses := range byCaller {
		g.Go(func() error {
			for _, r := range responses {
				if err := r.call.check(r.body); err != nil {
					return fmt.Errorf("invalid response: %w: %.300q", err, r.body)
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// jsonCall renders a request with a JSON body, or none if body is nil. check receives the
// decoded response.
func jsonCall[Response any](t *target, method, path string, body any, check func(*Response) error) call {
	return call{t.jsonRequest(method, path, body), func(b []byte) error {
		var r Response
		if err := json.Unmarshal(b, &r); err != nil {
			return err
		}
		return check(&r)
	}}
}

func (t *target) jsonRequest(method, path string, body any) []byte {
	if body == nil {
		return t.request(method, path, "")
	}
	b, err := json.Marshal(body)
	if err != nil {
		panic(err) // the bodies are literals of this program
	}
	return t.request(method, path, string(b))
}

// send performs one call on a connection of its own.
func (t *target) send(c call) error {
	conn, err := t.dial()
	if err != nil {
		return err
	}
	defer conn.conn.Close()
	if err := conn.do(c.request); err != nil {
		return err
	}
	return c.check(conn.body)
}
