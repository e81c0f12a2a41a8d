package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A LimitCheck is what the limits of its CAs mean for a certificate that has been issued. It contains
// none of the certificate's names, because anonymous clients can read it.
type LimitCheck struct {
	Deadline *Deadline // set if verifiers with the current roots reject the delivered chain
	Warning  string    // set if only some verifiers reject the certificate, or only for some purposes
}

// Or returns the earlier one of the check's deadline and d, which may be nil.
func (l LimitCheck) Or(d *Deadline) *Deadline { return earlier(d, l.Deadline) }

// CheckLimits compares a certificate with the limits of its CAs, which may have been re-signed or
// cross-signed since. der is nil for a certificate that has a record. An error is reported as a warning.
func (v *Validity) CheckLimits(cert *lifecycle.Certificate, der []byte) LimitCheck {
	view := v.cluster.View
	ca := view.CACertByKID(cert.IssuerKID)
	if ca == nil || cert.Profile == lifecycle.ProfileOCSP || v.cluster.Now > cert.NotAfter { // responders are exempt; see pki.CA.Draft
		return LimitCheck{}
	}
	current, errCurrent := v.chainsOf(v.oneChain(ca, v.currentLink))
	delivered, errDelivered := v.DeliveredLimits(ca, cert)
	successors, errSuccessors := v.successorChains(ca, cert)
	if err := cmp.Or(errCurrent, errDelivered, errSuccessors); err != nil {
		return LimitCheck{Warning: fmt.Sprintf("the limits of the CAs above it are unknown: run chancery issuer show %s", ca.Issuer)}
	}
	renewing := current[0]
	if len(successors) > 0 {
		renewing = successors[0]
	}
	settings := renewing.EnforcedSettings(view)
	restricts := func(c calimits.Chain) bool { return c.Limits().Restricts() }
	if !settings.Limits.Restricts() && !slices.ContainsFunc(slices.Concat(current, delivered, successors), restricts) {
		return LimitCheck{} // without reading the certificate
	}
	claims := calimits.ClaimsOf(view, cert, der)
	var warnings []string
	var reported []string // limits
	for n, chain := range slices.Concat(delivered, current) {
		violation := chain.Check(claims)
		withdrawn := v.rootWithdrawn(chain)
		if violation == nil || withdrawn != nil || slices.Contains(reported, violation.Limit) {
			continue
		}
		isDelivered := n < len(delivered)
		// A cross-signer is the only way to a trusted root once the direct one is withdrawn.
		replaced := v.rootWithdrawn(delivered[0])
		if isDelivered && violation.Total() && (!chain.Cross || replaced != nil) {
			return LimitCheck{Deadline: v.limitDeadline(cert, chain.CAs[violation.CA], violation, replaced)}
		}
		reported = append(reported, violation.Limit)
		warnings = append(warnings, describeViolation(chain, violation, isDelivered))
	}
	if violation := commonViolation(successors, claims); violation != nil && !slices.Contains(reported, violation.Limit) {
		warnings = append(warnings, "its issuer's current key cannot renew it, because "+violation.Limit)
	}
	if len(warnings) == 0 && cert.Profile != lifecycle.ProfileCA {
		if refusal := settings.Check(claims); refusal != nil && !refusal.Uncertain {
			return LimitCheck{Warning: fmt.Sprintf("it cannot be renewed, because %s. To see the limits, run chancery issuer show %s", refusal.Limit, refusal.Issuer)}
		}
	}
	if len(warnings) == 0 {
		return LimitCheck{}
	}
	return LimitCheck{Warning: fmt.Sprintf("%s. To see the chain, run chancery issuer show %s", strings.Join(warnings, "; "), ca.Issuer)}
}

// successorChains returns the direct chains of the keys that issue in place of ca, as after a rotation.
// It returns none while ca issues, and for a certificate that the cluster renews itself.
func (v *Validity) successorChains(ca *lifecycle.CACert, cert *lifecycle.Certificate) (direct []calimits.Chain, err error) {
	if v.cluster.issues(ca) || followsCurrentChain(cert) {
		return nil, nil
	}
	for _, successor := range v.issuingCAs(ca.Issuer) {
		chains, err := v.chainsOf(v.oneChain(successor, v.currentLink))
		if err != nil {
			return nil, err
		}
		direct = append(direct, chains[0])
	}
	return direct, nil
}

// commonViolation returns a limit that the claims exceed, unless one of the chains may allow them.
func commonViolation(chains []calimits.Chain, claims *pki.Claims) (violation *pki.Violation) {
	for _, chain := range chains {
		if violation = chain.Check(claims); violation == nil || violation.Uncertain {
			return nil
		}
	}
	return violation
}

// DeliveredLimits returns the chain that came with a certificate of ca, and the one through the
// cross-certificate of its root. Callers must not modify them.
func (v *Validity) DeliveredLimits(ca *lifecycle.CACert, cert *lifecycle.Certificate) ([]calimits.Chain, error) {
	if followsCurrentChain(cert) {
		return v.chainsOf(v.oneChain(ca, v.currentLink))
	}
	return v.chainsOf(v.oneChain(ca, func(ca *lifecycle.CACert) []state.CALink { return v.deliveredLinks(ca, cert) }))
}

// rootWithdrawn returns when the root of a chain left the trust set, or nil if it has not.
func (v *Validity) rootWithdrawn(chain calimits.Chain) *Deadline {
	if root := chain.Root().Row; root != nil && root.IsRoot() {
		return v.cluster.withdrawal(root)
	}
	return nil
}

