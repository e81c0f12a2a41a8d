package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Revocations is what one request has revoked. Its methods select from state.View.Verifiers, and use the
// log's clock, so that all nodes agree.
type Revocations []state.Revoked

// RevokedKeysOf returns what a key revocation revoked.
func RevokedKeysOf(v *state.View, o state.Outcome) Revocations {
	keys := v.RevokedVersions(o.Key, o.Versions)
	for _, own := range v.KeyRevocations(keys.Key) {
		if own.Record.Index == o.Index && own.Node != "" { // other nodes' key pairs may stay published
			keys = v.RevokedKeys(keys.Key, func(r *state.KeyRevocation) bool { return r.Node == own.Node && r.Record.Index >= own.Record.Index })
		}
	}
	return Revocations{keys}
}

// RevokedCertificatesOf returns what a certificate revocation revoked, by issuer. A compromise also
// revokes certificates of other issuers, and a CA certificate takes its key with it. entry has the index,
// time, certificates and testability of the revocation, and kids has the CA keys whose lists it changed.
func RevokedCertificatesOf(v *state.View, entry state.Revoked, kids map[string]bool) (revoked Revocations, known bool) {
	for _, kid := range slices.Sorted(maps.Keys(kids)) {
		ver := v.VersionByKID(kid)
		if ver == nil {
			return nil, false
		}
		n := slices.IndexFunc(revoked, func(r state.Revoked) bool { return r.Key == ver.Key })
		if n < 0 {
			n = len(revoked)
			revoked = append(revoked, state.Revoked{Key: ver.Key, At: entry.At, CertIndex: entry.CertIndex, Untestable: entry.Untestable,
				Certificates: entry.Certificates, URLGroups: entry.URLGroups})
		}
		revoked[n].KIDs = append(revoked[n].KIDs, kid)
	}
	for _, ca := range v.CACerts("") {
		if r := ca.Revocation; r != nil && r.Index == entry.CertIndex && kids[v.CurrentLink(ca).Own().ID.KID] {
			revoked = append(revoked, state.Revoked{Key: ca.Issuer, KIDs: []string{ca.KID}, At: r.At})
		}
	}
	return revoked, len(kids) > 0
}

// CertificatesRevokedBy returns a value for state.Revoked.Certificates that has what a request revoked with
// a log entry. It returns nil if they are too many or cannot be read, which asks more of a probe.
func CertificatesRevokedBy(v *state.View, index uint64, requestID string) (certificates []state.RevokedCertificate) {
	var serials []lifecycle.Serial
	untracked := false
	err := v.EachLeafOf(index, func(l *state.Leaf) {
		if l.Kind == state.EventCertRevoked && l.RequestID == requestID {
			serials = append(serials, l.Serials...)
			untracked = untracked || len(l.Untracked) > 0
		}
	})
	if err != nil || untracked || len(serials) > maxNamedCertificates {
		return nil
	}
	rows, err := v.CertificatesOf(serials)
	if err != nil {
		return nil
	}
	for _, row := range rows {
		if row == nil || row.Revocation == nil {
			return nil
		}
		certificates = append(certificates, state.RevokedCertificate{KID: row.IssuerKID, Serial: row.Serial.String(),
			Index: row.Revocation.ListedIndex(), NotAfter: row.NotAfter})
	}
	return certificates
}

// Holdouts returns each consumer that may still accept any of it, once.
func (revoked Revocations) Holdouts(v *state.View) (out []state.ConsumerStatus) {
	for _, r := range revoked {
		for _, h := range v.Holdouts(r, v.Clock()) {
			if !slices.ContainsFunc(out, func(o state.ConsumerStatus) bool { return o.Consumer == h.Consumer }) {
				out = append(out, h)
			}
		}
	}
	return out
}

// Unconfirmed returns the holdouts that are required. The revocation is confirmed once there is none.
func (revoked Revocations) Unconfirmed(v *state.View) []state.ConsumerStatus {
	return slices.DeleteFunc(revoked.Holdouts(v), func(h state.ConsumerStatus) bool { return h.Consumer.Class != lifecycle.Required })
}

// Machines returns the state of every machine. required reports whether one belongs to a required consumer,
// and lastAt is when such a machine last reported or was excused.
func (revoked Revocations) Machines(v *state.View) (machines []state.Verifier, required bool, lastAt lifecycle.Instant) {
	for _, r := range revoked {
		machines = append(machines, v.Verifiers(r, v.Clock())...)
	}
	for _, m := range machines {
		if m.Consumer.Class == lifecycle.Required {
			required = true
			lastAt = max(lastAt, m.At, v.ExcusedAt(m))
		}
	}
	return machines, required, lastAt
}

