// Package permission is the table of which role may do what. It denies everything that it does not
// list, also to admins.
//
// Apply checks signed changes against this table. From format 5 on, changing the rule of an
// existing verb therefore requires a new format.
package permission

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Verb is something a caller can ask for. The name goes into audit records and
// `auth can-i`.
type Verb string

const (
	KeyCreate     Verb = "key.create"
	KeyRead       Verb = "key.read"
	KeyRotate     Verb = "key.rotate"
	KeyActivate   Verb = "key.activate"
	KeySkip       Verb = "key.skip" // open a gate of a rotation before its time
	KeySuspend    Verb = "key.suspend"
	KeyResume     Verb = "key.resume"
	KeyDeactivate Verb = "key.deactivate"
	KeyRevoke     Verb = "key.revoke"
	KeyReplace    Verb = "key.replace" // revoke and make anew: it takes the right to both
	KeyDestroy    Verb = "key.destroy"
	KeyPolicy     Verb = "key.policy"
	KeyConfirm    Verb = "key.confirm" // that its purpose stands
	KeyCustody    Verb = "key.custody" // create, import, adopt or share a shared key, and export its escrow
	KeySign       Verb = "key.sign"
	KeyVerify     Verb = "key.verify"
	StatusRead    Verb = "status.read"
	LogRead       Verb = "log.read"
	AuditRead     Verb = "audit.read"
	ReportRead    Verb = "report.read"
	PrincipalRead Verb = "principal.read"
	PrincipalEdit Verb = "principal.write"
	PrincipalTeam Verb = "principal.team" // manage the service accounts of one's own team, and their tokens
	TokenSelf     Verb = "token.self"     // list and revoke one's own tokens
	TokenEdit     Verb = "token.write"
	NodeRead      Verb = "node.read"
	NodeEdit      Verb = "node.write"
	NodeUnseal    Verb = "node.unseal"
	ClusterRead   Verb = "cluster.read"
	ClusterEdit   Verb = "cluster.write"
	SnapshotSave  Verb = "snapshot.save"

	ConsumerRead    Verb = "consumer.read"
	ConsumerEdit    Verb = "consumer.write" // register, change, retire; each of the consumer's keys is asked about
	ConsumerWaive   Verb = "consumer.waive"
	ConsumerConfirm Verb = "consumer.confirm" // ask for canaries and confirm; in one's own name only

	IssuerEdit    Verb = "issuer.write"
	IssuerRequest Verb = "issuer.request" // certificate requests of its instances, for a CA elsewhere
	ProfileEdit   Verb = "profile.write"
	CertRead      Verb = "cert.read"       // certificates, issuers and profiles
	CertIssueCA   Verb = "cert.issue_ca"   // a subordinate CA certificate; KeySign is required too
	CertRevoke    Verb = "cert.revoke"     // any certificate of the issuer
	CertRevokeOwn Verb = "cert.revoke_own" // those one has requested
	CertRelease   Verb = "cert.release"    // end a hold

	ProposalRead     Verb = "proposal.read"
	ProposalApprove  Verb = "proposal.approve"     // and reject; the proposal must name the approver too
	ProposalWithdraw Verb = "proposal.withdraw"    // one's own
	ProposalBreak    Verb = "proposal.break_glass" // do without approvals; the settings must name the principal too
)

// Verbs lists every verb, keys first.
var Verbs = []Verb{KeyCreate, KeyRead, KeyRotate, KeyActivate, KeySkip, KeySuspend, KeyResume, KeyDeactivate, KeyRevoke, KeyReplace, KeyDestroy,
	KeyPolicy, KeyConfirm, KeyCustody, KeySign, KeyVerify, StatusRead, LogRead, AuditRead, ReportRead, PrincipalRead, PrincipalEdit, PrincipalTeam, TokenSelf, TokenEdit,
	NodeRead, NodeEdit, NodeUnseal, ClusterRead, ClusterEdit, SnapshotSave,
	ConsumerRead, ConsumerEdit, ConsumerWaive, ConsumerConfirm,
	IssuerEdit, IssuerRequest, ProfileEdit, CertRead, CertIssueCA, CertRevoke, CertRevokeOwn, CertRelease,
	ProposalRead, ProposalApprove, ProposalWithdraw, ProposalBreak}

