package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A CertificateHoldout is a consumer whose machines lack a certificate's revocation, or are silent about it.
type CertificateHoldout struct {
	Consumer  *lifecycle.Consumer
	CA        lifecycle.KeyID   // that signed the certificate
	Key       lifecycle.KeyID   // for which the consumer reports: the CA, or a related key
	RevokedAt lifecycle.Instant // of the newest revocation that it lacks; 0 after a read error
	Machines  int
}

// HasRevokedCertificates reports whether a key has ever revoked a certificate, or has one on hold.
func (a *Acceptance) HasRevokedCertificates(key lifecycle.KeyID) bool {
	view := a.cluster.View
	if !signsCertificates(view.Key(key)) {
		return false
	}
	return slices.ContainsFunc(view.Versions(key), func(ver *lifecycle.Version) bool {
		return slices.ContainsFunc(view.PublicKeys(ver), func(i *lifecycle.Instance) bool {
			tally := view.CertTally(i.KID)
			return tally.Revoked+tally.Held > 0
		})
	})
}

// CertificateHoldouts returns the consumers that may still accept a revoked certificate of a CA, by name.
func (a *Acceptance) CertificateHoldouts(ca lifecycle.KeyID) []CertificateHoldout {
	return a.holdouts(a.certificateRevocations(ca))
}

// LeakedCertificates returns the required consumers that may still accept a compromised certificate two
// minutes after its revocation, by CA and name.
func (a *Acceptance) LeakedCertificates() (out []CertificateHoldout) {
	if !a.cluster.View.HasConsumers() {
		return nil
	}
	a.cluster.View.EachKey("", func(k *lifecycle.Key) bool {
		if signsCertificates(k) {
			out = append(out, a.holdouts(append(a.overdueLeaks(k.ID), a.leaksOfRevokedKeys(k.ID)...))...)
		}
		return true
	})
	return slices.DeleteFunc(out, func(h CertificateHoldout) bool { return h.Consumer.Class != lifecycle.Required })
}

func signsCertificates(k *lifecycle.Key) bool {
	return k != nil && (k.Purpose == lifecycle.ForCertificate || k.Purpose == lifecycle.ForSSH)
}

func isHoldout(m state.Verifier) bool { return !m.State.AtLeast(lifecycle.VerifierExcused) }

// holdouts counts each machine once. The revocations must be of the same CA.
func (a *Acceptance) holdouts(revocations []state.Revoked) (out []CertificateHoldout) {
	type machine struct {
		place    int
		instance string
	}
	places, counted := map[*lifecycle.Consumer]int{}, map[machine]bool{}
	for _, r := range revocations {
		for _, m := range a.cluster.View.ActiveVerifiers(r, a.cluster.Now) {
			if !isHoldout(m) {
				continue
			}
			place, known := places[m.Consumer]
			if !known {
				place = len(out)
				places[m.Consumer] = place
				out = append(out, CertificateHoldout{Consumer: m.Consumer, CA: r.Key, Key: m.Key})
			}
			h := &out[place]
			if a.unreadable == nil { // otherwise r.At may be the current time
				h.RevokedAt = max(h.RevokedAt, r.At)
			}
			if id := (machine{place, m.Instance}); !counted[id] {
				counted[id] = true
				h.Machines += m.Machines
			}
		}
	}
	slices.SortFunc(out, func(a, b CertificateHoldout) int { return cmp.Compare(a.Consumer.Name, b.Consumer.Name) })
	return out
}

// certificateRevocations returns a few revocations that stand for those of all unexpired certificates of a CA.
func (a *Acceptance) certificateRevocations(ca lifecycle.KeyID) (out []state.Revoked) {
	lists := a.changedLists(ca)
	if len(lists) == 0 {
		return nil
	}
	for _, lastChange := range lists {
		if r, found := a.newestOnList(lastChange, func(*listedCertificate) bool { return true }); found {
			out = append(out, r)
		}
	}
	for _, link := range a.linksRevokedBy(ca) {
		out = append(out, link.Revoked)
	}
	return out
}

// overdueLeaks is certificateRevocations for the compromises that are older than leakGrace. It reads no
// list that all machines have.
func (a *Acceptance) overdueLeaks(ca lifecycle.KeyID) (out []state.Revoked) {
	lists := a.changedLists(ca)
	if len(lists) == 0 {
		return nil
	}
	for _, lastChange := range lists {
		if !a.cluster.View.HasHoldout(lastChange, a.cluster.Now) {
			continue
		}
		overdue := func(e *listedCertificate) bool { return e.compromise && a.isOverdue(e.index) }
		if r, found := a.newestOnList(lastChange, overdue); found {
			out = append(out, r)
		}
	}
	for _, link := range a.linksRevokedBy(ca) {
		if link.compromise && a.isOverdue(link.CertIndex) {
			out = append(out, link.Revoked)
		}
	}
	return out
}

// leaksOfRevokedKeys returns the key pairs of a CA that were revoked for another reason, and whose
// certificate was later reported as compromised. Neither revokedLinks nor Leaked has them.
func (a *Acceptance) leaksOfRevokedKeys(key lifecycle.KeyID) (out []state.Revoked) {
	view := a.cluster.View
	if view.Issuer(key) == nil {
		return nil
	}
	for _, r := range view.KeyRevocations(key) {
		if r.Record.Reason.IsCompromise() {
			continue
		}
		leak := r.Revoked
		leak.KIDs = slices.DeleteFunc(slices.Clone(r.KIDs), func(kid string) bool { return !a.hasOverdueCompromise(view.CACertByKID(kid)) })
		if len(leak.KIDs) > 0 {
			out = append(out, leak)
		}
	}
	return out
}

