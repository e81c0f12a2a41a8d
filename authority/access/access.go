// Package access decides who may do what. It depends only on its arguments, and denies
// everything that it does not know.
//
// Threat model: the caller is authenticated elsewhere (by a client certificate's key or a
// token's hash). A verb that is missing from the table is refused for everybody, admins
// included.
package access

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// Verb is something a caller can ask for.
type Verb = permission.Verb

// Decision says whether a request is allowed, and if not, why.
type Decision = permission.Decision

// The verbs, described in package permission.
const (
	KeyCreate        = permission.KeyCreate
	KeyRead          = permission.KeyRead
	KeyRotate        = permission.KeyRotate
	KeyActivate      = permission.KeyActivate
	KeySkip          = permission.KeySkip
	KeySuspend       = permission.KeySuspend
	KeyResume        = permission.KeyResume
	KeyDeactivate    = permission.KeyDeactivate
	KeyRevoke        = permission.KeyRevoke
	KeyReplace       = permission.KeyReplace
	KeyDestroy       = permission.KeyDestroy
	KeyPolicy        = permission.KeyPolicy
	KeyConfirm       = permission.KeyConfirm
	KeyCustody       = permission.KeyCustody
	KeySign          = permission.KeySign
	KeyVerify        = permission.KeyVerify
	StatusRead       = permission.StatusRead
	LogRead          = permission.LogRead
	AuditRead        = permission.AuditRead
	ReportRead       = permission.ReportRead
	PrincipalRead    = permission.PrincipalRead
	PrincipalEdit    = permission.PrincipalEdit
	PrincipalTeam    = permission.PrincipalTeam
	TokenSelf        = permission.TokenSelf
	TokenEdit        = permission.TokenEdit
	NodeRead         = permission.NodeRead
	NodeEdit         = permission.NodeEdit
	NodeUnseal       = permission.NodeUnseal
	ClusterRead      = permission.ClusterRead
	ClusterEdit      = permission.ClusterEdit
	SnapshotSave     = permission.SnapshotSave
	ConsumerRead     = permission.ConsumerRead
	ConsumerEdit     = permission.ConsumerEdit
	ConsumerWaive    = permission.ConsumerWaive
	ConsumerConfirm  = permission.ConsumerConfirm
	IssuerEdit       = permission.IssuerEdit
	IssuerRequest    = permission.IssuerRequest
	ProfileEdit      = permission.ProfileEdit
	CertRead         = permission.CertRead
	CertIssueCA      = permission.CertIssueCA
	CertRevoke       = permission.CertRevoke
	CertRevokeOwn    = permission.CertRevokeOwn
	CertRelease      = permission.CertRelease
	ProposalRead     = permission.ProposalRead
	ProposalApprove  = permission.ProposalApprove
	ProposalWithdraw = permission.ProposalWithdraw
	ProposalBreak    = permission.ProposalBreak
)

// Verbs lists every verb, keys first.
var Verbs = permission.Verbs

// Decide returns whether the principal may do verb. See permission.Advise.
func Decide(p *lifecycle.Principal, verb Verb, key lifecycle.KeyID) Decision {
	return permission.Advise(p, verb, key)
}

// Holds reports whether Decide allows the verb, for a filter that needs no explanation.
func Holds(p *lifecycle.Principal, verb Verb, key lifecycle.KeyID) bool {
	return permission.Holds(p, verb, key)
}

// DecideSign is Decide for KeySign with what the key's own policy says; k is nil for a key
// that is not there.
func DecideSign(p *lifecycle.Principal, key lifecycle.KeyID, k *lifecycle.Key) Decision {
	switch {
	case p == nil || p.RevokedAt != 0 || !p.SignsWith(key):
		return Decision{Why: Decide(p, KeySign, key).Why}
	case k != nil && !k.Policy.AllowsCaller(p.Name):
		return Decision{Why: fmt.Sprintf("the policy of %s lets only %v sign: chancery key policy get %s", k.ID, k.Policy.AllowedCallers, k.ID)}
	}
	return Decision{Allowed: true}
}

// WhyNotSign says what the caller of a signature lacks: state.OfCaller of the right.
func WhyNotSign(r *state.SigningRight, key lifecycle.KeyID) string {
	if d := DecideSign(r.Caller, key, r.Key); !d.Allowed {
		return d.Why
	}
	if r.Denial != "" {
		return r.Denial
	}
	return "the token was revoked, or has expired"
}
