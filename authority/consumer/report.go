package consumer

import (
	"slices"
	"sort"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxRoots exceeds the size of a system's trust store.
const maxRoots = 1000

// checkReport validates the parts of a statement other than its public keys.
func checkReport(v *state.View, st *Statement) error {
	invalid := func(format string, args ...any) error { return authority.Refuse(state.Invalid, "", format, args...) }
	hasKeys := st.Digest != "" || len(st.KIDs) > 0 || st.Empty || st.Challenge != "" || st.KRLVersion != nil
	switch p := st.Probe; {
	case st.NoFiles && (st.CRLs != nil || hasKeys) || st.CRLs != nil && hasKeys:
		return invalid("report only one of public keys, crls and no_files")
	case st.NoFiles && p == nil:
		return invalid("no_files requires a probe")
	case st.CRLs != nil && v.Issuer(st.Key) == nil:
		return authority.Refuse(state.Invalid, "register the consumer for the CA, and pass the CA as --key", "%s is not a CA, so it has no CRLs", st.Key)
	case st.CRLs != nil && max(len(st.CRLs.Roots), len(st.CRLs.CRLs)) > maxRoots:
		return invalid("at most %d roots and CRLs can be reported", maxRoots)
	case st.KRLVersion != nil && v.Key(st.Key).Purpose != lifecycle.ForSSH:
		return invalid("%s is not an SSH CA, so it has no KRL", st.Key)
	case p == nil:
	case p.longestList() > lifecycle.MaxReportItems:
		return invalid("a probe can report at most %d samples and controls", lifecycle.MaxReportItems)
	case p.hasEndpoints():
		return checkEndpoints(p.Endpoints)
	case !st.isRetraction(): // ignoring only the probe could hide that the service accepts a revoked sample
		return authority.Refuse(state.Invalid, "upgrade the verifier agent on this machine", "the report was not recorded, because its probe lists no endpoints")
	}
	return nil
}

// files returns the set that a statement is about, the kids that its files prove without a
// challenge, and its report without the probe.
func (s *Service) files(v *state.View, st *Statement, previous *lifecycle.VerifierReport) (set *command.LoadedSet, proven []string, r *lifecycle.VerifierReport, err error) {
	if st.CRLs == nil && !st.NoFiles {
		if r = new(lifecycle.VerifierReport); st.KRLVersion != nil {
			r.Lists = []lifecycle.LoadedList{krlList(v, *st.KRLVersion, previous.List(""))}
		}
		set, err = s.loaded(v, st)
		return set, nil, r, err
	}
	published, err := s.Sets.Set(v, st.Key)
	if err != nil {
		return nil, nil, nil, err
	}
	if st.NoFiles {
		// A machine that retracts its files must stay in the reports on sibling CAs.
		retractsCRLs := previous.Files == lifecycle.CRLFiles
		r = &lifecycle.VerifierReport{Files: lifecycle.NoFiles, CoversSiblings: previous.CoversSiblings || retractsCRLs}
		proven = slices.DeleteFunc(slices.Clone(loadedSet(st.Key, published).KIDs), func(kid string) bool { return !st.Probe.accepts(kid) })
		kept := s.undecidedKIDs(v, st, loadedSet(st.Key, published).KIDs)
		set, err = s.sets.of(v, st.Key, slices.Compact(slices.Sorted(slices.Values(slices.Concat(proven, kept)))))
		return set, proven, r, err
	}
	check := &chainCheck{TrustStore: *st.CRLs, view: v, parentCRLs: v.ParentCRLs(), now: s.now(), previous: previous, decided: map[string]bool{}}
	r, proven = check.report(st.Key), check.kids(published)
	set, err = s.sets.of(v, st.Key, proven)
	return set, proven, r, err
}

// krlList returns which revocations a KRL contains. Its version is the Sequence of its last one.
func krlList(v *state.View, version uint64, previous *lifecycle.LoadedList) lifecycle.LoadedList {
	l, last := lifecycle.LoadedList{Number: version}, v.Position().Index
	if version > v.Sequence(last) { // this cluster has not created it
		return l
	}
	l.Index = uint64(sort.Search(int(last), func(n int) bool { return v.Sequence(uint64(n)+1) > version }))
	if previous != nil && previous.Number <= version { // a recovery renumbers the versions
		l.Index = max(l.Index, previous.Index)
	}
	return l
}

// sameEvidence reports whether two reports cover the same revocations. Either may be nil.
func sameEvidence(a, b *lifecycle.VerifierReport) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Files == b.Files && slices.Equal(a.RejectedCAs, b.RejectedCAs) && a.CoversSiblings == b.CoversSiblings && sameProbe(a.Probe, b.Probe) &&
		slices.EqualFunc(a.Endpoints, b.Endpoints, sameEndpoint) &&
		slices.EqualFunc(a.Lists, b.Lists, func(x, y lifecycle.LoadedList) bool { return x.KID == y.KID && x.Index == y.Index })
}

// predatesRevocation reports whether a key was revoked after a confirmation. The machine may have loaded
// that key in between, so only a new confirmation shows that it has not. Likewise, its rejection of a CA
// counts for no revocation once that CA has another chain, nor does that of a sample from an earlier hold.
func predatesRevocation(v *state.View, old *lifecycle.Confirmation) bool {
	hasFallen := func(s lifecycle.ProbedSample) bool { return !v.RejectionStands(s) }
	if p := old.Reported().Probe; p != nil && slices.ContainsFunc(p.Rejected, hasFallen) {
		return true
	}
	for _, e := range old.Reported().Endpoints {
		// For a certificate, sameEndpoint has compared the entry that revoked it.
		if slices.ContainsFunc(e.Result.Rejected, func(s lifecycle.ProbedSample) bool { return s.Index == 0 && hasFallen(s) }) {
			return true
		}
	}
	hasLaterChain := func(kid string) bool {
		return old.At < v.ChainChangedAt(kid) || old.At < v.NewestPathAt(kid, v.Clock())
	}
	if slices.ContainsFunc(old.Reported().RejectedCAs, hasLaterChain) {
		return true
	}
	return slices.ContainsFunc(v.KeyRevocations(old.Key), func(r state.KeyRevocation) bool { return old.At < r.At })
}

// reportWeight is the most that a report adds to an entry, in bytes.
func reportWeight(r *lifecycle.VerifierReport) int {
	if r == nil {
		return 0
	}
	weight := 80*(len(r.Lists)+len(r.RejectedCAs)) + 16
	if r.Probe != nil {
		weight += probeWeight(r.Probe)
	}
	for _, e := range r.Endpoints {
		weight += len(e.Target) + probeWeight(&e.Result) + sampleWeight*len(e.Valid) + len(e.Resumption) + 42
	}
	return weight
}

// sampleWeight is the largest size of an encoded lifecycle.ProbedSample.
const sampleWeight = 160

func probeWeight(p *lifecycle.ProbeResult) int {
	return 48*(len(p.RefusedKeys)+len(p.Withdrawn)) + sampleWeight*(len(p.Accepted)+len(p.Rejected)) + len(p.Inconclusive) + 32
}
