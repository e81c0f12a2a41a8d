package consumer

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	maxFetches      = 1000   // queued for the leader
	maxSeenFetches  = 32_768 // already sent; more than a fleet, whose repeats would otherwise fill the queue
	maxUnregistered = 1000   // unregistered clients remembered
	maxAgentLen     = 100    // of a User-Agent

	maxUnregisteredBytes = maxUnregistered << 10 // of another node's list, in JSON
)

// FetchRequest is one fetch of a trust set.
type FetchRequest struct {
	Set       *publish.TrustSet
	Unchanged bool   // it came with the matching entity tag
	Remote    string // host:port
	Agent     string // User-Agent
	Token     string // bearer token, "" = none was shown
}

// Fetch is weak evidence that a consumer has loaded a set: its credential asked for a set
// that it had already.
type Fetch struct {
	Consumer string          `json:"consumer"`
	Instance string          `json:"instance"` // its address
	Key      lifecycle.KeyID `json:"key"`
	Digest   string          `json:"digest"`
}

// Unregistered is a client that fetches a trust set and is not a registered consumer.
type Unregistered struct {
	Key     lifecycle.KeyID // "" = the well-known set
	Prefix  string
	Agent   string
	Count   uint64
	FirstAt lifecycle.Instant
	LastAt  lifecycle.Instant
}

type fetchKey struct {
	consumer, instance string
	key                lifecycle.KeyID
	digest             string
}

// fetches has the weak evidence to send, and what was sent recently. The leader also has what it
// was sent.
type fetches struct {
	taken chan struct{} // has an element when accepted has some that Run does not know of

	mu       sync.Mutex // owns what follows
	seen     map[fetchKey]lifecycle.Instant
	queue    []Fetch
	accepted []confirmation
}

type unregisteredKey struct {
	key    lifecycle.KeyID
	prefix string
}

type unregisteredFetchers struct {
	mu   sync.Mutex // owns seen
	seen map[unregisteredKey]*Unregistered
}

// NoteFetch remembers a fetch. It is called for each one, so it uses only memory and never
// fails. When memory is full it forgets fetches.
func (s *Service) NoteFetch(v *state.View, r FetchRequest) {
	if r.Token != "" {
		if c, err := authority.Authenticate(v, authority.Credential{Token: r.Token, Verifier: s.Verifier}, s.Clock()); err == nil {
			if con := v.Consumer(c.Principal); con != nil && con.RetiredAt == 0 && con.Lists(r.Set.Key) {
				s.noteConsumerFetch(con, c, r)
				return
			}
		}
	}
	s.noteUnregistered(r)
}

// noteConsumerFetch queues weak evidence, once in half of its lifetime. Required consumers
// must confirm explicitly: their fetches do not count.
func (s *Service) noteConsumerFetch(con *lifecycle.Consumer, caller authority.Caller, r FetchRequest) {
	addr, ok := address(r.Remote)
	if !r.Unchanged || con.Class == lifecycle.Required || !ok {
		return
	}
	label := addr.String()
	if label[0] == ':' {
		label = "0" + label // ::1: a label begins with a letter or digit
	}
	k := fetchKey{con.Name, InstanceOf(caller, label), r.Set.Key, r.Set.Digest}
	now := s.now()
	f := &s.fetches
	f.mu.Lock()
	defer f.mu.Unlock()
	if at, known := f.seen[k]; known && now < at.Add(con.Lifetime/2) {
		return
	}
	if len(f.queue) >= maxFetches {
		return
	}
	if len(f.seen) >= maxSeenFetches {
		clear(f.seen) // some are sent twice: the leader sees that it knows them
	}
	f.seen[k] = now
	f.queue = append(f.queue, Fetch{Consumer: con.Name, Instance: k.instance, Key: k.key, Digest: k.digest})
}

// noteUnregistered counts fetches of unregistered clients by address prefix. When there are
// too many, it forgets the one that has been silent for longest.
func (s *Service) noteUnregistered(r FetchRequest) {
	addr, ok := address(r.Remote)
	if !ok {
		return
	}
	bits := 24
	if addr.Is6() {
		bits = 56
	}
	prefix, err := addr.Prefix(bits)
	if err != nil {
		return // no address of a host
	}
	k, now := unregisteredKey{r.Set.Key, prefix.String()}, s.now()
	u := &s.unregistered
	u.mu.Lock()
	defer u.mu.Unlock()
	row := u.seen[k]
	if row == nil {
		if len(u.seen) >= maxUnregistered {
			u.forgetOldest()
		}
		row = &Unregistered{Key: k.key, Prefix: k.prefix, FirstAt: now}
		u.seen[k] = row
	}
	row.Count++
	row.LastAt, row.Agent = now, agent(r.Agent)
}

func (u *unregisteredFetchers) forgetOldest() {
	var oldest unregisteredKey
	var at lifecycle.Instant
	for k, row := range u.seen {
		if at == 0 || row.LastAt < at {
			oldest, at = k, row.LastAt
		}
	}
	delete(u.seen, oldest)
}

// UnregisteredFetchers lists them by key and address prefix.
func (s *Service) UnregisteredFetchers() []Unregistered {
	s.unregistered.mu.Lock()
	defer s.unregistered.mu.Unlock()
	out := make([]Unregistered, 0, len(s.unregistered.seen))
	for _, s := range s.unregistered.seen {
		out = append(out, *s)
	}
	slices.SortFunc(out, func(a, b Unregistered) int {
		if c := strings.Compare(string(a.Key), string(b.Key)); c != 0 {
			return c
		}
		return strings.Compare(a.Prefix, b.Prefix)
	})
	return out
}

