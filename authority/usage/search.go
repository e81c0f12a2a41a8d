package usage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Limits of one answer, which has to fit a message between nodes.
const (
	MaxEntries  = 200 // released signatures on a page, some 450 bytes each
	maxOpen     = 50  // open uses listed; the count is of all
	maxCallers  = 200 // callers told apart; the rest is counted together
	maxOpenUses = 100_000
	maxDays     = 400 // counted, the newest ones
	// SearchTimeout bounds the reading of one node's journal.
	SearchTimeout = 8 * time.Second
	// canaryTimeout bounds the reading of sealed segments for canaries, which their summaries do not count.
	canaryTimeout = time.Second
)

// Query is a question to one node.
type Query struct {
	Key      string    `json:"key"`
	Version  uint64    `json:"version,omitempty"` // 0 = all
	KID      string    `json:"kid,omitempty"`     // "" = all
	Since    time.Time `json:"since,omitzero"`    // at or after, by the asked node's clock
	Until    time.Time `json:"until,omitzero"`    // before
	AfterSeq uint64    `json:"after_seq,omitempty"`
	Limit    int       `json:"limit"`            // signatures listed, at most MaxEntries
	Summary  bool      `json:"summary"`          // count everything in the range, not only what is listed
	ByDay    bool      `json:"by_day,omitempty"` // with Summary: count each day too

	// Canaries, with Summary, also counts how many signatures were canaries.
	Canaries bool `json:"canaries,omitempty"`
}

// Entry is one use of a key.
type Entry struct {
	Seq       uint64           `json:"seq"`
	At        time.Time        `json:"at"`
	Node      lifecycle.NodeID `json:"node"`
	Version   uint64           `json:"version"`
	KID       string           `json:"kid"`
	Caller    string           `json:"caller"`
	Digest    string           `json:"digest"` // of what was signed, hex
	RequestID string           `json:"request_id"`
	Remote    string           `json:"remote,omitempty"`
	Index     uint64           `json:"index"` // strict keys: the entry it stands in; else the state it was admitted on
	Verb      string           `json:"verb"`
	Hash      string           `json:"hash"` // of its line in the journal
}

// CallerCount is what one caller had signed.
type CallerCount struct {
	Caller   string `json:"caller"`
	Released uint64 `json:"released"`
	Open     uint64 `json:"open,omitempty"`
}

// DayCount is what was released on one day, by UTC.
type DayCount struct {
	Day      string `json:"day"` // as 2006-01-02
	Released uint64 `json:"released"`
	Canaries uint64 `json:"canaries,omitempty"` // the part of Released that is known to be canaries
}

// Answer is what one node's journal says.
type Answer struct {
	Released  uint64        `json:"released"`       // in the range; with Summary
	Open      uint64        `json:"open"`           // uses in the range whose outcome is not on the disk
	Callers   []CallerCount `json:"callers"`        // by number, most first
	Others    uint64        `json:"others"`         // released for callers who are not listed
	Days      []DayCount    `json:"days,omitempty"` // with ByDay: those on which it signed, oldest first
	Entries   []Entry       `json:"entries"`        // released, oldest first
	OpenUses  []Entry       `json:"open_uses"`
	Next      uint64        `json:"next"`       // AfterSeq of the next page, 0 = no more
	FirstAt   time.Time     `json:"first_at"`   // when the journal's oldest part was begun
	FirstSeq  uint64        `json:"first_seq"`  // the first line in it, 1 unless parts were moved away
	Through   time.Time     `json:"through"`    // everything recorded before was looked at
	HeadSeq   uint64        `json:"head_seq"`   // the journal's last line
	HeadHash  string        `json:"head_hash"`  // likewise
	Cut       string        `json:"cut"`        // why it stopped before the end, "" = it did not
	Rewritten string        `json:"unreadable"` // why the journal cannot be believed from Through on, "" = its chain holds

	// PrunedThrough is the time of the newest record that audit_retention has deleted. From format 5 on.
	PrunedThrough time.Time `json:"pruned_through,omitzero"`

	// With Query.Canaries, these are the parts of Released that are canaries, and that were not checked.
	Canaries  uint64 `json:"canaries,omitempty"`
	Unchecked uint64 `json:"unchecked,omitempty"`
	// CallerCanaries has the canaries of each of Callers.
	CallerCanaries map[string]uint64 `json:"caller_canaries,omitempty"`
}

