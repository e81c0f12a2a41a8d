package consumer

import (
	"reflect"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Probe is how a running service responded to samples and controls.
type Probe struct {
	Inconclusive       string
	Accepted, Rejected []ProbedSample
	Controls           []string // kids whose control was accepted

	Age                                  lifecycle.Milliseconds
	Refused                              []ProbedSample // possibly for their names
	RefusedKeys                          []string       // trusted kids whose signatures were refused
	WithdrawnAccepted, WithdrawnRejected []string

	// Endpoints has the result for each address or command. If there is one, the other fields are ignored.
	Endpoints []Endpoint
}

// listGrace is how long a service whose agent reports no revocation list may take to load one. The shipped
// timer for crl fetch runs every minute.
const listGrace = 3 * lifecycle.Minute

// ProbedSample is a stored signature of KID or, if Serial is set, a certificate.
type ProbedSample struct{ KID, Serial string }

func (p *Probe) longestList() int {
	return max(len(p.Accepted), len(p.Rejected), len(p.Controls), len(p.Refused), len(p.RefusedKeys), len(p.WithdrawnAccepted), len(p.WithdrawnRejected))
}

// accepts reports whether the service accepted a control of kid in a conclusive probe, at every endpoint.
// p may be nil.
func (p *Probe) accepts(kid string) bool {
	if p.hasEndpoints() {
		return !slices.ContainsFunc(p.Endpoints, func(e Endpoint) bool { return !e.isConclusive() || !e.Result.accepts(kid) })
	}
	return p != nil && p.Inconclusive == "" && slices.Contains(p.Controls, kid)
}

// A roundReader interprets the probe of one statement.
type roundReader struct {
	view   *state.View
	now    lifecycle.Instant
	report *lifecycle.VerifierReport // the machine's files

	// All endpoints get the same samples, so each is read once.
	samples map[ProbedSample]*knownSample
}

type knownSample struct {
	cert   *lifecycle.Certificate   // nil for a signature
	causes []lifecycle.ProbedSample // see revocationsOf
}

// lookup returns nil if the cluster has no record of a sample.
func (r *roundReader) lookup(sample ProbedSample) (*knownSample, error) {
	if known, cached := r.samples[sample]; cached {
		return known, nil
	}
	known, err := readSample(r.view, sample)
	if err == nil {
		r.samples[sample] = known
	}
	return known, err
}

// round replaces each sample with its revocations.
func (r *roundReader) round(p *Probe) (*state.EndpointRound, error) {
	at := max(r.now, r.view.Clock()).Add(-p.Age)
	round := &state.EndpointRound{Round: state.ProbeRound{
		Inconclusive:      p.Inconclusive,
		HasControl:        len(p.Controls) > 0,
		RefusedKeys:       filter(p.RefusedKeys, r.view.IsProvableKID),
		WithdrawnAccepted: filter(p.WithdrawnAccepted, r.view.IsWithdrawn),
		WithdrawnRejected: filter(p.WithdrawnRejected, r.view.IsWithdrawn),
	}}
	for n, sample := range slices.Concat(p.Accepted, p.Rejected, p.Refused) {
		known, err := r.lookup(sample)
		if err != nil {
			return nil, err
		}
		if known == nil {
			round.Inconclusive = "the cluster has no record of a sample"
			continue
		}
		causes := slices.Clone(known.causes)
		for i := range causes {
			causes[i].At = at
		}
		accepted := n < len(p.Accepted)
		if accepted && r.mayLackTestRevocation(known.cert, at) {
			causes = slices.DeleteFunc(causes, func(s lifecycle.ProbedSample) bool { return s.Test })
			if at < known.cert.Revocation.At.Add(listGrace) {
				round.Undecided = append(round.Undecided, known.cert.IssuerKID)
			}
		}
		switch {
		case len(causes) == 0: // its hold was released during the probe, or the acceptance was too early
		case accepted:
			round.Accepted = append(round.Accepted, causes)
		case n < len(p.Accepted)+len(p.Rejected):
			round.Rejected = append(round.Rejected, causes)
		default:
			round.Refused = append(round.Refused, causes)
		}
	}
	return round, nil
}

// mayLackTestRevocation reports whether cert, which may be nil, is a revoked test certificate that the
// service could not be expected to reject at a time.
func (r *roundReader) mayLackTestRevocation(cert *lifecycle.Certificate, at lifecycle.Instant) bool {
	if cert == nil || !cert.Test || cert.Revocation == nil {
		return false
	}
	list := r.report.List(cert.IssuerKID)
	if cert.SSH() {
		list = r.report.List("")
	}
	if list == nil {
		return at < cert.Revocation.At.Add(listGrace)
	}
	return list.Index < cert.Revocation.ListedIndex()
}

func filter(kids []string, keep func(string) bool) (kept []string) {
	for _, kid := range kids {
		if keep(kid) {
			kept = append(kept, kid)
		}
	}
	return kept
}

// revocationsOf returns the revocations for which a verifier should reject a sample, nearest first.
func revocationsOf(v *state.View, sample ProbedSample) (causes []lifecycle.ProbedSample, known bool, err error) {
	s, err := readSample(v, sample)
	if s == nil {
		return nil, false, err
	}
	return s.causes, true, nil
}

// readSample returns nil if the cluster has no record of a sample.
func readSample(v *state.View, sample ProbedSample) (*knownSample, error) {
	if sample.Serial == "" {
		if v.VersionByKID(sample.KID) == nil {
			return nil, nil
		}
		return &knownSample{causes: []lifecycle.ProbedSample{{KID: sample.KID}}}, nil
	}
	serial, err := lifecycle.ParseSerial(sample.Serial)
	if err != nil {
		return nil, authority.Refuse(state.Invalid, "", "%v", err)
	}
	cert, err := v.Certificate(serial)
	if cert == nil || err != nil {
		return nil, err
	}
	var causes []lifecycle.ProbedSample
	if cert.Revocation != nil {
		causes = append(causes, lifecycle.ProbedSample{KID: cert.IssuerKID, Index: cert.Revocation.ListedIndex(), NotAfter: cert.NotAfter, Test: cert.Test})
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
	for n := range causes {
		causes[n].Serial = serial.String()
	}
	return &knownSample{cert, causes}, nil
}

// sameProbe reports whether two results differ only in when, and with which certificates, the service
// rejected the same revocations. Either may be nil.
func sameProbe(a, b *lifecycle.ProbeResult) bool {
	if a == nil || b == nil {
		return a == b
	}
	restA, restB := *a, *b
	restA.Rejected, restB.Rejected = nil, nil
	return reflect.DeepEqual(restA, restB) &&
		slices.EqualFunc(a.Rejected, b.Rejected, func(x, y lifecycle.ProbedSample) bool { return x.KID == y.KID && x.Index == y.Index })
}
