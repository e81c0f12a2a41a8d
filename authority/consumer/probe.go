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
}

// ProbedSample is a stored signature of KID or, if Serial is set, a certificate.
type ProbedSample struct{ KID, Serial string }

func (p *Probe) longestList() int {
	return max(len(p.Accepted), len(p.Rejected), len(p.Controls), len(p.Refused), len(p.RefusedKeys), len(p.WithdrawnAccepted), len(p.WithdrawnRejected))
}

// accepts reports whether the service accepted a control of kid in a conclusive probe. p may be nil.
func (p *Probe) accepts(kid string) bool {
	return p != nil && p.Inconclusive == "" && slices.Contains(p.Controls, kid)
}

// round replaces each sample with its revocations. It returns nil if p is nil.
func (p *Probe) round(v *state.View, now lifecycle.Instant) (*state.ProbeRound, error) {
	if p == nil {
		return nil, nil
	}
	signs := func(kid string) bool { return slices.ContainsFunc(v.InstancesByKID(kid), v.Provable) }
	r := &state.ProbeRound{
		Inconclusive:      p.Inconclusive,
		HasControl:        len(p.Controls) > 0,
		RefusedKeys:       filter(p.RefusedKeys, signs),
		WithdrawnAccepted: filter(p.WithdrawnAccepted, v.IsWithdrawn),
		WithdrawnRejected: filter(p.WithdrawnRejected, v.IsWithdrawn),
	}
	for n, sample := range slices.Concat(p.Accepted, p.Rejected, p.Refused) {
		causes, known, err := revocationsOf(v, sample)
		for i := range causes {
			causes[i].At = max(now, v.Clock()).Add(-p.Age)
		}
		switch {
		case err != nil:
			return nil, err
		case !known:
			r.Inconclusive = "the cluster has no record of a sample"
		case len(causes) == 0: // its hold was released during the probe
		case n < len(p.Accepted):
			r.Accepted = append(r.Accepted, causes)
		case n < len(p.Accepted)+len(p.Rejected):
			r.Rejected = append(r.Rejected, causes)
		default:
			r.Refused = append(r.Refused, causes)
		}
	}
	return r, nil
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
	for n := range causes {
		causes[n].Serial = serial.String()
	}
	return causes, true, nil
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
