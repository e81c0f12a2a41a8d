package signing

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// whyNot explains what the right to sign lacks. It checks the caller first, so that a
// caller without rights learns nothing about the key.
func (s *Signer) whyNot(v *state.View, r *Request, right *state.SigningRight) error {
	id, n := lifecycle.KeyID(r.Key), right.Node
	show := "chancery key show " + r.Key
	switch lacks := right.Lacks; {
	case lacks&state.OfCaller == state.LacksAdmission:
		return authority.Refuse(state.Conflict, "send the request again", "a credential of %s, or its identity provider, has changed since the request was let in: nothing was released", r.Caller.Principal)
	case lacks&state.OfCaller == state.LacksToken && r.Renews != nil: // its proof was valid, so this is no failed authentication
		return authority.Refuse(state.Denied, "chancery cert show "+r.Renews.Serial.String(), "%s", right.Denial)
	case lacks&state.OfCaller != 0 && r.use == state.ForTestToken:
		return &authority.Denied{Why: whyNoTestToken(v, r, right)}
	case lacks&state.OfCaller != 0:
		return &authority.Denied{Why: access.WhyNotSign(right, id)}
	case lacks&state.LacksKey != 0:
		return authority.Refuse(state.KeyNotFound, "chancery key list", "there is no key %q", r.Key)
	case lacks&state.LacksConfirmation != 0:
		return &ledger.NoLeaseError{Reason: fmt.Sprintf("the cluster was recovered, and %s does not sign until an admin confirms that no revocation was lost: chancery cluster confirm-recovery", id)}
	case lacks&(state.LacksVersion|state.LacksState) != 0 && (r.use == state.ForCaller || r.use == state.ForAnybody || r.use == state.ForTestToken):
		return whyNotActive(v, right.Key)
	case lacks&state.LacksVersion != 0:
		return authority.Refuse(state.VersionNotFound, show, "%s has no version %d", id, r.version)
	case lacks&state.LacksState != 0 && r.use == state.BeforeActive:
		return authority.Refuse(state.NotPublished, show, "version %d of %s is %s: only a version that is in the trust set asks for certificates", r.version, id, right.Version.State)
	case lacks&state.LacksState != 0:
		return authority.Refuse(state.NoActiveVersion, show, "version %d of %s signs nothing any more", r.version, id)
	case lacks&state.LacksMembership != 0:
		return authority.Refuse(state.InstanceNotHere, "try another node", "this node may not sign: it is not a signing member of the cluster")
	}
	if err := s.checkSeal(n, id); err != nil {
		return err
	}
	// If no node has a valid chain, neither another node nor a copy of the key would help.
	if right.Lacks == state.LacksChain || right.Lacks&state.LacksChain != 0 && r.use == state.ForCaller && !hasValidChain(v, id) && !hasValidChain(v, right.RevokedCA.CA.Issuer) {
		return whyNotBelow(v, r, right)
	}
	if right.Lacks&^state.LacksChain == state.LacksCertificate {
		return authority.Refuse(state.InstanceNotHere, "try another node", "the instance of %s version %d on %s has no valid certificate", id, right.Version.Number, n.Name)
	}
	return whyNotHere(v, right.Key, right.Version, right.Instance, n)
}

// whyNotBelow explains a revoked chain. The error is permanent unless another node can sign, or the
// cluster is about to replace the chain.
func whyNotBelow(v *state.View, r *Request, right *state.SigningRight) error {
	id, link := right.Key.ID, right.RevokedCA.CA
	if right.RevokedCA.Withdrawn {
		return authority.Refuse(state.NoCACertificate, "retry; if the error persists, chancery status reports which CA needs a new certificate",
			"%s cannot issue: its root, version %d of %s, was withdrawn from the trust set at %s", id, link.Version, link.Issuer, right.RevokedCA.At)
	}
	if r.use == state.ForAnybody {
		return authority.Refuse(state.InstanceNotHere, "try another node; chancery status reports what the CA needs",
			"the CA certificate of %s, above that of %s on this node, was revoked at %s", link.Issuer, id, right.RevokedCA.At)
	}
	cause := fmt.Sprintf("%s, a CA in its chain, was revoked at %s", link.Issuer, right.RevokedCA.At)
	if rev := link.Revocation; rev != nil && link.Issuer == id {
		cause = fmt.Sprintf("its CA certificate has been on the CRL since %s (%s)", rev.At, rev.Reason)
	} else if rev != nil {
		cause = fmt.Sprintf("the certificate of %s, a CA in its chain, has been on the CRL since %s (%s)", link.Issuer, rev.At, rev.Reason)
	}
	switch {
	case hasValidChain(v, link.Issuer):
		return authority.Refuse(state.NoCACertificate, "retry, or try another node; if the error persists, run chancery status", "%s cannot issue on this node: %s", id, cause)
	case link.Revocation != nil && link.Revocation.Reason == lifecycle.CertificateHold:
		return authority.Refuse(state.KeySuspended, hint.Release(v, link.KID), "%s cannot issue: %s", id, cause)
	case link.Issuer == id:
		return authority.Refuse(state.KeyRevoked, health.RevokedCAHint(v, id), "%s cannot issue: %s", id, cause)
	}
	return authority.Refuse(state.KeyRevoked, "chancery status reports how to replace "+string(link.Issuer), "%s cannot issue: %s", id, cause)
}