// Search reads this node's journal, without delaying signatures. It checks the hash chain
// of the records that it reads, and relies on the summaries of sealed segments for the others.
func Search(ctx context.Context, j *audit.Journal, node lifecycle.NodeID, ask Query, now time.Time) (Answer, error) {
	if err := lifecycle.CheckName("key", ask.Key); err != nil {
		return Answer{}, fmt.Errorf("search the journal: %w", err)
	}
	if ask.Limit < 0 || ask.Limit > MaxEntries {
		return Answer{}, fmt.Errorf("search the journal: a page has at most %d signatures", MaxEntries)
	}
	ctx, cancel := context.WithTimeout(ctx, SearchTimeout)
	defer cancel()
	_, head, _ := j.Uses()
	s := &search{ask: ask, node: node, open: map[signatureID][]Entry{}, callers: map[string]*CallerCount{}, days: dayCounts{}, began: time.Now(),
		out: Answer{Through: now, HeadSeq: head.Seq, HeadHash: head.Hash, Callers: []CallerCount{}, CallerCanaries: map[string]uint64{}, Entries: []Entry{}, OpenUses: []Entry{}}}
	// Intents are looked for from before the range: their outcomes stand in it.
	filter := audit.Filter{Key: ask.Key, Version: ask.Version, KID: ask.KID, AfterSeq: ask.AfterSeq}
	if !ask.Since.IsZero() {
		filter.Since = ask.Since.Add(-time.Minute)
	}
	if !ask.Summary {
		filter.Until = ask.Until // only open uses depend on later records
	}
	reached, err := j.Scan(ctx, filter, s)
	if err != nil && ctx.Err() == nil {
		return Answer{}, fmt.Errorf("search the journal: %w", err)
	}
	if err != nil {
		s.out.Cut = "it is large, and was read no further in the time there is: ask for less, with a later --since"
		if s.out.Rewritten == "" {
			s.out.Through = reached
		}
	}
	// These are read last, so that they cover segments that were deleted during the scan.
	s.out.FirstSeq, s.out.FirstAt, err = j.Oldest()
	if err != nil && !errors.Is(err, audit.ErrBroken) { // the scan has reported damage in the range
		return Answer{}, fmt.Errorf("search the journal: %w", err)
	}
	if s.out.PrunedThrough, err = j.PrunedThrough(); err != nil {
		s.Broken(err)
	}
	return s.end(), nil
}

// signatureID connects an outcome with its intent.
type signatureID struct{ request, kid, digest string }

type search struct {
	ask     Query
	node    lifecycle.NodeID
	open    map[signatureID][]Entry
	opened  int
	callers map[string]*CallerCount
	days    dayCounts
	began   time.Time
	out     Answer

	countsInRange bool // the segment that is being added up lies in the range
}

// Broken implements audit.Visitor. The answer describes the first damage.
func (s *search) Broken(err error) {
	if s.out.Rewritten != "" {
		return
	}
	s.out.Rewritten = err.Error()
	if n := len(s.out.Entries); n > 0 {
		s.out.Through = s.out.Entries[n-1].At
	} else {
		s.out.Through = s.ask.Since
	}
}

// AcceptCounts implements audit.Visitor. Counts are enough for a segment outside the range, and
// for one inside it once the page is full.
func (s *search) AcceptCounts(first, last time.Time) bool {
	s.countsInRange = s.within(first) && s.within(last)
	outside := last.Before(s.ask.Since) || !s.ask.Until.IsZero() && !first.Before(s.ask.Until)
	if !outside && s.ask.Canaries && time.Since(s.began) < canaryTimeout {
		return false
	}
	return s.ask.Summary && (outside || s.countsInRange && len(s.out.Entries) == s.ask.Limit)
}

// AddReleased implements audit.Visitor.
func (s *search) AddReleased(principal, day string, count uint64) {
	if s.countsInRange {
		s.markNextPage()
		s.count(principal, DayCount{Day: day, Released: count})
		if s.ask.Canaries {
			s.out.Unchecked += count
		}
	}
}

