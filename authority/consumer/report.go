package consumer

import (
	"reflect"
	"slices"
	"sort"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxRoots exceeds the size of a system's trust store.
const maxRoots = 1000

// Probe is how a running service responded to samples and controls.
type Probe struct {
	Inconclusive       string
	Accepted, Rejected []ProbedSample
	Controls           []string // kids whose control was accepted
}

// ProbedSample is a stored signature of KID or, if Serial is set, a certificate.
type ProbedSample struct{ KID, Serial string }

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
	case v.Cluster().Format < command.Format7:
		return authority.Refuse(state.FormatTooLow, "finish the upgrade: chancery status", "the cluster cannot record probes yet")
	case max(len(p.Accepted), len(p.Rejected), len(p.Controls)) > lifecycle.MaxReportItems:
		return invalid("a probe can report at most %d samples and controls", lifecycle.MaxReportItems)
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
		r = &lifecycle.VerifierReport{Files: lifecycle.NoFiles}
		proven = slices.DeleteFunc(slices.Clone(loadedSet(st.Key, published).KIDs), func(kid string) bool { return !st.Probe.accepts(kid) })
	} else {
		check := &chainCheck{TrustStore: *st.CRLs, view: v, now: s.now(), previous: previous, decided: map[string]bool{}}
		r, proven = check.report(st.Key), check.kids(published)
	}
	set, err = s.sets.of(v, st.Key, proven)
	return set, proven, r, err
}