// WhyTestsHaveOtherURLs is state.View.WhyTestsHaveOtherURLs for the consumers of those machines that are not tested.
func (revoked Revocations) WhyTestsHaveOtherURLs(v *state.View, machines []state.Verifier) string {
	checked := map[*lifecycle.Consumer]bool{}
	for _, m := range machines {
		if m.State == lifecycle.VerifierTested || checked[m.Consumer] {
			continue
		}
		checked[m.Consumer] = true
		for _, r := range revoked {
			if why := v.WhyTestsHaveOtherURLs(r, m.Consumer.Name, v.Clock()); why != "" {
				return why
			}
		}
	}
	return ""
}

// TestProgress is how far the probes of the required consumers have tested a revocation.
type TestProgress struct {
	Untested   []state.Verifier  // one machine for each revocation, consumer and key
	LastAt     lifecycle.Instant // of the last test or excusal
	Untestable string            // why waiting would not help; if it is set, the other fields are empty
}

// TestProgress returns which machines have yet to be tested. whyUntestable returns "" if a machine can be.
func (revoked Revocations) TestProgress(v *state.View, whyUntestable func(state.Revoked, state.Verifier) (string, error)) (p TestProgress, _ error) {
	required := false
	for _, r := range revoked {
		var last state.Verifier
		for _, m := range v.Verifiers(r, v.Clock()) {
			if m.Consumer.Class != lifecycle.Required {
				continue
			}
			p.LastAt = max(p.LastAt, v.ExcusedAt(m))
			if m.Consumer.RetiredAt != 0 || isRetired(v, m) {
				continue
			}
			required = true
			p.LastAt = max(p.LastAt, m.TestedAt)
			if why := whyNeverAccepted(v, r, m); why != "" {
				return TestProgress{Untestable: why}, nil
			}
			if m.State == lifecycle.VerifierTested || (m.Consumer == last.Consumer && m.Key == last.Key) {
				continue
			}
			if why, err := whyUntestable(asConcerns(r, m.Consumer), m); why != "" || err != nil {
				return TestProgress{Untestable: why}, err
			}
			last = m
			p.Untested = append(p.Untested, m)
		}
	}
	if !required {
		return TestProgress{Untestable: "it concerns no machine of a required consumer"}, nil
	}
	return p, nil
}

// asConcerns returns a revocation without the obstacle that does not apply to a verifier of clients.
func asConcerns(r state.Revoked, c *lifecycle.Consumer) state.Revoked {
	switch {
	case r.Untestable != state.AlsoForServers:
	case c.ClientsOnly:
		r.Untestable = ""
	default:
		r.Untestable += "; if a consumer verifies only clients, record that with chancery consumer register NAME --replace ... --clients-only"
	}
	return r
}

// whyNeverAccepted returns "" unless a machine has rejected a certificate that does not count, and no other
// certificate is about to test it.
func whyNeverAccepted(v *state.View, r state.Revoked, m state.Verifier) string {
	if !m.NeverAccepted || v.TestIdentity(m.Consumer.Name) != nil || asConcerns(r, m.Consumer).Untestable != "" {
		return ""
	}
	for _, e := range v.Confirmation(m.Consumer.Name, m.Key, m.Instance).Reported().Endpoints {
		awaitsRejection := func(s lifecycle.ProbedSample) bool {
			isRejected := slices.ContainsFunc(e.Result.Rejected, func(rejected lifecycle.ProbedSample) bool { return rejected.Serial == s.Serial })
			return !isRejected && slices.Contains(r.KIDs, s.KID) && s.CoversBefore > r.CertIndex && isRevoked(v, s.Serial)
		}
		if slices.ContainsFunc(e.Valid, awaitsRejection) {
			return ""
		}
	}
	return "a service rejected another revoked certificate, but was never seen to accept that one first, so it may have cached this one as valid; " +
		"give its consumer a test identity with chancery consumer register NAME --replace ... --probe-as NAME"
}

func isRevoked(v *state.View, text string) bool {
	serial, _ := lifecycle.ParseSerial(text) // no row has the zero serial
	cert, err := v.Certificate(serial)
	return err == nil && cert != nil && cert.Revocation != nil
}

