package health

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A move, a renewal or a new parent key replaces a CA's certificate. Servers keep sending the chain
// that came with their own certificate, so that original chain can fail while the current one works.

// originalDeadline returns when the chain that was delivered with cert fails. It returns nil if
// that chain is still the current one, or outlasts cert.
func (v *Validity) originalDeadline(cert *lifecycle.Certificate) *Deadline {
	if cert.Instance != "" || cert.NodeTLS() || cert.Profile == lifecycle.ProfileCA || cert.Profile == lifecycle.ProfileOCSP {
		return nil // the cluster serves its own certificates with the current chain
	}
	first := v.deliveredDeadline(cert)
	for _, at := range v.unappliedBindings(cert) {
		before := *cert
		before.IssuedAt = at - 1
		first = earlier(first, v.deliveredDeadline(&before))
	}
	if first == nil || first.At >= cert.NotAfter {
		return nil
	}
	d := *first
	d.Original = true
	return &d
}

// deliveredDeadline returns when the chain that was current at the issuance of cert fails, or nil if
// that chain is still the current one.
func (v *Validity) deliveredDeadline(cert *lifecycle.Certificate) (first *Deadline) {
	ca, replaced := v.cluster.View.CACertByKID(cert.IssuerKID), false
	for n := 0; ca != nil && ca.ParentKID != ca.KID && n < maxChain; n++ {
		parent := ca.ParentKID
		if old := v.deliveredWith(cert, ca); old != nil {
			parent, replaced = old.IssuerKID, true
			first = earlier(first, revocationDeadline(ca, old))
		}
		if ca = v.cluster.View.CACertByKID(parent); ca != nil && replaced {
			first = earlier(first, v.linkDeadline(ca))
		}
	}
	return first
}

// deliveredWith returns the certificate that ca had when cert was issued, or nil for its current one.
func (v *Validity) deliveredWith(cert *lifecycle.Certificate, ca *lifecycle.CACert) (last *lifecycle.Certificate) {
	if ca.Binding().Precedes(cert) {
		return nil
	}
	for _, c := range v.certificatesOfCA(ca) {
		older := c.Index < cert.Index || cert.Index == 0 && c.IssuedAt <= cert.IssuedAt // an unstored certificate has no index
		if older && boundBefore(ca, c, cert) && (last == nil || last.Index < c.Index) {
			last = c
		}
	}
	return last
}

// boundBefore reports whether c, a certificate for ca, was bound before cert was issued. A CA
// certificate is recorded first, and bound by a later entry that may never follow. If c predates the
// known bindings, it is assumed to have been bound at once.
func boundBefore(ca *lifecycle.CACert, c, cert *lifecycle.Certificate) bool {
	bindings := ca.Bindings()
	for _, b := range bindings {
		if bytes.Equal(b.Serial, c.Serial[:]) {
			return b.Precedes(cert)
		}
	}
	return !bindings[0].Precedes(c)
}

// formerDeadlines returns the deadlines that only replaced chains of ca have.
func (v *Validity) formerDeadlines(ca *lifecycle.CACert) (all []*Deadline) {
	links := Chain(v.cluster.View, ca)
	for n := 0; n < len(links); n++ {
		for _, old := range v.certificatesOfCA(links[n]) {
			if isCurrent(links[n], old) || old.NotAfter < v.cluster.Now {
				continue
			}
			all = append(all, revocationDeadline(links[n], old))
			for _, above := range Chain(v.cluster.View, v.cluster.View.CACertByKID(old.IssuerKID)) {
				if !slices.Contains(links, above) {
					links, all = append(links, above), append(all, v.linkDeadline(above))
				}
			}
		}
	}
	return slices.DeleteFunc(all, func(d *Deadline) bool { return d == nil })
}