// accepts reports whether the service accepted a control of kid in a conclusive probe. p may be nil.
func (p *Probe) accepts(kid string) bool {
	return p != nil && p.Inconclusive == "" && slices.Contains(p.Controls, kid)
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

// probeResult converts a probe, which may be nil. An accepted sample stays on record until the service
// rejects one that covers it, or it expires. So restarting the agent without its probe hides nothing.
func probeResult(v *state.View, p *Probe, previous *lifecycle.ProbeResult, now lifecycle.Instant) (*lifecycle.ProbeResult, error) {
	r := new(lifecycle.ProbeResult)
	var cleared []lifecycle.ProbedSample // every revocation that can explain a rejection
	if p != nil {
		r.Inconclusive = p.Inconclusive
		for n, sample := range slices.Concat(p.Accepted, p.Rejected) {
			causes, known, err := revocationsOf(v, sample)
			switch {
			case err != nil:
				return nil, err
			case !known:
				r.Inconclusive = "the cluster has no record of a sample"
			case n < len(p.Accepted):
				r.Accepted = append(r.Accepted, causes...)
			case len(causes) > 0 && len(p.Controls) > 0: // the nearest cause suffices for the rejection
				r.Rejected, cleared = append(r.Rejected, lifecycle.ProbedSample{KID: causes[0].KID, Index: causes[0].Index}), append(cleared, causes...)
			}
		}
	}
	if r.Inconclusive != "" {
		r.Rejected, cleared = nil, nil
	}
	if previous != nil {
		for _, old := range previous.Accepted {
			clears := func(s lifecycle.ProbedSample) bool { return covers(s, old) }
			superseded := func(s lifecycle.ProbedSample) bool {
				return s == old || s.KID == old.KID && old.Index != 0 && s.Index != 0
			}
			if (old.NotAfter == 0 || now <= old.NotAfter) && !slices.ContainsFunc(cleared, clears) && !slices.ContainsFunc(r.Accepted, superseded) {
				if r.Accepted = append(r.Accepted, old); p != nil && r.Inconclusive == "" && len(p.Controls)+len(p.Accepted) == 0 {
					r.Inconclusive = "there is no control: issue a client certificate, and add its key to --probe-keys if you use that"
				}
			}
		}
	}
	if p != nil && previous != nil && len(r.Accepted) == 0 {
		// A revoked CA has no sample once its certificates have expired, so earlier rejections remain.
		for _, old := range previous.Rejected {
			if !slices.ContainsFunc(r.Rejected, func(s lifecycle.ProbedSample) bool { return covers(s, old) }) {
				r.Rejected = append(r.Rejected, old)
			}
		}
	}
	r.Accepted, r.Rejected = r.Accepted[:min(len(r.Accepted), lifecycle.MaxReportItems)], r.Rejected[:min(len(r.Rejected), lifecycle.MaxReportItems)]
	if !r.Failed() && len(r.Rejected) == 0 && (p == nil || len(p.Controls) == 0) {
		return nil, nil // no probe, or the cluster had no control to offer
	}
	return r, nil
}

// covers reports whether a service that rejects s also rejects other.
func covers(s, other lifecycle.ProbedSample) bool {
	return s.KID == other.KID && (s.Index == 0 || other.Index != 0 && s.Index >= other.Index)
}

// revocationsOf returns the revocations for which a verifier should reject a sample, nearest first.
func revocationsOf(v *state.View, sample ProbedSample) (causes []lifecycle.ProbedSample, known bool, err error) {
	if sample.Serial == "" {
		return []lifecycle.ProbedSample{{KID: sample.KID}}, v.VersionByKID(sample.KID) != nil, nil
	}
	serial, err := lifecycle.ParseSerial(sample.Serial)
	if err != nil {
		return nil, false, authority.Refuse(state.Invalid, "", "%v", err)
	}
	cert, err := v.Certificate(serial)
	if cert == nil || err != nil {
		return nil, false, err
	}
	if cert.Revocation != nil {
		causes = append(causes, lifecycle.ProbedSample{KID: cert.IssuerKID, Index: cert.Revocation.ListedIndex(), NotAfter: cert.NotAfter})
	}
	if cert.SSH() && slices.Contains(v.RevokedVersions(cert.Issuer, []uint64{cert.Version}).KIDs, cert.IssuerKID) {
		causes = append(causes, lifecycle.ProbedSample{KID: cert.IssuerKID})
		// A KRL that lists the certificate also lists a CA key that was revoked before it.
		if r := v.SSHCARevocation(cert.IssuerKID); r != nil && cert.Revocation != nil && cert.Revocation.ListedAfter(r) {
			slices.Reverse(causes)
		}
	}
	for _, ca := range v.CAChain(v.CACertByKID(cert.IssuerKID)) {
		if v.CADistrustedAt(ca) != 0 || v.CurrentLink(ca).Revocation() != nil {
			causes = append(causes, lifecycle.ProbedSample{KID: ca.KID})
		}
	}
	return causes, true, nil
}

// sameEvidence reports whether two reports cover the same revocations. Either may be nil.
func sameEvidence(a, b *lifecycle.VerifierReport) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Files == b.Files && slices.Equal(a.RejectedCAs, b.RejectedCAs) && reflect.DeepEqual(a.Probe, b.Probe) &&
		slices.EqualFunc(a.Lists, b.Lists, func(x, y lifecycle.LoadedList) bool { return x.KID == y.KID && x.Index == y.Index })
}

// predatesRevocation reports whether a key was revoked after a confirmation. The machine may have loaded
// that key in between, so only a new confirmation shows that it has not. Likewise, its rejection of a CA
// counts for no revocation once that CA has another chain.
func predatesRevocation(v *state.View, old *lifecycle.Confirmation) bool {
	if slices.ContainsFunc(old.Reported().RejectedCAs, func(kid string) bool { return old.At < v.ChainChangedAt(kid) }) {
		return true
	}
	return slices.ContainsFunc(v.KeyRevocations(old.Key), func(r state.KeyRevocation) bool { return old.At < r.At })
}

// reportWeight is the most that a report adds to an entry, in bytes.
func reportWeight(r *lifecycle.VerifierReport) int {
	if r == nil {
		return 0
	}
	items := len(r.Lists) + len(r.RejectedCAs)
	if p := r.Probe; p != nil {
		return 80*(items+len(p.Accepted)+len(p.Rejected)) + len(p.Inconclusive) + 32
	}
	return 72*items + 16
}
