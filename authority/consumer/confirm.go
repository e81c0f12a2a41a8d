package consumer

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Statement says which public keys an instance has loaded. The caller must be allowed to
// act for the consumer.
type Statement struct {
	Caller    authority.Caller
	RequestID string
	Consumer  string
	Instance  string
	Key       lifecycle.KeyID
	Digest    string
	KIDs      []string // of the set; nil and not Empty = the trust set as it is published
	Empty     bool
	Challenge string
	Verified  map[string][]int // kid -> good items
	Algorithm []int            // the good items of the challenge's AlgorithmTest

	KRLVersion *uint64
	Probe      *Probe

	// With either of these, the fields about public keys must be empty.
	CRLs    *TrustStore
	NoFiles bool
}

// Receipt is the answer to a statement.
type Receipt struct {
	Current      bool     // it is the trust set as it is published now
	Proven       []string // so far
	Unproven     []string // of the set: a canary can be had
	ExpiresAt    lifecycle.Instant
	Recorded     bool // false = the log had it already, with more than half of its lifetime left
	Have, Expect int  // instances that have this set

	UnprovenAlgorithm lifecycle.Algorithm // the key's next algorithm, until the instance has proven it

	Digest       string              // of the recorded set
	RevokedRoots []*lifecycle.CACert // that the instance must remove from its trust store
}

// Confirm checks and records a statement, on the leader. It checks the digest and the
// canaries first, and records all of the statement or nothing.
func (s *Service) Confirm(ctx context.Context, st Statement) (*Receipt, error) {
	if l := s.Ledger.Leadership(); !l.Self || !l.Ready {
		return nil, ledger.ErrNotLeader
	}
	r, err := s.confirm(ctx, s.Ledger.View(), &st)
	rec := audit.Record{Kind: audit.Outcome, Principal: st.Caller.Principal, Person: string(st.Caller.Person), Verb: "consumer.confirm", Key: string(st.Key), RequestID: st.RequestID,
		Remote: st.Caller.Remote, Allowed: err == nil, Detail: st.Instance}
	if err != nil {
		rec.Detail = strings.TrimSpace(st.Instance + ": " + err.Error())
	}
	if err == nil && !r.Recorded {
		return r, nil // nothing has happened
	}
	if recErr := s.Audit.AppendAsync(rec); recErr != nil && err == nil {
		s.Log.Warn("record a confirmation in the audit journal; the replicated log has it", "consumer", st.Consumer, "err", recErr)
	}
	return r, err
}

func (s *Service) confirm(ctx context.Context, v *state.View, st *Statement) (*Receipt, error) {
	con, err := authority.FindConsumer(v, st.Consumer)
	if err != nil {
		return nil, err
	}
	if err := lifecycle.CheckInstanceLabel(st.Instance); err != nil {
		return nil, authority.Refuse(state.Invalid, "", "%v", err)
	}
	if !con.Lists(st.Key) {
		return nil, notADependent(con, st.Key)
	}
	if err := checkReport(v, st); err != nil {
		return nil, err
	}
	var previous lifecycle.VerifierReport
	if old := v.Confirmation(con.Name, st.Key, st.Instance); old != nil && old.RetiredAt == 0 {
		previous = old.Reported()
	}
	set, proven, report, err := s.files(v, st, &previous)
	if err != nil {
		return nil, err
	}
	if err := checkSetSize(v, set.KIDs); err != nil { // it would make the log refuse the whole batch
		return nil, err
	}
	if err := s.addProbe(v, st, &previous, report); err != nil {
		return nil, err
	}
	item := command.ConfirmationItem{Consumer: con.Name, Instance: st.Instance}
	if err := s.addProofs(ctx, v, st, set.KIDs, &item); err != nil {
		return nil, err
	}
	for n, kid := range set.KIDs {
		if (slices.Contains(proven, kid) || st.Probe.accepts(kid)) && !slices.Contains(item.Proven, uint64(n)) {
			item.Proven = append(item.Proven, uint64(n))
		}
	}
	slices.Sort(item.Proven)
	if st.Probe.isPending() { // a rotation must wait for the service's response to the new key
		item.Proven = nil
	}
	if !sameEvidence(report, new(lifecycle.VerifierReport)) {
		item.Report = report
		if err := report.Check(); err != nil { // it would make the log refuse the whole batch
			return nil, authority.Refuse(state.Invalid, "", "%v", err)
		}
	}
	news := s.addsEvidence(v, con, set, &item)
	if news {
		if err := s.record(ctx, *set, item); err != nil {
			return nil, err
		}
	}
	return s.receipt(s.Ledger.View(), con, st, set, news)
}

func checkSetSize(v *state.View, kids []string) error {
	if limit := command.KIDLimit(v.Cluster().Format); len(kids) > limit {
		return authority.Refuse(state.Invalid, "the key has too many published versions: chancery status", "%d kids: at most %d are taken", len(kids), limit)
	}
	return nil
}

// hasKID searches an ascending list.
func hasKID(kids []string, kid string) bool {
	_, found := slices.BinarySearch(kids, kid)
	return found
}

