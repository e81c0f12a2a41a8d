package signing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/internal/signqueue"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// A batch for a fast key store, which is bound by the processors, uses few large calls.
const (
	fastWorkers = 2
	maxPerCall  = 16
)

// QueueStats describes the load on the key store.
type QueueStats = signqueue.Stats

// QueueStats returns the current load on the key store.
func (s *Signer) QueueStats() QueueStats { return s.queue.Stats() }

type callerDeadlineKey struct{}

// WithCallerTimeout tells the Signer how long the caller waits, so that it rejects a request that
// would take longer. Unlike a context deadline, it interrupts nothing.
func WithCallerTimeout(ctx context.Context, timeout time.Duration) context.Context {
	return context.WithValue(ctx, callerDeadlineKey{}, time.Now().Add(timeout))
}

// call runs fn in a slot of the key store. Only the age limit ends it, and not a caller that leaves:
// the device would keep working, and the slot would seem free.
func (s *Signer) call(ctx context.Context, j *job, signatures int, fn func(context.Context) error) error {
	return j.ticket.Do(ctx, signatures, func() error {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("%w: %w: %w", hsm.ErrBusy, signqueue.ErrNotSent, err)
		}
		defer requesttime.Begin(ctx, requesttime.KeyStore).End()
		inDevice, cancel := context.WithTimeout(context.WithoutCancel(ctx), j.limit-(s.Elapsed()-j.ReceivedAt))
		defer cancel()
		return fn(inDevice)
	})
}

// enqueue gives j a ticket, which the caller must close, unless the key store has no time for it.
func (s *Signer) enqueue(ctx context.Context, j *job, signatures int) (err error) {
	urgent := j.use == state.ForNode || (j.use == state.BeforeActive && j.needs == "")
	if j.use == state.ForCaller || j.use == state.ForAnybody { // other work may need this very node
		if err := s.checkSpeed(j); err != nil {
			return s.refused(j.Request, err)
		}
	}
	timeout := j.limit - (s.Elapsed() - j.ReceivedAt)
	if deadline, ok := ctx.Value(callerDeadlineKey{}).(time.Time); ok {
		timeout = min(timeout, time.Until(deadline))
	}
	j.ticket, err = s.queue.Admit(signqueue.Request{
		Principal:  j.Caller.Principal,
		Urgent:     urgent,
		Kind:       signqueue.Kind{Alg: j.alg(), SPKISize: len(j.right.Instance.SPKI), SizeClass: bits.Len(uint(j.largest / (2 * MaxMessageBytes)))},
		Signatures: signatures,
		Timeout:    timeout,
		MaxAge:     j.limit,
	})
	if err != nil {
		return s.refused(j.Request, err)
	}
	return nil
}

// signAll signs the inputs with the HSM and verifies the signatures, several at the same
// time.
func (s *Signer) signAll(ctx context.Context, j *job, items []Item, tbs [][]byte) {
	if len(items) == 1 {
		s.signOne(ctx, j, &items[0], tbs[0])
		return
	}
	open := make([]int, 0, len(items))
	for i := range items {
		if items[i].Err == nil {
			open = append(open, i)
		}
	}
	workers, fast := j.ticket.Shape()
	if fast {
		workers = fastWorkers
	}
	workers = min(cmp.Or(s.MaxWorkers, workers), len(open))
	batch, _ := s.Store.(hsm.BatchSigner)
	size := 1
	otherHash := slices.ContainsFunc(open, func(i int) bool { return items[i].Hash != j.alg().Hash() })
	if batch != nil && fast && workers > 0 && !otherHash { // one call has one algorithm
		rounds := (len(open) + workers*maxPerCall - 1) / (workers * maxPerCall) // so that every worker gets equal shares
		size = (len(open) + workers*rounds - 1) / (workers * rounds)
	}
	var wg sync.WaitGroup
	next := make(chan []int)
	for range workers {
		wg.Go(func() {
			for part := range next {
				if len(part) == 1 {
					s.signOne(ctx, j, &items[part[0]], tbs[part[0]])
				} else {
					s.signPart(ctx, j, batch, items, tbs, part)
				}
			}
		})
	}
	for part := range slices.Chunk(open, size) {
		next <- part
	}
	close(next)
	wg.Wait()
}

// signPart is signOne for several items.
func (s *Signer) signPart(ctx context.Context, j *job, batch hsm.BatchSigner, items []Item, tbs [][]byte, part []int) {
	inputs := make([][]byte, len(part))
	for n, i := range part {
		inputs[n] = tbs[i]
	}
	var signatures [][]byte
	var errs []error
	err := s.call(ctx, j, len(part), func(ctx context.Context) error {
		signatures, errs = batch.SignEach(ctx, j.ref(), inputs)
		return errors.Join(errs...)
	})
	if errors.Is(err, signqueue.ErrNotSent) {
		signatures, errs = make([][]byte, len(part)), slices.Repeat([]error{err}, len(part))
	}
	for n, i := range part {
		s.acceptSignature(j, &items[i], j.alg(), tbs[i], signatures[n], errs[n])
	}
}

func (s *Signer) signOne(ctx context.Context, j *job, item *Item, tbs []byte) {
	ref := j.ref()
	if item.Kind == lifecycle.InputDigest {
		ref.Alg, tbs = hsm.DigestInput(ref.Alg, tbs)
	}
	var sig []byte
	err := s.call(ctx, j, 1, func(ctx context.Context) (err error) {
		sig, err = s.Store.Sign(ctx, ref, tbs)
		return err
	})
	s.acceptSignature(j, item, ref.Alg, tbs, sig, err)
}

// acceptSignature checks the result of the HSM for an item.
func (s *Signer) acceptSignature(j *job, item *Item, alg lifecycle.Algorithm, tbs, sig []byte, err error) {
	fault.Reached(fault.SignSigned)
	if err != nil {
		item.Err = fmt.Errorf("sign with %s version %d: %w", j.right.Key.ID, j.right.Version.Number, err)
		return
	}
	if n := j.verifyOneIn(); n == 1 || s.verified.Add(1)%n == 0 {
		if err := hsm.VerifySignature(alg, j.right.Instance.SPKI, tbs, sig); err != nil {
			// A wrong signature can mean a wrong key or a fault attack, and an ECDSA one
			// can reveal the private key. So it is never released.
			clear(sig)
			item.Err = authority.Refuse(state.KeystoreUnavailable, "try another node, and look at this node's HSM", "the HSM gave a signature that does not verify with instance %s: nothing was released", j.right.Instance.KID)
			return
		}
	}
	item.Bytes = sig
}

// verifyOneIn returns how many signatures share one verification. The policy decides, but
// certificates and CRLs are always verified.
func (j *job) verifyOneIn() uint64 {
	if p := j.right.Key.Purpose; p == lifecycle.ForCertificate || p == lifecycle.ForSSH {
		return 1
	}
	return uint64(max(1, j.right.Key.Policy.VerifyOneIn))
}

// recordStrict records the signatures of a strict key in the log, all of the request or
// none. It returns the index of the entry, 0 if the key is not strict. After an error
// nothing of the request may be released.
func (s *Signer) recordStrict(ctx context.Context, j *job, items []Item, tbs [][]byte) (uint64, error) {
	if !j.right.Key.Policy.Strict {
		return 0, nil
	}
	g := j.group(items, tbs)
	if len(g.Items) == 0 {
		return 0, nil // nothing was signed, nothing will be released
	}
	return s.recorder.Record(ctx, g)
}
