//go:build unix

package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
)

// job is one call with its own buffer.
type job struct {
	kind   kind
	call   uint64
	ctx    *deadline
	ref    hsm.Ref // to sign with
	input  []byte  // to sign
	buffer []byte
}

var jobs = sync.Pool{New: func() any { return new(job) }}

// reset prepares a finished job for reuse. It drops a large buffer, which a busy pool would
// retain forever.
func (j *job) reset() {
	j.ctx, j.ref, j.input = nil, hsm.Ref{}, nil
	if cap(j.buffer) > keepBuffer {
		j.buffer = nil
	}
}

// take passes a call to a worker.
func (s *server) take(f frame) error {
	if !s.opened.Load() {
		return fmt.Errorf("%w: it is not open yet", hsm.ErrUnavailable)
	}
	j := jobs.Get().(*job)
	j.kind, j.call = f.kind, f.call
	if len(f.payload) > readBuffer { // the reader does not reuse the buffer of such a frame
		j.buffer = f.payload
	} else {
		j.buffer = append(j.buffer[:0], f.payload...)
	}
	var left time.Duration
	if f.kind == kindSign || f.kind == kindSignEach {
		var err error
		if left, j.ref, j.input, err = parseSign(j.buffer); err != nil {
			return err
		}
	}
	j.ctx = newDeadline(left)
	s.mu.Lock()
	s.calls[j.call] = j.ctx
	s.mu.Unlock()
	select {
	case s.jobs <- j:
		return nil
	default:
	}
	if s.workers >= s.bound {
		s.forget(j.call)
		return hsm.ErrBusy
	}
	s.workers++
	go s.work(j)
	return nil
}

func (s *server) work(j *job) {
	for ; ; j = <-s.jobs {
		switch j.kind {
		case kindSign:
			s.sign(j)
		case kindSignEach:
			s.signEach(j)
		default:
			s.execute(j)
		}
		j.reset()
		jobs.Put(j)
	}
}

func (s *server) sign(j *job) {
	signature, err := s.store.Sign(j.ctx, j.ref, j.input)
	s.forget(j.call)
	if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, hsm.ErrBusy) && !errors.Is(err, hsm.ErrUnavailable) {
		// The deadline expired on the way to the driver. For the caller that is part of the queue.
		err = fmt.Errorf("%w: %w", hsm.ErrBusy, err)
	}
	if err != nil {
		s.fail(j.call, err)
		return
	}
	s.publish()
	s.tell(kindDone, j.call, signature)
}

// execute handles a call other than a signature.
func (s *server) execute(j *job) {
	var r request
	var out result
	err := json.Unmarshal(j.buffer, &r)
	if err == nil {
		if r.Left > 0 {
			j.ctx.within(r.Left)
		}
		err = s.call(j, &r, &out)
	}
	s.forget(j.call)
	if err != nil {
		s.fail(j.call, err)
		return
	}
	s.publish()
	b, err := json.Marshal(&out)
	if err == nil && len(b) > maxFrame-headerBytes {
		err = fmt.Errorf("%w: an answer of %d MiB is more than fits", hsm.ErrUnavailable, len(b)>>20)
	}
	if err != nil {
		s.fail(j.call, err)
		return
	}
	s.tell(kindDone, j.call, b)
}

func (s *server) call(j *job, r *request, out *result) (err error) {
	one := func(o hsm.Object) { out.Objects = objectsOf([]hsm.Object{o}) }
	switch j.kind {
	case kindGenerate:
		var o hsm.Object
		o, err = s.store.Generate(j.ctx, r.spec())
		one(o)
	case kindFind:
		var o hsm.Object
		o, err = s.store.Find(j.ctx, r.ID)
		one(o)
	case kindInventory:
		var all []hsm.Object
		all, err = s.store.Inventory(j.ctx)
		out.Objects = objectsOf(all)
	case kindDestroy:
		err = s.store.Destroy(j.ctx, r.ID, r.SPKI)
	case kindProbe:
		p, ok := s.store.(hsm.Prober)
		if !ok {
			return fmt.Errorf("%w: the driver cannot be examined", errors.ErrUnsupported)
		}
		report, err := p.Probe(j.ctx)
		out.Report = &report
		if err != nil {
			f := describe(err)
			out.Failure = &f
		}
	case kindTimeSignature:
		out.Took, err = hsm.TimeSignature(j.ctx, s.store)
	case kindNote, kindSetNote:
		k, ok := s.store.(hsm.NoteKeeper)
		if !ok {
			return hsm.ErrNoNotes
		}
		if j.kind == kindSetNote {
			return k.SetNote(j.ctx, r.Note)
		}
		out.Note, err = k.Note(j.ctx)
	case kindTransportKey, kindTransportKeys, kindDestroyTransportKey, kindDeal, kindReceive, kindLocate:
		err = s.callCustodian(j, r, out)
	case kindIdentityKeys, kindCreateIdentityKey:
		err = s.callIdentityKeeper(j, out)
	case kindClose:
		err = s.store.Close()
	default:
		err = fmt.Errorf("%w: of kind %d", errFrame, j.kind)
	}
	return err
}