// Record implements audit.Visitor.
func (s *search) Record(e *audit.Entry) (enough bool) {
	if e.KID == "" {
		return false
	}
	p := signatureID{e.RequestID, e.KID, e.Digest}
	switch e.Kind {
	case audit.SignIntent:
		if s.ask.Summary && s.opened < maxOpenUses {
			s.open[p] = append(s.open[p], s.entry(e))
			s.opened++
		}
		return false
	case audit.SignReleased:
		s.removeOpen(p)
		if !s.within(e.At) {
			return false
		}
		return s.released(e)
	case audit.SignRefused:
		s.removeOpen(p)
	}
	return false
}

func (s *search) removeOpen(p signatureID) {
	if list := s.open[p]; len(list) > 1 {
		s.open[p], s.opened = list[1:], s.opened-1
	} else if len(list) == 1 {
		delete(s.open, p)
		s.opened--
	}
}

func (s *search) released(e *audit.Entry) (enough bool) {
	if len(s.out.Entries) == s.ask.Limit {
		s.markNextPage()
		if !s.ask.Summary {
			return true
		}
	} else {
		s.out.Entries = append(s.out.Entries, s.entry(e))
	}
	if s.ask.Summary {
		n := DayCount{Day: e.At.UTC().Format(time.DateOnly), Released: 1}
		if s.ask.Canaries && audit.IsTestVerb(e.Verb) {
			n.Canaries = 1
		}
		s.count(e.Principal, n)
	}
	return false
}

// markNextPage notes that more signatures follow the full page.
func (s *search) markNextPage() {
	if s.ask.Limit > 0 {
		s.out.Next = s.out.Entries[s.ask.Limit-1].Seq
	}
}

func (s *search) count(principal string, n DayCount) {
	s.out.Released += n.Released
	s.out.Canaries += n.Canaries
	if s.ask.ByDay {
		s.days.add(n)
	}
	if c := s.caller(principal); c != nil {
		c.Released += n.Released
		if n.Canaries > 0 {
			s.out.CallerCanaries[principal] += n.Canaries
		}
	} else {
		s.out.Others += n.Released
	}
}

// caller returns the counts of a caller, nil if there are too many callers.
func (s *search) caller(name string) *CallerCount {
	c := s.callers[name]
	if c == nil && len(s.callers) < maxCallers {
		c = &CallerCount{Caller: name}
		s.callers[name] = c
	}
	return c
}

func (s *search) within(at time.Time) bool {
	return !at.Before(s.ask.Since) && (s.ask.Until.IsZero() || at.Before(s.ask.Until))
}

func (s *search) entry(e *audit.Entry) Entry {
	return Entry{Seq: e.Seq, At: e.At, Node: s.node, Version: e.Version, KID: e.KID, Caller: e.Principal, Digest: e.Digest, RequestID: e.RequestID,
		Remote: e.Remote, Index: e.Index, Verb: e.Verb, Hash: e.Hash}
}

// end adds the uses that stayed open, and sorts the lists.
func (s *search) end() Answer {
	for _, list := range s.open {
		for _, e := range list {
			if !s.within(e.At) {
				continue
			}
			s.out.Open++
			if c := s.caller(e.Caller); c != nil {
				c.Open++
			}
			s.out.OpenUses = append(s.out.OpenUses, e)
		}
	}
	slices.SortFunc(s.out.OpenUses, func(a, b Entry) int { return int(int64(a.Seq) - int64(b.Seq)) })
	s.out.OpenUses = s.out.OpenUses[:min(len(s.out.OpenUses), maxOpen)]
	for _, c := range s.callers {
		s.out.Callers = append(s.out.Callers, *c)
	}
	sortCallers(s.out.Callers)
	s.out.Days = sortedDays(s.days)
	return s.out
}

// dayCounts is indexed by DayCount.Day.
type dayCounts map[string]DayCount

func (d dayCounts) add(n DayCount) {
	n.Released += d[n.Day].Released
	n.Canaries += d[n.Day].Canaries
	d[n.Day] = n
}

// sortedDays are the newest of the days, oldest first.
func sortedDays(days dayCounts) (out []DayCount) {
	for _, day := range slices.Sorted(maps.Keys(days)) {
		out = append(out, days[day])
	}
	return out[max(0, len(out)-maxDays):]
}

func sortCallers(list []CallerCount) {
	slices.SortFunc(list, func(a, b CallerCount) int {
		return cmp.Or(cmp.Compare(b.Released, a.Released), strings.Compare(a.Caller, b.Caller))
	})
}
