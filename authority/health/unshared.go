package health

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const codeKeyNotShared Code = "key_not_shared" // a notice if the key stores cannot share the key

// unsharedKey reports a key that verifiers pin, and that depends on single nodes although nobody chose
// that. Without a kit it reports nothing, because the missing kit has to be fixed first.
func (c Cluster) unsharedKey(k *lifecycle.Key) (problems, notices []Problem) {
	if c.View.Cluster().EscrowKey() == nil || !k.Purpose.IsPinned(k.Issuer) || report.Ended(c.View.Versions(k.ID)) {
		return nil, nil
	}
	found := func(hint, format string, args ...any) []Problem {
		return []Problem{{Code: codeKeyNotShared, Key: k.ID, Hint: hint, Message: fmt.Sprintf(format, args...)}}
	}
	const risk = "so the loss of a node or a restore loses a key pair that verifiers depend on"
	active := c.View.Version(k.ID, k.Active)
	switch {
	case k.Custody != lifecycle.Shared && c.choseNotToShare(k):
		return nil, nil
	case k.Custody != lifecycle.Shared:
		if obstacle := c.View.SharingObstacle(k.Alg); obstacle != "" {
			return nil, found("back up each key store with its vendor's tools", "%s has %s custody and no escrow copy, because %s", k.ID, k.Custody, obstacle)
		}
		return found(c.shareByRotationHint(k), "%s has %s custody and no escrow copy, %s", k.ID, k.Custody, risk), nil
	case active == nil:
		return nil, nil
	case active.Shared == nil:
		hint := fmt.Sprintf("wait for its rotation: chancery rotation show %s; or, once verifiers have the new public key: %s", k.ID, activateEarlyHint(k))
		return found(hint, "%s still signs with version %d, which is not shared, %s", k.ID, active.Number, risk), nil
	}
	if parent := c.unsharedFormerParent(k, active); parent != nil {
		return found(moveHint(k.ID, parent.Key),
			"%s is certified by %s version %d, which is not shared, %s", k.ID, parent.Key, parent.Number, risk), nil
	}
	return nil, nil
}

// choseNotToShare reports whether the custody of a key that is not shared is deliberate. Singleton
// custody was the default only for roots.
func (c Cluster) choseNotToShare(k *lifecycle.Key) bool {
	explicitSingleton := k.Custody == lifecycle.Singleton && k.Purpose != lifecycle.ForCertificate
	return k.DeclinedSharing || explicitSingleton || len(k.Policy.Require) > 0
}

func (c Cluster) shareByRotationHint(k *lifecycle.Key) string {
	hint := rotateHint(k) + " --custody shared"
	if c.View.Version(k.ID, k.Newest).State == lifecycle.PreActivation {
		return "when its pending version is active: " + hint
	}
	switch is := c.View.Issuer(k.ID); {
	case is == nil:
		return fmt.Sprintf("%s; then give its verifiers the new public key: chancery key export %s --version %d", hint, k.ID, k.Newest+1)
	case is.Kind == lifecycle.RootIssuer:
		return fmt.Sprintf("%s; then give its verifiers the new root: chancery issuer show %s --roots FILE", hint, k.ID)
	}
	return hint
}

// unsharedFormerParent returns the version that certified an issuing CA's active version, if the parent
// has since replaced that version with a shared one. The CA stays there until an admin moves it.
func (c Cluster) unsharedFormerParent(k *lifecycle.Key, active *lifecycle.Version) *lifecycle.Version {
	is, ca := c.View.Issuer(k.ID), c.View.CACertByKID(active.Shared.KID)
	if is == nil || is.Kind != lifecycle.IssuingIssuer || ca == nil {
		return nil
	}
	signer := c.View.CurrentLink(ca).Parent()
	if signer == nil {
		return nil
	}
	former := c.View.Version(signer.Issuer, signer.Version)
	current := c.View.Version(signer.Issuer, c.View.Key(signer.Issuer).Active)
	if former.Shared != nil || current == nil || current.Shared == nil {
		return nil
	}
	return former
}