// certificatesOfCA returns the certificates that the parents of an intermediate have issued for it.
func (v *Validity) certificatesOfCA(ca *lifecycle.CACert) []*lifecycle.Certificate {
	certs, ok := v.history[ca.KID]
	if is := v.cluster.View.Issuer(ca.Issuer); ok || is == nil || is.Kind != lifecycle.IssuingIssuer { // an SSH CA is no issuer
		return certs
	}
	for _, old := range v.cluster.View.Issuer(ca.Issuer).ExternalCerts {
		if old.KID == ca.KID && !bytes.Equal(old.DER, ca.DER) {
			certs = append(certs, v.externalCertificate(&old))
		}
	}
	facts, _ := lifecycle.ReadCertificate(ca.DER) // Apply has parsed it
	hash := sha256.Sum256(facts.SPKI)
	for c, err := range v.cluster.View.AllCertificates(state.CertQuery{SPKIHash: hash[:], Profile: lifecycle.ProfileCA}) {
		if err != nil {
			v.err = fmt.Errorf("read the CA certificates of %s: %w", ca.Issuer, err)
			break
		}
		if c.IssuedAt != 0 { // not merely announced
			certs = append(certs, c)
		}
	}
	v.history[ca.KID] = certs
	return certs
}

// externalCertificate describes a CA certificate from before a move as if it were the first record.
func (v *Validity) externalCertificate(ca *lifecycle.CACert) *lifecycle.Certificate {
	c := &lifecycle.Certificate{IssuerKID: ca.ParentKID, NotAfter: ca.NotAfter}
	r, err := v.cluster.View.Untracked(lifecycle.UntrackedID{KID: ca.ParentKID, Serial: lifecycle.NewRawSerial(ca.Serial)})
	if err != nil {
		v.err = fmt.Errorf("read the CA certificates of %s: %w", ca.Issuer, err)
	} else if r != nil {
		c.Revocation = &r.CertRevocation
	}
	return c
}

func isCurrent(ca *lifecycle.CACert, c *lifecycle.Certificate) bool {
	return bytes.Equal(ca.Serial, c.Serial[:])
}

func revocationDeadline(ca *lifecycle.CACert, c *lifecycle.Certificate) *Deadline {
	if c.Revocation == nil {
		return nil
	}
	return &Deadline{At: c.Revocation.At, Since: c.Revocation.At, Cause: CARevoked, CA: ca}
}

// originalChainProblems reports unrenewed certificates of ca whose original chain fails.
func (v *Validity) originalChainProblems(ca *lifecycle.CACert, dependents *Dependents) []Problem {
	c := v.cluster
	if c.Now > c.View.CertTally(ca.KID).LastNotAfter {
		return nil
	}
	deadlines := v.formerDeadlines(ca)
	if len(deadlines) == 0 {
		return nil
	}
	// New certificates get the current chain, so issuing does not restart the search.
	var inputs []lifecycle.Instant
	for _, link := range Chain(c.View, ca) {
		inputs = append(inputs, link.BoundAt)
	}
	for _, d := range deadlines {
		inputs = append(inputs, d.At)
	}
	cert, complete := dependents.findUnrenewed(v, searchID{ca.KID, true}, fmt.Sprint(inputs), state.MaxCertPage)
	if complete {
		return v.unstoredChainProblems(ca, deadlines)
	}
	p := Problem{Code: Unverifiable, Key: ca.Issuer, Hint: renewHint}
	if cert == nil {
		p.Message = fmt.Sprintf("still searching for certificates of %s that were issued with a chain that fails: %s", caName(ca), deadlines[0])
		return []Problem{p}
	}
	d := v.originalDeadline(cert)
	p.Deadline = d.At
	p.Message = fmt.Sprintf("certificates of %s stop verifying %s: %s", caName(ca), c.countdown(d.At), d)
	switch {
	case d.At <= c.Now:
		p = unverifiable(ca, d, renewHint)
	case d.Cause == CAKeyLost:
		p.Code, p.Critical = ReissueDeadline, d.At < c.Now.Add(lifecycle.Day)
	default:
		p.Code = CRLExpiring
	}
	return []Problem{p}
}