// DecodeUnregistered reads another node's UnregisteredFetchers from JSON. That node may be
// compromised, so it rejects anything that NoteFetch would not have stored.
func DecodeUnregistered(r io.Reader) ([]Unregistered, error) {
	var list []Unregistered
	if err := json.NewDecoder(io.LimitReader(r, maxUnregisteredBytes)).Decode(&list); err != nil {
		return nil, fmt.Errorf("decode unregistered clients: %w", err)
	}
	if len(list) > maxUnregistered {
		return nil, fmt.Errorf("%d unregistered clients: at most %d are allowed", len(list), maxUnregistered)
	}
	for i, u := range list {
		if _, err := netip.ParsePrefix(u.Prefix); err != nil || u.Key != "" && lifecycle.CheckName("key", string(u.Key)) != nil {
			return nil, fmt.Errorf("unregistered client %d has an invalid address or key", i)
		}
		list[i].Agent = agent(u.Agent)
	}
	return list, nil
}

func address(remote string) (netip.Addr, bool) {
	ap, err := netip.ParseAddrPort(remote)
	if err != nil {
		return netip.Addr{}, false
	}
	return ap.Addr().Unmap().WithZone(""), true
}

// agent returns the part of a User-Agent that is safe to show on a terminal. Anybody can
// send one.
func agent(s string) string {
	if len(s) > maxAgentLen {
		s = s[:maxAgentLen]
	}
	if !lifecycle.Printable(s) {
		return ""
	}
	return s
}

// sendFetches sends what is queued to the leader, which may be this node. If it fails, the next
// fetches of these consumers are sent.
func (s *Service) sendFetches(ctx context.Context) {
	s.fetches.mu.Lock()
	queue := s.fetches.queue
	s.fetches.queue = nil
	s.fetches.mu.Unlock()
	if len(queue) == 0 {
		return
	}
	err := ledger.ErrNotLeader
	switch l := s.Ledger.Leadership(); {
	case l.Self:
		err = s.RecordFetches(queue)
	case l.Leader != "":
		err = s.Peers.ReportFetches(ctx, l.Leader, queue)
	}
	if err != nil {
		s.Log.Debug("report fetches to the leader", "err", err)
		s.fetches.forget(queue)
	}
}

// forget lets these fetches be sent again.
func (f *fetches) forget(list []Fetch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, x := range list {
		delete(f.seen, fetchKey{x.Consumer, x.Instance, x.Key, x.Digest})
	}
}

// RecordFetches queues weak evidence for the log, on the leader, where Run records it. It ignores
// fetches of a set that is no longer the published one.
func (s *Service) RecordFetches(list []Fetch) error {
	if l := s.Ledger.Leadership(); !l.Self || !l.Ready {
		return ledger.ErrNotLeader
	}
	if len(list) > maxFetches {
		return authority.Refuse(state.Invalid, "", "%d fetches: at most %d are taken", len(list), maxFetches)
	}
	v := s.Ledger.View()
	var accepted []confirmation
	for _, f := range list {
		con := v.Consumer(f.Consumer)
		if con == nil || con.RetiredAt != 0 || con.Class == lifecycle.Required || !con.Lists(f.Key) || lifecycle.CheckInstanceLabel(f.Instance) != nil {
			continue
		}
		set, err := s.Sets.Set(v, f.Key)
		if err != nil || set.Digest != f.Digest {
			continue
		}
		loaded := command.LoadedSet{Key: f.Key, Digest: set.Digest}
		for _, i := range set.Instances {
			loaded.KIDs = append(loaded.KIDs, i.KID)
		}
		item := command.ConfirmationItem{Consumer: con.Name, Instance: f.Instance, Weak: true}
		if len(loaded.KIDs) > command.KIDLimit(v.Cluster().Format) || !s.addsWeakEvidence(v, con, &loaded, &item) {
			continue
		}
		accepted = append(accepted, confirmation{loaded, item})
	}
	return s.fetches.accept(accepted)
}

func (f *fetches) accept(list []confirmation) error {
	if len(list) == 0 {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := len(f.accepted); n+len(list) > maxWaiting {
		return fmt.Errorf("%w: %d fetches wait to be recorded", ledger.ErrBusy, n)
	}
	f.accepted = append(f.accepted, list...)
	select {
	case f.taken <- struct{}{}:
	default:
	}
	return nil
}

// recordAccepted records what RecordFetches has accepted. If it fails, the evidence is lost.
func (s *Service) recordAccepted(ctx context.Context) {
	s.fetches.mu.Lock()
	left := s.fetches.accepted
	s.fetches.accepted = nil
	s.fetches.mu.Unlock()
	for len(left) > 0 && ctx.Err() == nil {
		n, weight := 0, 0
		for n < min(len(left), command.MaxConfirmations) && (n == 0 || weight+left[n].weight() <= maxBatchBytes) {
			weight += left[n].weight()
			n++
		}
		if _, err := s.recordBatch(ctx, left[:n]); err != nil {
			s.Log.Debug("record fetches", "count", n, "err", err)
		}
		left = left[n:]
	}
}

// addsWeakEvidence is addsEvidence for a fetch, which never replaces an explicit
// confirmation.
func (s *Service) addsWeakEvidence(v *state.View, con *lifecycle.Consumer, set *command.LoadedSet, item *command.ConfirmationItem) bool {
	if old := v.Confirmation(con.Name, set.Key, item.Instance); old != nil && !old.Weak && old.Standing(s.now()) {
		return false
	}
	return s.addsEvidence(v, con, set, item)
}
