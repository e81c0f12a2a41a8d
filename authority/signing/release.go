package signing

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// shards is the number of locks that the keys share. With more, WaitForReleases takes longer. With
// fewer, signers of different keys wait for the same cache line.
const shards = 64

// releaseLocks separate release checks from WaitForReleases. verifyRelease holds the read
// lock of its key while it looks at the state. WaitForReleases takes each write lock once,
// and so knows that no check is left that uses an older state.
type releaseLocks [shards]struct {
	sync.RWMutex
	_ [40]byte // one cache line each
}

func (g *releaseLocks) of(k lifecycle.KeyID) *sync.RWMutex {
	h := uint32(2166136261) // FNV-1a
	for i := range len(k) {
		h = (h ^ uint32(k[i])) * 16777619
	}
	return &g[h%shards].RWMutex
}

// WaitForReleases returns when no release check uses a state older than v. The caller has
// published v before, so later checks use it. The wait is for reads of memory only, never
// for the HSM or a disk.
func (s *Signer) WaitForReleases(*state.View) {
	for i := range s.releaseLocks {
		s.releaseLocks[i].Lock()
		//lint:ignore SA2001 to have held it once is the purpose
		s.releaseLocks[i].Unlock()
	}
}

// release runs the release check. If it passes, the signatures may leave; otherwise they are
// wiped. Both outcomes go into the audit journal. A strict request comes with the index of
// its log entry, or with the error that prevented the entry.
func (s *Signer) release(j *job, items []Item, tbs [][]byte, entry uint64, err error) {
	fault.Reached(fault.BeforeRelease)
	var releasedAt time.Duration
	if err == nil {
		releasedAt, err = s.verifyRelease(j)
	}
	at := s.Clock()
	for i := range items {
		it := &items[i]
		if tbs[i] == nil {
			continue // was not admitted, so it has no intent
		}
		if it.Err == nil && err != nil {
			it.wipe(err)
		}
		rec := j.record(audit.SignReleased, at, tbs[i])
		if it.Err != nil {
			s.Withheld.Add(1)
			rec.Kind, rec.Allowed, rec.Detail = audit.SignRefused, false, "signed, not released: "+it.Err.Error()
		} else {
			s.Released.Add(1)
			it.ReleasedAt, it.RecordIndex = releasedAt, entry
		}
		if entry != 0 {
			rec.Index = entry
		}
		// The intent is on the disk already; the outcome follows with the next sync.
		if recErr := s.Audit.AppendAsync(rec); recErr != nil && it.Err == nil {
			it.wipe(fmt.Errorf("record a released signature: %w", recErr))
		}
	}
}

// RecordStoredRelease records that a certificate from the log is about to be returned to its requester,
// and waits until the record is on the disk. The record has no kid, because no key is used: readers
// count those with a kid as signatures, and pair each with an intent in the same journal.
func (s *Signer) RecordStoredRelease(ctx context.Context, r Request, verb string, serial lifecycle.Serial) error {
	detail := fmt.Sprintf("stored certificate %s", serial)
	if r.Caller.Shown != "" {
		detail += ": " + r.Caller.Shown
	}
	rec := audit.Record{At: s.Clock(), Kind: audit.SignReleased, Principal: r.Caller.Principal, Person: string(r.Caller.Person), Verb: verb, Key: r.Key,
		RequestID: r.ID, Remote: r.Caller.Remote, Allowed: true, Detail: detail, Index: s.Ledger.View().Position().Index}
	if _, err := s.Audit.AppendBatch(ctx, []audit.Record{rec}); err != nil {
		return fmt.Errorf("%w: %w", authority.ErrAudit, err)
	}
	return nil
}

func (it *Item) wipe(err error) {
	clear(it.Bytes)
	it.Bytes, it.Err = nil, err
}

// verifyRelease is the release check. It checks that the lease, the key and the caller still
// allow this signature, and that the request is not too old: any of that may have changed
// while the HSM signed. It holds the key's read lock and does no I/O, so WaitForReleases
// waits for microseconds.
func (s *Signer) verifyRelease(j *job) (releasedAt time.Duration, err error) {
	lock := s.releaseLocks.of(j.right.Key.ID)
	lock.RLock()
	defer lock.RUnlock()
	v := s.Ledger.View()
	if err := s.checkNode(v, &j.Request); err != nil {
		return 0, fmt.Errorf("release a signature: %w", err)
	}
	if err := s.recheckRight(v, j); err != nil {
		return 0, err
	}
	if j.checkRelease != nil {
		if err := j.checkRelease(v); err != nil {
			return 0, err
		}
	}
	fault.Reached(fault.InRelease)
	// The age is checked last, so that any time for which the process was stopped counts.
	return s.checkAge(j)
}

// AdmitRelease admits a request and returns its release check, for benchmarks. It uses no
// key, so nothing can be released.
func (s *Signer) AdmitRelease(r Request) (check func() error, err error) {
	j, err := s.admit(r)
	if err != nil {
		return nil, err
	}
	return func() error {
		_, err := s.verifyRelease(j)
		return err
	}, nil
}