// limitDeadline returns since when a limit of ca has rejected cert. withdrawn is set if ca is above a
// cross-certificate.
func (v *Validity) limitDeadline(cert *lifecycle.Certificate, ca calimits.CA, violation *pki.Violation, withdrawn *Deadline) *Deadline {
	row := cmp.Or(ca.Row, v.cluster.View.CACertByKID(cert.IssuerKID))
	at := max(row.BoundAt, cert.IssuedAt)
	if withdrawn != nil {
		at = max(at, withdrawn.At)
	}
	at = min(at, v.cluster.Now)
	return &Deadline{At: at, Since: at, Cause: CALimits, CA: row, limit: violation.Limit}
}

func describeViolation(chain calimits.Chain, violation *pki.Violation, isDelivered bool) string {
	who, effect := "verifiers", "reject it"
	if chain.Cross {
		who = "verifiers that trust only the cross-signing root " + chain.Root().Name()
	}
	switch {
	case violation.Uncertain:
		effect = "may reject it"
	case violation.Partial:
		effect = "reject it for some of its purposes"
	}
	if !isDelivered {
		effect += " with its issuer's current chain"
	}
	return fmt.Sprintf("%s %s, because %s", who, effect, violation.Limit)
}

// oneChain returns a chain from ca to its root. Of several links that candidates returns for a CA, it
// takes the last, which is the oldest. The root is the newest certificate of its key.
func (v *Validity) oneChain(ca *lifecycle.CACert, candidates func(*lifecycle.CACert) []state.CALink) []state.CALink {
	links := state.LinksAbove(ca, func(ca *lifecycle.CACert) []state.CALink {
		all := candidates(ca)
		return all[len(all)-1:]
	})
	if top := &links[len(links)-1]; top.EndsAtRoot() {
		root := v.newestRoot(*top)
		top.Certs = append(slices.Clone(top.Certs[:len(top.Certs)-1]), root)
	}
	return links
}

// chainsOf returns the limits along a chain, and along the cross-certificate of its root.
func (v *Validity) chainsOf(links []state.CALink) (chains []calimits.Chain, err error) {
	var id string
	for _, link := range links {
		id += fmt.Sprint(linkID{link.CA.KID, link.Own().ID, link.Binding.Index})
	}
	if chains, ok := v.limits[id]; ok {
		return chains, nil
	}
	graph := calimits.Graph{View: v.cluster.View, Now: v.cluster.Now}
	if slices.ContainsFunc(links, func(l state.CALink) bool { return l.Kind != state.LinkCurrent }) {
		chains, err = graph.ChainsOfLinks(links)
	} else {
		chains, err = graph.Chains(links[0].CA)
	}
	if err == nil {
		v.limits[id] = chains
	}
	return chains, err
}

// narrowedRoots reports the CAs with a live certificate that a re-signed root rejects, or a cross-signer
// that has replaced the root. Each call searches one more page of a CA's certificates.
func (p *problems) narrowedRoots() {
	validity := NewValidity(p.View, p.Now)
	for _, ca := range p.View.CACerts("") {
		if p.Now > p.View.CertTally(ca.KID).LastNotAfter {
			continue
		}
		changes := validity.rootChanges(ca)
		if changes == "" {
			continue
		}
		if cert, _ := p.Dependents.findUnrenewed(validity, searchID{kid: ca.KID, filter: outsideLimits}, changes, state.DefaultCertPage); cert != nil {
			p.record(Problem{Code: codeCertificatesOutsideLimits, Key: ca.Issuer,
				Message: fmt.Sprintf("verifiers with the current roots reject certificates of %s; for one of them, %s", caName(ca), validity.CheckLimits(cert, nil).Deadline),
				Hint:    fmt.Sprintf("find the unverifiable ones with chancery cert list --issuer %s, then replace or revoke them, or widen the root", ca.Issuer)}, string(ca.Issuer), "")
		}
	}
}

// rootChanges identifies the re-signed and withdrawn roots above ca. It returns "" if there
// is none: issuance has then checked every certificate against its root.
func (v *Validity) rootChanges(ca *lifecycle.CACert) (changes string) {
	for _, link := range v.DeliveredChain(ca, nil) {
		withdrawn := v.cluster.withdrawal(link.CA) != nil
		resigned := link.Kind == state.LinkFormer || len(link.CA.EarlierExpiries) > 0 || v.certifiedAfterActivation(link.CA)
		if link.EndsAtRoot() && (resigned || withdrawn) {
			changes += fmt.Sprintln(link.CA.KID, link.CA.BoundAt, withdrawn)
			if cross, ok := v.cluster.View.CrossLink(link.CA); ok && withdrawn && cross.Signer != nil {
				changes += fmt.Sprintln(cross.Signer.KID, cross.Signer.BoundAt, v.cluster.View.CertTally(ca.KID).IssuedIndex) // issuance only warns
			}
		}
	}
	return changes
}

// certifiedAfterActivation recognizes a root that was re-signed before format 8, which left no other trace.
func (v *Validity) certifiedAfterActivation(ca *lifecycle.CACert) bool {
	version := v.cluster.View.Version(ca.Issuer, ca.Version)
	return ca.IsRoot() && version != nil && version.ActivatedAt != 0 && ca.BoundAt > version.ActivatedAt.Add(certificationGrace)
}