// scope says what a verb is about: one key, or the cluster as a whole.
type scope uint8

const (
	aboutKey     scope = iota + 1 // a grant counts when its glob matches the key
	aboutCluster                  // a grant counts when it covers all keys
	aboutCaller                   // any grant counts
	aboutChange                   // of one key: a grant counts when its glob matches; of the cluster: any grant counts
	aboutTeam                     // a grant counts when it covers all keys, or those of a team
)

type rule struct {
	scope scope
	roles []lifecycle.Role
}

var rules = map[Verb]rule{
	KeyCreate:     {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	KeyRead:       {aboutKey, lifecycle.Roles},
	KeyRotate:     {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	KeyActivate:   {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	KeySkip:       {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	KeySuspend:    {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator, lifecycle.Approver}},
	KeyResume:     {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	KeyDeactivate: {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	KeyRevoke:     {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator, lifecycle.Approver}},
	KeyReplace:    {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	KeyDestroy:    {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	KeyPolicy:     {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	KeyConfirm:    {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	KeyCustody:    {aboutKey, []lifecycle.Role{lifecycle.Admin}},
	KeySign:       {aboutKey, []lifecycle.Role{lifecycle.Signer}},
	KeyVerify:     {aboutKey, lifecycle.Roles},
	StatusRead:    {aboutCaller, lifecycle.Roles},
	LogRead:       {aboutCluster, []lifecycle.Role{lifecycle.Admin, lifecycle.Auditor}},
	AuditRead:     {aboutCluster, []lifecycle.Role{lifecycle.Admin, lifecycle.Auditor}},
	ReportRead:    {aboutCluster, []lifecycle.Role{lifecycle.Admin, lifecycle.Auditor, lifecycle.Operator}},
	PrincipalRead: {aboutCluster, []lifecycle.Role{lifecycle.Admin, lifecycle.Auditor}},
	PrincipalEdit: {aboutCluster, []lifecycle.Role{lifecycle.Admin}},
	PrincipalTeam: {aboutTeam, []lifecycle.Role{lifecycle.Admin}},
	TokenSelf:     {aboutCaller, lifecycle.Roles},
	TokenEdit:     {aboutCluster, []lifecycle.Role{lifecycle.Admin}},
	NodeRead:      {aboutCaller, lifecycle.Roles},
	NodeEdit:      {aboutCluster, []lifecycle.Role{lifecycle.Admin}},
	NodeUnseal:    {aboutCluster, []lifecycle.Role{lifecycle.Admin}},
	ClusterRead:   {aboutCaller, lifecycle.Roles},
	ClusterEdit:   {aboutCluster, []lifecycle.Role{lifecycle.Admin}},
	SnapshotSave:  {aboutCluster, []lifecycle.Role{lifecycle.Admin}},

	ConsumerRead:    {aboutChange, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator, lifecycle.Approver, lifecycle.Auditor}},
	ConsumerEdit:    {aboutChange, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	ConsumerWaive:   {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	ConsumerConfirm: {aboutKey, []lifecycle.Role{lifecycle.ConsumerRole}},

	IssuerEdit:    {aboutKey, []lifecycle.Role{lifecycle.Admin}},
	IssuerRequest: {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	ProfileEdit:   {aboutCluster, []lifecycle.Role{lifecycle.Admin}},
	CertRead:      {aboutChange, lifecycle.Roles},
	CertIssueCA:   {aboutKey, []lifecycle.Role{lifecycle.Admin}},
	CertRevoke:    {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},
	CertRevokeOwn: {aboutCaller, lifecycle.Roles},
	CertRelease:   {aboutKey, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator}},

	ProposalRead:     {aboutChange, []lifecycle.Role{lifecycle.Admin, lifecycle.Operator, lifecycle.Approver, lifecycle.Auditor}},
	ProposalApprove:  {aboutChange, []lifecycle.Role{lifecycle.Approver}},
	ProposalWithdraw: {aboutCaller, lifecycle.Roles},
	ProposalBreak:    {aboutCluster, []lifecycle.Role{lifecycle.Admin}},
}

// Decision is the answer and, when it is no, the sentence that says what is missing.
type Decision struct {
	Allowed bool
	Why     string
}

// Decide returns whether the principal may do verb. key is "" for verbs that concern no
// key. An admin may not sign without a signer role. Apply stores the explanation, so its
// wording must not change.
func Decide(p *lifecycle.Principal, verb Verb, key lifecycle.KeyID) Decision {
	return decide(p, verb, key, func() string { return grantHint(p, "ROLE", key) })
}

// Holds reports whether Decide allows the verb. It is cheaper, because it does not explain a denial.
func Holds(p *lifecycle.Principal, verb Verb, key lifecycle.KeyID) bool {
	if p == nil || p.RevokedAt != 0 {
		return false
	}
	r := rules[verb]
	return slices.ContainsFunc(p.Grants, func(g lifecycle.Grant) bool { return covers(r, g, key) })
}

// Advise is Decide with a remedy that fits the verb. Apply must not call it.
func Advise(p *lifecycle.Principal, verb Verb, key lifecycle.KeyID) Decision {
	return decide(p, verb, key, func() string {
		switch roles := rules[verb].roles; {
		case verb == CertRevoke: // a grant would cover the certificates of every other requester
			return "ask an admin to revoke it, or log in as the principal or person that requested the certificate"
		case verb == ConsumerEdit: // a grant on a common issuer could revoke every team's certificates
			return "ask an admin or operator of that key to make this change"
		case len(roles) == 1:
			return grantHint(p, roles[0], key)
		}
		return grantHint(p, "ROLE", key)
	})
}

func grantHint(p *lifecycle.Principal, role lifecycle.Role, key lifecycle.KeyID) string {
	return fmt.Sprintf("an admin can grant one with `chancery principal grant %s --role %s:%s`", p.Name, role, string(key))
}

// decide calls remedy only if p lacks a role on key.
func decide(p *lifecycle.Principal, verb Verb, key lifecycle.KeyID, remedy func() string) Decision {
	if p == nil {
		return Decision{Why: "nobody is logged in"}
	}
	if p.RevokedAt != 0 {
		return Decision{Why: fmt.Sprintf("principal %s was revoked at %s", p.Name, p.RevokedAt)}
	}
	r, ok := rules[verb]
	if !ok {
		return Decision{Why: fmt.Sprintf("unknown verb %q", string(verb))}
	}
	if Holds(p, verb, key) {
		return Decision{Allowed: true}
	}
	if key != "" && (r.scope == aboutKey || r.scope == aboutChange) {
		return Decision{Why: fmt.Sprintf("%s has none of the roles %v on key %q: %s", p.Name, r.roles, string(key), remedy())}
	}
	return Decision{Why: fmt.Sprintf("%s has none of the roles %v for all keys, which %s needs", p.Name, r.roles, verb)}
}

func covers(r rule, g lifecycle.Grant, key lifecycle.KeyID) bool {
	for _, role := range r.roles {
		if g.Role != role {
			continue
		}
		switch r.scope {
		case aboutKey:
			return g.Matches(key)
		case aboutCluster:
			return g.Keys == "*"
		case aboutTeam:
			return g.Keys == "*" || g.LeadsTeam()
		case aboutCaller:
			return true
		case aboutChange:
			return key == "" || g.Matches(key)
		}
	}
	return false
}