// unsharedFormerCAs reports the CA versions that a shared version has replaced, while valid certificates
// depend on their CRLs. Their key pairs cannot be shared, so only renewing those certificates helps.
func (p *problems) unsharedFormerCAs() {
	if p.View.Cluster().EscrowKey() == nil {
		return
	}
	validity, reported := newFailureValidity(p.View, p.Now), map[lifecycle.KeyID]bool{}
	for _, ca := range p.View.CACerts("") {
		if reported[ca.Issuer] || ca.IsRoot() || p.Now > p.View.CertTally(ca.KID).LastNotAfter {
			continue
		}
		version := p.View.Version(ca.Issuer, ca.Version)
		if version.State != lifecycle.Deactivated && slices.ContainsFunc(Chain(p.View, ca), p.wasReplacedByShared) {
			continue // unsharedKey reports it, and a renewal would get the same chain
		}
		unshared := validity.unsharedInChain(ca, nil)
		if unshared == nil {
			continue
		}
		if problem := p.dependentsOfUnshared(validity, ca, unshared); problem != nil {
			reported[ca.Issuer] = true
			p.record(*problem, string(ca.Issuer), "")
		}
	}
}

// dependentsOfUnshared returns a problem if ca may have a certificate without a successor whose chain
// contains unshared. New certificates get a shared chain, so issuing does not restart the search.
func (p *problems) dependentsOfUnshared(v *Validity, ca, unshared *lifecycle.CACert) *Problem {
	before := p.View.Version(ca.Issuer, ca.Version).DeactivatedAt
	if before == 0 {
		before = p.View.ChainChangedAt(ca.KID)
	}
	problem := &Problem{Code: codeKeyNotShared, Key: ca.Issuer,
		Message: fmt.Sprintf("certificates that %s issued before %s depend on %s version %d, which is not shared, so the loss of a node or a restore stops their CRL",
			ca.Issuer, before, unshared.Issuer, unshared.Version),
		Hint: fmt.Sprintf("renew them, or wait until their holders do: chancery cert list --issuer %s --status current --leaf", ca.Issuer)}

	cert, complete := p.Dependents.findUnrenewed(v, searchID{kid: ca.KID, filter: unsharedChain}, fmt.Sprint(unshared.KID, before), state.MaxCertPage)
	tally := p.View.CertTally(ca.KID)
	unstoredUntil := min(tally.UnstoredUntil, before.Add(tally.UnstoredValidity))
	switch {
	case cert != nil:
	case !complete:
		problem.Message = "still checking whether " + problem.Message
		problem.Hint = "run the command again to continue the search"
	case p.Now <= unstoredUntil:
		problem.Message = "unstored " + problem.Message
		problem.Hint = fmt.Sprintf("wait until %s, when they have expired", unstoredUntil)
	default:
		return nil
	}
	return problem
}

// unsharedInChain returns the first CA that wasReplacedByShared in the chain that ca delivered with cert,
// or in any of its chains if cert is nil.
func (v *Validity) unsharedInChain(ca *lifecycle.CACert, cert *lifecycle.Certificate) *lifecycle.CACert {
	for _, link := range v.DeliveredChain(ca, cert) {
		if v.cluster.wasReplacedByShared(link.CA) {
			return link.CA
		}
	}
	return nil
}

// wasReplacedByShared reports whether ca belongs to a version that is not shared and still signs CRLs,
// of a key that is shared now. Other rules report a CA that has lost its node.
func (c Cluster) wasReplacedByShared(ca *lifecycle.CACert) bool {
	version := c.View.Version(ca.Issuer, ca.Version)
	if version.Shared != nil || version.State != lifecycle.Deactivated || !version.MayUphold() {
		return false
	}
	return c.View.Key(ca.Issuer).Custody == lifecycle.Shared && len(c.CAHolders(ca).Remaining()) > 0
}

func activateEarlyHint(k *lifecycle.Key) string {
	return fmt.Sprintf("chancery key activate %s --early --comment TEXT", k.ID)
}