// loaded returns the set that the statement is about, with a digest that this node
// computed.
func (s *Service) loaded(v *state.View, st *Statement) (*command.LoadedSet, error) {
	if err := lifecycle.CheckTrustSetDigest(st.Digest); err != nil {
		return nil, authority.Refuse(state.Invalid, "", "%v", err)
	}
	if err := checkSetSize(v, st.KIDs); err != nil {
		return nil, err
	}
	if st.Empty && len(st.KIDs) > 0 {
		return nil, authority.Refuse(state.Invalid, "", "the set is said to be empty, and to have %d kids", len(st.KIDs))
	}
	kids := slices.Clone(st.KIDs)
	slices.Sort(kids)
	if len(slices.Compact(slices.Clone(kids))) != len(kids) {
		return nil, authority.Refuse(state.Invalid, "", "a kid stands twice")
	}
	set, err := s.setOf(v, st, kids)
	if errors.Is(err, publish.ErrNoInstance) {
		return nil, authority.Refuse(state.UnknownKID, "chancery key show "+string(st.Key), "%v", err)
	}
	if err != nil {
		return nil, err
	}
	if set.Digest != st.Digest {
		what := "the trust set as it is published now"
		if len(kids) > 0 || st.Empty {
			what = "the canonical set of the kids named"
		}
		return nil, authority.Refuse(state.WrongDigest, "fetch the keys again, then confirm", "the digest of %s is %s, not %s: nothing was recorded", what, set.Digest, st.Digest)
	}
	return set, nil
}

func (s *Service) setOf(v *state.View, st *Statement, kids []string) (*command.LoadedSet, error) {
	if len(kids) > 0 || st.Empty {
		return s.sets.of(v, st.Key, kids)
	}
	set, err := s.Sets.Set(v, st.Key)
	if err != nil {
		return nil, err
	}
	return loadedSet(st.Key, set), nil
}

// addProofs has the canaries checked, and adds to item what the instance has proven.
func (s *Service) addProofs(ctx context.Context, v *state.View, st *Statement, kids []string, item *command.ConfirmationItem) error {
	if st.Challenge == "" {
		if len(st.Verified)+len(st.Algorithm) > 0 {
			return authority.Refuse(state.Invalid, "send the challenge that the canaries came with", "verified canaries of no challenge")
		}
		return nil
	}
	for kid := range st.Verified {
		if _, in := slices.BinarySearch(kids, kid); !in {
			return authority.Refuse(state.UnknownKID, "", "canaries of kid %.60q were verified, which the confirmed set does not have", kid)
		}
	}
	verdict, err := s.verdict(ctx, v, Answer{Challenge: st.Challenge, Consumer: st.Consumer, Instance: st.Instance, Key: st.Key, Verified: st.Verified, Algorithm: st.Algorithm})
	if err != nil {
		return err
	}
	for n, kid := range kids {
		if slices.Contains(verdict.Proven, kid) {
			item.Proven = append(item.Proven, uint64(n))
		}
	}
	item.AlgorithmOf = verdict.AlgorithmOf
	return nil
}

// addsEvidence reports whether the confirmation would change what the log knows: another
// set, a new proof, or a renewal because less than half of the lifetime is left.
func (s *Service) addsEvidence(v *state.View, con *lifecycle.Consumer, set *command.LoadedSet, item *command.ConfirmationItem) bool {
	now := s.now()
	old := v.Confirmation(con.Name, set.Key, item.Instance)
	if old == nil || !old.Standing(now) || old.Digest != set.Digest || old.Weak != item.Weak || item.AlgorithmOf > old.AlgorithmOf || now >= old.At.Add(con.Lifetime/2) {
		return true
	}
	if !sameEvidence(old.Report, item.Report) || predatesRevocation(v, old) {
		return true
	}
	probe := old.Reported().Probe
	return slices.ContainsFunc(item.Proven, func(n uint64) bool {
		refused := probe != nil && slices.Contains(probe.RefusedKeys, set.KIDs[n]) // Apply would ignore the proof
		return !hasKID(old.Proven, set.KIDs[n]) && !refused
	})
}

func (s *Service) receipt(v *state.View, con *lifecycle.Consumer, st *Statement, set *command.LoadedSet, news bool) (*Receipt, error) {
	r := &Receipt{Recorded: news, UnprovenAlgorithm: unprovenAlgorithm(v, con, st.Key, st.Instance, s.now())}
	r.Digest, r.RevokedRoots = set.Digest, revokedRoots(v, st.Key, st.CRLs)
	r.Have, r.Expect = s.counts.of(v, con, st.Key, set.Digest, s.now()), con.Expect
	if row := v.Confirmation(con.Name, st.Key, st.Instance); row != nil {
		r.Proven, r.ExpiresAt = row.Proven, row.ExpiresAt
	}
	now, err := s.Sets.Set(v, st.Key)
	if err != nil {
		return nil, err
	}
	r.Current = now.Digest == set.Digest
	for _, i := range now.Instances {
		if hasKID(set.KIDs, i.KID) && !hasKID(r.Proven, i.KID) && v.IsProvableKID(i.KID) {
			r.Unproven = append(r.Unproven, i.KID)
		}
	}
	return r, nil
}

// counts caches how many instances have loaded a set, until the state can have changed. The
// instances of a large consumer confirm at the same time, and each one would count all the
// others.
type counts struct {
	mu   sync.Mutex // owns what follows
	at   state.Position
	now  lifecycle.Instant
	have map[string]int
}

func (c *counts) of(v *state.View, con *lifecycle.Consumer, key lifecycle.KeyID, digest string, now lifecycle.Instant) int {
	name := con.Name + " " + string(key) + " " + digest
	c.mu.Lock()
	defer c.mu.Unlock()
	if at := v.Position(); c.have == nil || c.at.Index != at.Index || c.at.Epoch != at.Epoch || now < c.now || now >= c.now.Add(lifecycle.Second) {
		c.at, c.now, c.have = at, now, map[string]int{}
	}
	have, known := c.have[name]
	if !known {
		have, _ = v.ConfirmedBy(con, key, digest, now)
		c.have[name] = have
	}
	return have
}
