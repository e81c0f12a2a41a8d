//go:build linux && cgo

package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	watchSigningKey = "signing"
	watchRevokedKey = "revoked"
	fenceBound      = 4250 * time.Millisecond
	signDeadline    = 2 * time.Second // after which the SDK discards a signature
)

// sampler repeats calls in the background. Read its results after stop.
type sampler struct {
	ctx     context.Context
	cancel  context.CancelFunc
	say     func(format string, args ...any)
	running sync.WaitGroup

	mu            sync.Mutex // guards the results
	calls, failed int
	slowest       time.Duration
}

func (b *bench) newSampler() *sampler {
	ctx, cancel := context.WithCancel(b.ctx)
	return &sampler{ctx: ctx, cancel: cancel, say: b.say}
}

// stop waits for the calls in flight.
func (s *sampler) stop() {
	s.cancel()
	s.running.Wait()
}

func (s *sampler) repeat(pause time.Duration, call func() error) {
	for ; s.ctx.Err() == nil; time.Sleep(pause) {
		start := time.Now()
		err := call()
		s.mu.Lock()
		s.calls, s.slowest = s.calls+1, max(s.slowest, time.Since(start))
		if err != nil {
			s.failed++
			s.say("under load: %v", err)
		}
		s.mu.Unlock()
	}
}

// send repeats a request on one connection, and never retries it.
func (s *sampler) send(t *target, request []byte, timeout time.Duration) error {
	c, err := t.dial()
	if err != nil {
		return err
	}
	c.patience = timeout
	s.running.Go(func() {
		s.repeat(100*time.Millisecond, func() error {
			err := c.do(request)
			if err != nil {
				_ = c.again() // if this fails, so does the next call
			}
			return err
		})
		_ = c.conn.Close() // nothing is in flight
	})
	return nil
}

// watch signs on every node and revokes keys while load runs. Its row counts elections, failed
// signatures, and fences that failed or were late.
func (f *fleet) watch(what string, load func() (note string, err error)) error {
	before, err := f.recoveredTerm()
	if err != nil {
		return err
	}
	signatures, fences := f.newSampler(), f.newSampler()
	defer signatures.stop()
	for node := 1; node <= nodes; node++ {
		if err := signatures.send(f.api(node), f.signRequest(node), signDeadline); err != nil {
			return err
		}
	}
	fences.running.Go(func() { fences.repeat(time.Second, f.revokeAndFence) })
	note, err := load()
	signatures.stop()
	fences.stop()
	if err != nil {
		return err
	}
	after, err := f.recoveredTerm()
	if err != nil {
		return err
	}
	f.table.atMost(what+": failures", float64(int(after-before)+signatures.failed+fences.failed), 0, "",
		fmt.Sprintf("%d elections; %d of %d signatures, slowest %.2f s; %d of %d fences, slowest %.2f s; %s", after-before,
			signatures.failed, signatures.calls, signatures.slowest.Seconds(), fences.failed, fences.calls, fences.slowest.Seconds(), note))
	return nil
}

func (f *fleet) signRequest(node int) []byte {
	body, _ := signBodies()
	return f.api(node).request("POST", wire.Path(wire.PathSign, watchSigningKey), body)
}

func (f *fleet) revokeAndFence() error {
	start := time.Now()
	replace := wire.Replace{Emergency: true, Versions: []uint64{f.replaced + 1}, Reason: lifecycle.KeyCompromise}
	op, err := f.client.Replace(f.ctx, watchRevokedKey, replace, client.Wait(wire.Fenced, fenceLimit))
	if op != nil {
		f.replaced++
	}
	if took := time.Since(start); err == nil && (!op.Has(wire.Fenced) || took > fenceBound) {
		return fmt.Errorf("a revocation is %s after %v", op.Reached, took)
	}
	return err
}

// recoveredTerm waits until every node signs, and returns the Raft term.
func (f *fleet) recoveredTerm() (term uint64, err error) {
	err = eventually(f.ctx, func() error {
		for node := 1; node <= nodes; node++ {
			if _, err := f.api(node).once(f.signRequest(node)); err != nil {
				return fmt.Errorf("sign on n%d: %w", node, err)
			}
		}
		status, err := f.client.Status(f.ctx)
		if err == nil {
			term = status.Term
		}
		return err
	})
	return term, err
}
