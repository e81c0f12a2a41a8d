package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// crlPollInterval is how often a held request checks this node's CRLs, which arrive without a
// log entry.
const crlPollInterval = 25 * time.Millisecond

// waitLevels returns the values that ?wait= accepts for a command.
func waitLevels(k command.Kind) []authority.Level {
	levels := authority.Levels(k)
	if descriptions[k].crls != nil {
		levels = append(levels, authority.Published)
	}
	if tracksConfirmation(k) {
		levels = append(levels, authority.Confirmed)
	}
	return levels
}

// tracksConfirmation reports whether a command is confirmed as soon as verifiers drop what it revoked.
func tracksConfirmation(k command.Kind) bool {
	return descriptions[k].revokes != nil && !descriptions[k].ownLevels
}

// publication is the progress of a change towards the CRLs that this node serves.
type publication struct {
	at        lifecycle.Instant   // the newest CRL that has the change
	pending   []*lifecycle.CACert // CAs whose CRL lacks it
	external  []state.CALink      // certificates of revoked CAs that only an external parent can list
	importing bool                // more batches of an imported CRL must arrive first
}

func (p *publication) complete() bool { return len(p.pending)+len(p.external) == 0 && !p.importing }

// isExternal reports whether this cluster will never sign any of the CRLs that p waits for.
func (p *publication) isExternal(h health.Cluster) bool {
	return !p.importing && !slices.ContainsFunc(p.pending, func(ca *lifecycle.CACert) bool { return !isRevokedChain(h, ca) })
}

// isRevokedChain reports whether ca and every CA of this cluster above it are revoked, and sign no CRL.
func isRevokedChain(h health.Cluster, ca *lifecycle.CACert) bool {
	for _, link := range health.Chain(h.View, ca) {
		if h.DistrustedAt(link) == 0 || !h.CRL(link).Blocked() {
			return false
		}
	}
	return true
}

// add makes p wait for other too.
func (p *publication) add(other publication) {
	p.at = max(p.at, other.at)
	for _, ca := range other.pending {
		if !slices.Contains(p.pending, ca) {
			p.pending = append(p.pending, ca)
		}
	}
	p.external = append(p.external, other.external...)
}

// require adds the CRL of ca, which must reflect the log entry at index.
func (p *publication) require(h health.Cluster, ca *lifecycle.CACert, index uint64) {
	at := h.PublishedAt(ca.KID, index)
	if at == 0 && ca.Revocation != nil && !mayBeAccepted(h, ca) {
		at = listedAt(h, h.View.CurrentLink(ca)) // verifiers reject everything below a listed CA
	}
	if at == 0 && !slices.Contains(p.pending, ca) {
		p.pending = append(p.pending, ca)
	}
	p.at = max(p.at, at)
}

// mayBeAccepted reports whether ca has a chain that no served CRL revokes, or that is unknown.
func mayBeAccepted(h health.Cluster, ca *lifecycle.CACert) bool {
	links, err := h.View.LinksToRoots(ca, h.Now, func(l state.CALink) bool { return listedAt(h, l) != 0 })
	return err != nil || len(links) > 0
}

// listedAt returns the time of a served CRL that has revoked a link, or 0 if there is none.
func listedAt(h health.Cluster, link state.CALink) (at lifecycle.Instant) {
	for _, cert := range link.Certs {
		switch r := cert.Revocation; {
		case r == nil || r.Reason == lifecycle.CertificateHold:
		case cert.ID.KID != "":
			at = max(at, h.PublishedAt(cert.ID.KID, r.Index))
		default:
			for _, crl := range link.ParentCRLs {
				at = max(at, crl.ImportedAt)
			}
		}
	}
	return at
}

// certPublication follows a revocation or release of certificates. If kids is empty, it covers
// every CA of the issuer that has changed since.
func certPublication(h health.Cluster, o state.Outcome, kids map[string]bool) publication {
	var p publication
	for _, ca := range h.View.CACerts(o.Key) {
		if h.Now > h.View.RevocationDataUntil(ca) { // it has expired, and signs no more CRLs
			continue
		}
		if h.View.CertTally(ca.KID).LastRealChange() >= o.Index && (len(kids) == 0 || kids[ca.KID]) {
			p.require(h, ca, o.Index)
		}
	}
	return p
}

// importedCRL follows a batch of an imported CRL.
func (t *crlTracker) importedCRL(h health.Cluster) (p publication) {
	ca := h.View.CACert(t.outcome.Key, lifecycle.ImportedVersion, "")
	if ca == nil {
		return publication{importing: true}
	}
	p.require(h, ca, t.outcome.Index)
	return p
}

