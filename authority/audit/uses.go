package audit

import "time"

// Use counts the records about one key pair since the journal was opened, up to some line.
// Intents - Released - Refused is the number of uses without an outcome on the disk. They are
// still in progress, or their outcome was lost in a crash, and the signature may have been
// released.
type Use struct {
	Key      string
	Version  uint64
	KID      string
	Intents  uint64
	Released uint64
	Refused  uint64
	LastAt   time.Time // of the newest intent, except for canaries
}

// Open returns the number of uses without an outcome.
func (u *Use) Open() uint64 { return u.Intents - u.Released - u.Refused }

// use is the part of a record that is needed to count it.
type use struct {
	kind    Kind
	key     string
	version uint64
	kid     string
	at      time.Time
	canary  bool
}

// countable reports whether the record is about a use of a key pair. Requests that were
// refused earlier name no key pair.
func (r *Record) countable() bool {
	if r.KID == "" {
		return false
	}
	return r.Kind == SignIntent || r.Kind == SignReleased || r.Kind == SignRefused
}

// count counts the records of a batch after it was synced. The caller holds j.mu.
func (j *Journal) count(batch []*waiter) {
	for _, w := range batch {
		for i := range w.uses {
			n := &w.uses[i]
			u := j.uses[n.kid]
			if u == nil {
				u = &Use{Key: n.key, Version: n.version, KID: n.kid}
				j.uses[n.kid] = u
			}
			switch n.kind {
			case SignIntent:
				u.Intents++
				if !n.canary {
					u.LastAt = n.at
				}
			case SignReleased:
				u.Released++
			case SignRefused:
				u.Refused++
			}
		}
	}
}

// Uses returns, for every key pair that was used since the journal was opened, the counts of
// the lines after since and up to head. The results belong together: if a key was used before
// the call, its intent is counted.
func (j *Journal) Uses() (since, head Head, counts []Use) {
	j.mu.Lock()
	defer j.mu.Unlock()
	counts = make([]Use, 0, len(j.uses))
	for _, u := range j.uses {
		counts = append(counts, *u)
	}
	return j.opened, Head{Seq: j.headSeq, Hash: string(j.headHash[:])}, counts
}

// UseOf returns the counts of one key pair since the journal was opened.
func (j *Journal) UseOf(kid string) Use {
	j.mu.Lock()
	defer j.mu.Unlock()
	if u := j.uses[kid]; u != nil {
		return *u
	}
	return Use{KID: kid}
}

// Oldest returns the number of the first record in the journal, and the time when its segment
// began. The number is 1 unless older segments were pruned or moved away, and 0 if there is no record
// yet.
func (j *Journal) Oldest() (seq uint64, begunAt time.Time, err error) {
	list, err := listSegments(j.dir)
	if err != nil || len(list) == 0 {
		return 0, time.Time{}, err
	}
	h, err := firstLine(j.dir, list[0])
	return h.firstSeq, h.at, err
}

// PrunedThrough returns the time of the newest record that Prune has deleted, or zero.
func (j *Journal) PrunedThrough() (time.Time, error) {
	start, err := readStart(j.dir)
	return start.PrunedThrough, err
}