// isRetired also covers a machine that is loaded, because it dropped the key before its retirement.
func isRetired(v *state.View, m state.Verifier) bool {
	row := v.Confirmation(m.Consumer.Name, m.Key, m.Instance)
	return m.State == lifecycle.VerifierExcused || (row != nil && row.RetiredAt != 0)
}

// WithdrawCommands returns the commands that unpublish the revoked versions of a JWT or artifact key.
func (revoked Revocations) WithdrawCommands(v *state.View) (commands []string) {
	for _, r := range revoked {
		for _, kid := range r.KIDs {
			ver := v.VersionByKID(kid)
			if ver != nil && ver.State == lifecycle.Deactivated && ver.Revocation != nil && awaitsWithdrawal(v, ver) {
				commands = append(commands, fmt.Sprintf("chancery rotation skip %s --version %d --gate %s --comment TEXT", ver.Key, ver.Number, lifecycle.GateWithdraw))
			}
		}
	}
	return slices.Compact(commands)
}

func awaitsWithdrawal(v *state.View, ver *lifecycle.Version) bool {
	return v.Key(ver.Key).Purpose.HasSamples() && ver.InTrustSet()
}

// RevocationsOf returns the revocation of a certificate, or else those of the CAs above it. own is nil unless
// the certificate itself is revoked. The key pair id.KID must exist.
func (v *Validity) RevocationsOf(id lifecycle.UntrackedID, own *lifecycle.CertRevocation) ([]state.KeyRevocation, error) {
	view := v.cluster.View
	signer := view.VersionByKID(id.KID)
	if own != nil {
		r := certificateRevocation(signer, id.KID, own)
		serial, _ := lifecycle.SerialOf(id.Serial.Bytes()) // no row has the zero serial
		row, err := view.Certificate(serial)
		if row != nil && row.IssuerKID == id.KID {
			r.Certificates = []state.RevokedCertificate{revokedCertificate(id.KID, id.Serial, r.CertIndex, row.NotAfter)}
		}
		return []state.KeyRevocation{r}, err
	}
	if ca := view.CACertByKID(id.KID); ca != nil {
		return v.chainRevocations(ca, id)
	}
	return revocationsOfKID(view, signer.Key, id.KID), nil // an SSH CA has no chain
}

// chainRevocations returns the revocations of the CA keys and CA certificates that were delivered with
// the certificate id.
func (v *Validity) chainRevocations(ca *lifecycle.CACert, id lifecycle.UntrackedID) (found []state.KeyRevocation, err error) {
	view := v.cluster.View
	serial, _ := lifecycle.SerialOf(id.Serial.Bytes()) // no row has the zero serial
	row, err := view.Certificate(serial)
	if err != nil {
		return nil, err
	}
	if row != nil && row.IssuerKID != id.KID {
		row = nil
	}
	for _, link := range v.DeliveredChain(ca, row) {
		revocations := revocationsOfKID(view, link.CA.Issuer, link.CA.KID)
		// The revocation of a CA is confirmed only once verifiers reject all its certificates.
		covered := view.CADistrustedAt(link.CA) != 0 && len(revocations) > 0
		if r := link.Top().Revocation; r != nil && link.Signer != nil && !covered {
			revocations = append(revocations, certificateRevocation(view.VersionByKID(link.Signer.KID), link.Signer.KID, r))
		}
		for _, r := range revocations {
			if !slices.ContainsFunc(found, func(o state.KeyRevocation) bool { return o.Key == r.Key && o.Record.Index == r.Record.Index }) {
				found = append(found, r)
			}
		}
	}
	return found, v.Err()
}

// certificateRevocation describes the revocation of a certificate that a key pair of signer has signed.
func certificateRevocation(signer *lifecycle.Version, kid string, r *lifecycle.CertRevocation) state.KeyRevocation {
	return state.KeyRevocation{Revoked: state.Revoked{Key: signer.Key, KIDs: []string{kid}, At: r.At, CertIndex: r.ListedIndex()}, Versions: []uint64{signer.Number},
		Record: &lifecycle.Revocation{Reason: r.Reason, At: r.At, By: r.By, CompromisedSince: r.InvalidityAt, Comment: r.Comment, Index: r.Index}}
}

func revocationsOfKID(v *state.View, key lifecycle.KeyID, kid string) []state.KeyRevocation {
	return slices.DeleteFunc(v.KeyRevocations(key), func(r state.KeyRevocation) bool { return !slices.Contains(r.KIDs, kid) })
}