// caPublication follows the revocation of an issuer's key, which the CRLs of its parents publish.
func caPublication(h health.Cluster, o state.Outcome) publication {
	var p publication
	for _, ca := range h.View.CACerts(o.Key) {
		if !slices.Contains(o.Versions, ca.Version) || h.DistrustedAt(ca) == 0 {
			continue
		}
		links, err := h.View.CALinks(ca)
		if err != nil { // publication cannot be confirmed
			p.pending = append(p.pending, ca)
		}
		for _, link := range slices.Backward(links) {
			p.requireListing(h, link)
		}
	}
	return p
}

// requireListing adds what must happen before verifiers reject one link of a revoked CA.
func (p *publication) requireListing(h health.Cluster, link state.CALink) {
	listed, parent := listedAt(h, link), link.Parent()
	switch {
	case link.SelfSigned(): // a root is withdrawn from the trust bundle instead
	case h.Now > link.Own().NotAfter:
	case listed != 0:
		p.at = max(p.at, listed)
	case link.Revocation() == nil && h.View.CAKeyDistrustedAt(link.CA) == 0: // only another certificate was revoked
	case link.Kind != state.LinkCurrent && link.Signer != nil && !mayBeAccepted(h, link.Signer):
	case parent == nil:
		p.external = append(p.external, link)
	case link.Revocation() == nil: // the leader revokes it in a later entry
		p.require(h, parent, h.View.Position().Index+1)
	default:
		p.require(h, parent, link.Revocation().Index)
	}
}

// changedKIDs returns the CAs whose certificates a request changed, or nil if that is unknown.
func (c *call) changedKIDs(v *state.View, o state.Outcome, requestID string) map[string]bool {
	kids := map[string]bool{}
	var serials []lifecycle.Serial
	err := v.EachLeafOf(o.Index, func(l *state.Leaf) {
		switch {
		case l.RequestID != requestID || l.Kind != state.EventCertRevoked && l.Kind != state.EventCertReleased:
		case l.KID != "":
			kids[l.KID] = true
		default:
			serials = append(serials, l.Serials...)
		}
	})
	var certs []*lifecycle.Certificate
	if err == nil {
		certs, err = v.CertificatesOf(serials)
	}
	if err != nil {
		c.Logger.Warn("find the CRLs that a request changed", "request_id", requestID, "err", err)
		return nil
	}
	for _, cert := range certs {
		if cert == nil {
			return nil
		}
		kids[cert.IssuerKID] = true
	}
	return kids
}

// A crlTracker follows a committed request to the CRLs, and to the verifiers.
type crlTracker struct {
	call      *call
	kind      command.Kind
	outcome   state.Outcome
	requestID string
	at        lifecycle.Instant // when it was committed; only set to describe it
	kids      map[string]bool   // see changedKIDs; nil until they are needed

	testability *sample.Testability // nil until it is needed

	revoked []state.RevokedCertificate // set with testability
}

func (t *crlTracker) progress(v *state.View) publication {
	if v.Issuer(t.outcome.Key) == nil { // trust sets and SSH revocation lists are served from the state
		return publication{}
	}
	return descriptions[t.kind].crls(t, t.call.localHealth(v))
}

func (t *crlTracker) certificates(h health.Cluster) publication {
	p := certPublication(h, t.outcome, t.kids)
	if !p.complete() && t.kids == nil {
		t.kids = t.call.changedKIDs(h.View, t.outcome, t.requestID)
		p = certPublication(h, t.outcome, t.kids)
	}
	for _, pair := range keyPairsRevokedBy(h.View, t.outcome) {
		p.add(caPublication(h, asKeyRevocation(t.outcome, pair)))
	}
	return p
}

// awaitLevel is await for a command of kind k.
func (c *call) awaitLevel(k command.Kind, o state.Outcome, requestID string, l authority.Level) (*state.View, bool) {
	confirms := l == authority.Confirmed && tracksConfirmation(k)
	if !confirms && (l != authority.Published || descriptions[k].crls == nil) {
		return c.await(o, l)
	}
	if p := authority.ProposalOf(c.Service.View(), o); p != nil {
		if p.Status != lifecycle.ProposalExecuted {
			return c.Service.View(), false
		}
		o = authority.Executed(p)
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), c.hold)
	defer cancel()
	c.counters.Held.Inc()
	defer c.counters.Held.Dec()
	defer requesttime.Begin(ctx, requesttime.Excluded).End()
	tracker := &crlTracker{call: c, kind: k, outcome: o, requestID: requestID}
	if confirms {
		return c.awaitConfirmed(ctx, tracker)
	}
	for {
		v := c.Service.View()
		if p := tracker.progress(v); p.complete() && v.Position().Index >= o.Index {
			return v, true
		}
		select {
		case <-time.After(crlPollInterval):
		case <-ctx.Done():
			return v, false
		case <-c.stopping:
			return v, false
		}
	}
}