// hasOverdueCompromise reports whether a certificate of ca, which may be nil, was revoked as compromised
// more than leakGrace ago.
func (a *Acceptance) hasOverdueCompromise(ca *lifecycle.CACert) bool {
	if ca == nil {
		return false
	}
	links, err := a.cluster.View.CALinks(ca)
	a.unreadable = cmp.Or(a.unreadable, err)
	return slices.ContainsFunc(links, func(l state.CALink) bool {
		r := l.Compromise()
		return r != nil && a.isOverdue(r.ListedIndex())
	})
}

// changedLists returns the last change to each revocation list of a CA, including those of the key pairs
// that it no longer publishes. It omits a key pair whose certificates have expired with its own.
func (a *Acceptance) changedLists(ca lifecycle.KeyID) (out []state.Revoked) {
	view := a.cluster.View
	for _, ver := range view.Versions(ca) {
		for _, i := range view.PublicKeys(ver) {
			tally := view.CertTally(i.KID)
			if tally.LastRealChange() == 0 {
				continue
			}
			if own := view.CACertByKID(i.KID); own == nil || tally.Lasting || !a.hasExpired(own, tally) {
				out = append(out, listRevocation(ca, i.KID, tally.LastRealChange(), a.cluster.Now))
			}
		}
	}
	return out
}

// hasExpired reports whether a CA key's certificate has expired, and no other one gives a valid chain to
// the certificates that outlast it. An imported CA may have signed such certificates.
func (a *Acceptance) hasExpired(ca *lifecycle.CACert, tally *lifecycle.CertTally) bool {
	now := a.cluster.Now
	if now <= ca.NotAfter {
		return false
	}
	if now > tally.LastNotAfter {
		return true
	}
	links, err := a.cluster.View.CALinks(ca)
	a.unreadable = cmp.Or(a.unreadable, err)
	return err == nil && allExpired(links, now)
}

func allExpired(links []state.CALink, now lifecycle.Instant) bool {
	return !slices.ContainsFunc(links, func(l state.CALink) bool { return now <= l.Own().NotAfter })
}

// newestOnList returns the newest matching revocation on a list. If the list cannot be read, its last
// change counts as one.
func (a *Acceptance) newestOnList(lastChange state.Revoked, match func(*listedCertificate) bool) (r state.Revoked, found bool) {
	kid := lastChange.KIDs[0]
	list, err := a.cluster.Lists.read(a.cluster, kid, nil)
	if err != nil {
		a.unreadable = err
		return lastChange, true
	}
	return list.newest(lastChange.Key, kid, a.cluster.Now, match)
}

// A revokedLink is the revocation of a CA certificate or cross-certificate. Unlike that of another
// certificate, it also concerns the consumers of the CAs below it.
type revokedLink struct {
	state.Revoked
	compromise bool
}

func (a *Acceptance) linksRevokedBy(ca lifecycle.KeyID) []revokedLink {
	if a.cluster.View.Issuer(ca) == nil {
		return nil
	}
	links, err := a.revokedLinks()
	a.unreadable = cmp.Or(a.unreadable, err)
	return links[ca]
}

// revokedLinks returns the unexpired revoked links by the issuer that signed them.
func (c Cluster) revokedLinks() (bySigner map[lifecycle.KeyID][]revokedLink, unreadable error) {
	bySigner = map[lifecycle.KeyID][]revokedLink{}
	for _, ca := range c.View.CACerts("") {
		revokesKey := func(r state.KeyRevocation) bool { return slices.Contains(r.KIDs, ca.KID) }
		keyRevoked := c.View.CADistrustedAt(ca) != 0 && slices.ContainsFunc(c.View.KeyRevocations(ca.Issuer), revokesKey)
		links, err := c.View.CALinks(ca)
		if err != nil {
			unreadable = err
			links = []state.CALink{c.View.CurrentLink(ca)}
		}
		for _, link := range links {
			r := link.Top().Revocation
			if r == nil || link.Signer == nil {
				continue
			}
			// The revocation of a key asks more of a verifier than that of its own certificate. It does
			// not cover an outside CA above the key.
			if keyRevoked && link.Parent() != nil {
				continue
			}
			if c.Now > link.Top().NotAfter && !c.View.CertTally(ca.KID).Lasting {
				continue
			}
			signer := link.Signer.Issuer
			revoked := state.Revoked{Key: signer, KIDs: []string{link.Signer.KID}, At: r.At, CertIndex: r.ListedIndex()}
			bySigner[signer] = append(bySigner[signer], revokedLink{revoked, r.Reason.IsCompromise()})
		}
	}
	return bySigner, unreadable
}

// leakedCertificates reports the required consumers that are late with a compromised certificate's revocation.
func (p *problems) leakedCertificates() {
	for _, h := range p.StillAccepting().LeakedCertificates() {
		con := h.Consumer
		// A finding with a key is visible only to the readers of that key.
		p.record(Problem{Code: codeLeakedCertificateTrusted, Critical: true, Key: h.Key, Hint: "chancery consumer show " + con.Name,
			Message: fmt.Sprintf("consumer %s of %s may still accept a compromised certificate of %s on %s", con.Name, con.Owner, h.CA, machineCount(h.Machines))}, con.Name, "")
	}
}

func machineCount(n int) string {
	if n == 1 {
		return "1 machine"
	}
	return fmt.Sprintf("%d machines", n)
}