// hasValidChain reports whether a node can sign with an issuer's active version below no revoked CA,
// or is only waiting for its CA certificate.
func hasValidChain(v *state.View, issuer lifecycle.KeyID) bool {
	active := v.Key(issuer).Active
	return slices.ContainsFunc(v.Instances(issuer, active), func(i *lifecycle.Instance) bool {
		n := v.Node(i.Node)
		return n != nil && n.Signs() && i.MaySign(v.Version(issuer, active)) && v.RevokedInChain(v.CACertByKID(i.KID)) == nil
	})
}

// whyNotActive explains why no node can sign with a key.
func whyNotActive(v *state.View, k *lifecycle.Key) error {
	versions := v.Versions(k.ID)
	for i := len(versions) - 1; i >= 0; i-- {
		ver := versions[i]
		switch ver.State {
		case lifecycle.Suspended:
			return authority.Refuse(state.KeySuspended, "chancery key resume "+string(k.ID), "%s version %d is suspended since %s", k.ID, ver.Number, ver.SinceAt)
		case lifecycle.PreActivation:
			if ver.Emergency {
				return authority.Refuse(state.BeingReplaced, "chancery wait "+ver.Created.RequestID+" --for active", "%s was replaced at %s and version %d is being made: try again in a moment", k.ID, ver.Created.At, ver.Number)
			}
			return authority.Refuse(state.NoActiveVersion, "chancery key show "+string(k.ID), "%s has no active version; version %d waits to be activated", k.ID, ver.Number)
		case lifecycle.Compromised, lifecycle.Deactivated, lifecycle.Destroyed:
			if r := ver.Revocation; r != nil {
				return authority.Refuse(state.KeyRevoked, health.RevocationHint(v, k.ID, r.Reason), "%s version %d was revoked (%s) at %s", k.ID, ver.Number, r.Reason, r.At)
			}
			return authority.Refuse(state.NoActiveVersion, health.SuccessorHint(v, k.ID), "%s has no active version; version %d is %s since %s", k.ID, ver.Number, ver.State, ver.SinceAt)
		}
	}
	return authority.Refuse(state.NoActiveVersion, "chancery key show "+string(k.ID), "%s has no active version", k.ID)
}

// UseNow says how to sign with a key at once, if only new key pairs are left, which wait for the
// lead.
func UseNow(key lifecycle.KeyID) string {
	return hint.UseNow(key)
}

// whyNotHere explains why this node cannot sign with a version that is active,
// and names the nodes that can.
func whyNotHere(v *state.View, k *lifecycle.Key, ver *lifecycle.Version, mine *lifecycle.Instance, n *lifecycle.Node) error {
	hint := "try another node"
	var can []string
	for _, i := range v.Instances(k.ID, ver.Number) {
		if other := v.Node(i.Node); i.MaySign(ver) && other != nil && other.Signs() && other.SealedFor(k.ID) == nil {
			can = append(can, other.Name)
		}
	}
	if len(can) > 0 {
		hint = "try another node: " + strings.Join(can, ", ")
	} else if s := ver.Shared; mine == nil && s != nil && (s.Escrow != nil || s.Provenance.External()) {
		hint = "if no holder is left, restore the key with chancery key share"
		if v.SharedByCeremony(ver) {
			hint = "if no holder is left, restore the key with chancery ceremony request --out FILE"
		}
	}
	switch {
	case mine == nil:
		return authority.Refuse(state.InstanceNotHere, hint, "%s has no instance of %s version %d", n.Name, k.ID, ver.Number)
	case mine.WaitsForLead():
		if len(can) == 0 {
			hint = UseNow(k.ID)
		}
		if now := v.Clock(); now >= mine.PublishedAt.Add(k.Policy.Lead) && len(v.AdmissionHoldouts(mine, now)) > 0 {
			return authority.Refuse(state.InstanceNotHere, hint, "%s cannot sign with %s until required consumers have confirmed its new public key: chancery rotation show %[2]s lists them", n.Name, k.ID)
		}
		return authority.Refuse(state.InstanceNotHere, hint, "the instance of %s on %s was published at %s and may sign from %s", k.ID, n.Name, mine.PublishedAt, mine.PublishedAt.Add(k.Policy.Lead))
	case mine.Condition == lifecycle.InstanceBad:
		return authority.Refuse(state.InstanceNotHere, hint, "the instance of %s version %d on %s was revoked", k.ID, ver.Number, n.Name)
	}
	standing := mine.Condition.String()
	if mine.Condition == lifecycle.Pending {
		standing += ", its key pair is being made"
	}
	if mine.Detail != "" {
		standing += ": " + mine.Detail
	}
	return authority.Refuse(state.InstanceNotHere, hint, "the instance of %s version %d on %s is %s", k.ID, ver.Number, n.Name, standing)
}