// describePublication clears op.Published while a CRL lacks the change, and explains why.
func (c *call) describePublication(op *wire.Operation, v *state.View, tracker *crlTracker) {
	if op.Published == nil || v.Issuer(tracker.outcome.Key) == nil {
		return
	}
	if c.precedesCRLs(tracker.kind, tracker.outcome) {
		markPending(op)
		return
	}
	p := tracker.progress(v)
	if blocked := c.describeBlockers(op, v, p); p.complete() {
		op.Published.At = max(op.Published.At, wire.Time(p.at))
	} else {
		markPending(op)
		op.Published.Blocked = blocked
		op.Published.External = blocked && p.isExternal(c.liveHealth(v))
	}
}

// precedesCRLs reports whether this is the first response to a certificate revocation. That precedes
// its CRL, and must not be delayed by reading the log or polling an unreachable node.
func (c *call) precedesCRLs(k command.Kind, o state.Outcome) bool {
	return descriptions[k].crlsLater && c.r.Method == http.MethodPost && !o.Replayed && c.level != authority.Published && c.level != authority.Confirmed
}

func markPending(op *wire.Operation) {
	op.Published.At, op.Published.Pending = 0, true
	op.Next = append(op.Next, "chancery wait "+op.RequestID+" --for "+wire.Published)
}

// describeBlockers adds a warning for each CRL that needs an operator, and reports whether
// there is one.
func (c *call) describeBlockers(op *wire.Operation, v *state.View, p publication) (blocked bool) {
	for _, link := range p.external {
		blocked = true
		ca, own := link.CA, link.Own()
		if link.Kind != state.LinkCurrent {
			op.Warnings = append(op.Warnings, fmt.Sprintf("an earlier certificate for the same key is valid until %s: have serial %s revoked too", own.NotAfter, own.ID.Serial))
			continue
		}
		if (health.Cluster{View: v}).SignedByFormerKit(ca) {
			op.Warnings = append(op.Warnings, fmt.Sprintf("verifiers accept CA %q (serial %x) until they remove the former kit's root, or that kit revokes the CA", ca.Subject, ca.Serial))
			continue
		}
		if !v.CertifiedByCeremony(ca.Issuer) {
			op.Warnings = append(op.Warnings, fmt.Sprintf("CA %q is on no CRL of this cluster: have the external CA revoke serial %x", ca.Subject, ca.Serial))
			continue
		}
		op.Warnings = append(op.Warnings, fmt.Sprintf("verifiers accept CA %q (serial %x) until a ceremony puts it on the root's CRL", ca.Subject, ca.Serial))
		if !slices.Contains(op.Next, health.CeremonyHint) {
			op.Next = append(op.Next, health.CeremonyHint)
		}
	}
	for _, ca := range p.pending {
		h := c.liveHealth(v)
		if l := h.CRL(ca); l.Blocked() {
			blocked = true
			op.Warnings = append(op.Warnings, fmt.Sprintf("no running node can sign the CRL of %q (%s), so verifiers that check CRLs do not see this change", ca.Subject, l.Reason()))
			op.Next = append(op.Next, h.PublishHint(l))
		}
	}
	return blocked
}

// revoked adds when verifiers will have learned of a revocation.
func (*call) revoked(op *wire.Operation, done applied) {
	v, id := done.v, done.outcome.Key
	op.Nodes, op.StillTrusting = []wire.NodeOutcome{}, []wire.Dependent{}
	k := v.Key(id)
	if k == nil {
		return
	}
	op.Published = publishedAt(k, done.at)
	if k.Active == 0 {
		op.Next = append(op.Next, health.RevocationHint(v, id, op.Reason))
	}
}

// publishedAt returns when a trust set was changed, and when every cache has the new one.
func publishedAt(k *lifecycle.Key, at lifecycle.Instant) *wire.PublishedAt {
	return &wire.PublishedAt{At: wire.Time(at), CachesExpireBy: map[string]wire.Time{"jwks": wire.Time(at.Add(k.Policy.LongestCached()))}}
}

// certsPublished adds when a change of certificates becomes visible. OCSP and status
// answers of a node show it as soon as it has applied the entry. For each channel, it also
// adds when the last older answer or CRL expires, because an older CRL is valid until then
// and may be the only one if its instance cannot be reached.
func (*call) certsPublished(op *wire.Operation, done applied) {
	v, at, is := done.v, done.at, done.v.Issuer(done.outcome.Key)
	if is == nil {
		return
	}
	lists := at.Add(is.CRLValid)
	for _, ca := range v.CACerts(is.Name) {
		if row := v.CRLState(ca.KID, 0); row != nil && row.AtIndex < done.outcome.Index {
			lists = max(lists, row.NextUpdate) // of longer settings that were changed since
		}
	}
	op.Published = &wire.PublishedAt{At: wire.Time(at), CachesExpireBy: map[string]wire.Time{"ocsp": wire.Time(at.Add(is.OCSPValid)), "crl": wire.Time(lists)}}
}
