package access

import (
	"slices"
	"strings"

	"github.com/xrash/smetrics"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/permission"
)

// Row describes one operation: its commands, its API route, the right it needs, and the log
// entry it makes.
type Row struct {
	Route    string          // operationId in the API; "" = no node is asked to do it
	Name     string          // in answers, such as operations; "" = the first of Words, without "key"
	Words    []string        // commands that do it
	Right    permission.Verb // "" = none: of the caller's machine alone, or a credential of its own kind
	Own      permission.Verb // the right that does for what is the caller's own; "" = Right does
	Kind     command.Kind    // 0 = it enters nothing
	Ends     End
	Governed bool // a rule named like the right can ask for approvals

	Rule permission.Verb // the name of that rule if it is not Right
	Also permission.Verb // a cluster-wide permission that is required besides Right

	// Emergency marks an operation that stops a compromise. It is accepted from a caller whose
	// position a recovery has lost, because a client may never discard that position. Requests
	// that only withdraw trust also succeed when the leader's disk is full or its audit journal
	// cannot be written, if the service passes them on with Request.of.
	Emergency bool
}

// End says when a change is complete.
type End uint8

const (
	Entered  End = iota // with its entry in the log
	Fenced              // when nobody can sign any more with the right that it takes away
	Signing             // when the new version signs
	Replaced            // both, and when the verifiers have followed
	Erased              // when the private keys are erased
)

func words(w ...string) []string { return w }

// Table lists all operations. Routes, can-i, the names and levels of operations, and the
// command reference are made from it.
var Table = []Row{
	{Route: "key.create", Words: words("key create"), Right: permission.KeyCreate, Kind: command.KindCreateKey, Ends: Signing, Governed: true, Rule: permission.KeyCustody},
	{Route: "key.list", Words: words("key list"), Right: permission.KeyRead},
	{Route: "key.show", Words: words("key show", "key wait"), Right: permission.KeyRead},
	{Route: "key.versions", Words: words("key versions"), Right: permission.KeyRead},
	{Route: "key.history", Words: words("key history"), Right: permission.KeyRead},
	{Route: "key.policy.get", Words: words("key policy get"), Right: permission.KeyRead},
	{Route: "key.policy.set", Words: words("key policy set", "key reassign"), Right: permission.KeyPolicy, Kind: command.KindSetPolicy, Ends: Fenced, Governed: true},
	{Route: "key.export", Words: words("key export"), Right: permission.KeyRead},
	{Route: "key.confirm", Words: words("key confirm"), Right: permission.KeyConfirm, Kind: command.KindConfirmPurpose},
	{Route: "key.rotate", Words: words("key rotate"), Right: permission.KeyRotate, Kind: command.KindPrepareVersion, Ends: Signing, Governed: true, Rule: permission.KeyCustody},
	{Route: "key.activate", Words: words("key activate"), Right: permission.KeyActivate, Kind: command.KindActivateVersion, Ends: Fenced, Governed: true},
	{Route: "key.suspend", Words: words("key suspend"), Right: permission.KeySuspend, Kind: command.KindSuspendVersion, Ends: Fenced, Emergency: true},
	{Route: "key.resume", Words: words("key resume"), Right: permission.KeyResume, Kind: command.KindResumeVersion, Governed: true},
	{Route: "key.deactivate", Words: words("key deactivate"), Right: permission.KeyDeactivate, Kind: command.KindDeactivateVersion, Ends: Fenced, Emergency: true},
	{Route: "key.revoke", Words: words("key revoke"), Right: permission.KeyRevoke, Kind: command.KindRevoke, Ends: Fenced, Emergency: true},
	{Route: "key.destroy", Words: words("key destroy"), Right: permission.KeyDestroy, Kind: command.KindScheduleDestroy, Ends: Erased, Governed: true},
	{Route: "key.replace", Words: words("key replace"), Right: permission.KeyReplace, Kind: command.KindReplace, Ends: Replaced, Emergency: true},
	{Words: words("key import"), Right: permission.KeyCustody, Governed: true},
	{Words: words("key adopt"), Right: permission.KeyCustody, Also: permission.NodeEdit, Governed: true},
	{Route: "key.share", Name: "share", Words: words("key share"), Right: permission.KeyCustody, Kind: command.KindShareKey, Governed: true},
	{Name: "share cancel", Right: permission.KeyCustody, Kind: command.KindCloseTransfer},
	{Route: "key.transfers", Right: permission.KeyCustody},
	{Route: "key.envelopes", Name: "deliver", Right: permission.KeyCustody, Kind: command.KindDealKey},
	{Route: "key.escrow", Right: permission.KeyCustody},
	{Name: "withdraw", Kind: command.KindWithdrawVersion}, // by the plan of the key

	{Route: "rotation.list", Words: words("rotation list"), Right: permission.KeyRead},
	{Route: "rotation.show", Words: words("rotation show"), Right: permission.KeyRead},
	{Route: "rotation.pause", Words: words("rotation pause"), Right: permission.KeyRotate, Kind: command.KindPauseRotation},
	{Route: "rotation.resume", Words: words("rotation resume"), Right: permission.KeyRotate, Kind: command.KindResumeRotation},
	{Route: "rotation.skip", Words: words("rotation skip"), Right: permission.KeySkip, Kind: command.KindSkipGate, Governed: true},
	{Route: "rotation.rollback", Words: words("rotation rollback"), Right: permission.KeyRotate, Kind: command.KindRollBack, Ends: Fenced},

	{Route: "key.sign", Words: words("sign"), Right: permission.KeySign},
	{Route: "key.jwt", Words: words("jwt sign"), Right: permission.KeySign},
	{Route: "key.verify", Words: words("verify", "jwt verify"), Right: permission.KeyVerify},

	{Route: "principal.list", Words: words("principal list"), Right: permission.PrincipalRead, Own: permission.PrincipalTeam},
	{Route: "principal.add", Words: words("principal add", "principal grant", "principal ungrant"), Right: permission.PrincipalEdit, Own: permission.PrincipalTeam, Kind: command.KindAddPrincipal, Ends: Fenced, Governed: true},
	{Route: "principal.show", Words: words("principal show"), Right: permission.PrincipalRead, Own: permission.PrincipalTeam},
	{Route: "principal.revoke", Words: words("principal revoke"), Right: permission.PrincipalEdit, Own: permission.PrincipalTeam, Kind: command.KindRevokePrincipal, Ends: Fenced, Governed: true, Emergency: true},
	{Route: "token.list", Words: words("token list", "acme list"), Right: permission.TokenSelf},
	{Route: "token.create", Words: words("token create"), Right: permission.TokenEdit, Own: permission.PrincipalTeam, Kind: command.KindAddToken, Governed: true, Rule: permission.PrincipalEdit},
	{Route: "token.show", Right: permission.TokenSelf},
	{Route: "token.revoke", Words: words("token revoke", "acme revoke"), Right: permission.TokenEdit, Own: permission.TokenSelf, Kind: command.KindRevokeToken, Ends: Fenced, Emergency: true},
	{Route: "source.revoke", Name: "source revoke", Right: permission.TokenEdit, Own: permission.TokenSelf, Kind: command.KindRevokeSources, Ends: Fenced, Emergency: true}, // --compromised
	{Route: "acme.bind", Words: words("acme bind"), Right: permission.TokenEdit},
	{Route: "acme.propose-binding", Name: "acme propose-binding", Right: permission.TokenEdit, Kind: command.KindAuthorizeBinding, Governed: true, Rule: permission.PrincipalEdit},
	{Name: "acme account", Right: permission.TokenSelf, Kind: command.KindAddAccount}, // a client of the protocol opens it
	{Route: "idp.list", Words: words("idp list"), Right: permission.PrincipalRead},
	{Route: "idp.show", Words: words("idp show"), Right: permission.PrincipalRead},
	{Route: "idp.add", Words: words("idp add"), Right: permission.PrincipalEdit, Kind: command.KindAddIDP, Ends: Fenced, Governed: true},
	{Route: "idp.remove", Words: words("idp remove"), Right: permission.PrincipalEdit, Kind: command.KindRemoveIDP, Ends: Fenced, Emergency: true},
	{Name: "idp keys", Kind: command.KindRecordIDPKeys, Ends: Fenced}, // what the leader fetches
	{Route: "acme.rotate-secret", Words: words("acme rotate-secret"), Right: permission.ClusterEdit, Kind: command.KindRotateACMESecret},
	// What clients of the protocol ask for themselves.
	{Name: "acme account change", Right: permission.TokenSelf, Kind: command.KindChangeAccount, Ends: Fenced},
	{Name: "acme authorization", Right: permission.TokenSelf, Kind: command.KindRecordAuthorization},
	{Route: "login.providers"},
	{Route: "login.challenge"},
	{Route: "login", Words: words("login"), Kind: command.KindAddToken},
	{Route: "auth.whoami", Words: words("auth whoami")},
	{Route: "auth.can-i", Words: words("auth can-i")},
	{Route: "auth.session", Words: words("console"), Right: permission.TokenSelf, Kind: command.KindAddToken},
	{Route: "auth.renew", Words: words("auth renew")},

	{Route: "node.list", Words: words("node list"), Right: permission.NodeRead},
	{Route: "node.show", Words: words("node show", "node wait"), Right: permission.NodeRead},
	{Route: "node.tunnel"}, // the other node authorizes what is sent through it
	{Route: "node.token", Words: words("node token"), Right: permission.NodeEdit, Kind: command.KindAddJoinToken, Governed: true, Rule: permission.ClusterEdit},
	{Route: "node.promote", Words: words("node promote"), Right: permission.NodeEdit, Kind: command.KindSetNodeRoles, Ends: Fenced, Governed: true, Rule: permission.ClusterEdit},
	{Route: "node.demote", Words: words("node demote"), Right: permission.NodeEdit, Kind: command.KindSetNodeRoles, Ends: Fenced},
	{Name: "node status", Kind: command.KindSetNodeStatus, Ends: Fenced}, // what both of the following enter
	{Route: "node.quarantine", Words: words("node quarantine", "node drain", "node resume"), Right: permission.NodeEdit, Kind: command.KindSetNodeStatus, Ends: Fenced, Emergency: true},
	{Route: "node.remove", Words: words("node remove"), Right: permission.NodeEdit, Kind: command.KindSetNodeStatus, Ends: Fenced, Emergency: true},
	{Route: "node.exposure", Name: "node exposure", Right: permission.PrincipalRead},
	{Route: "node.unseal", Name: "node unseal", Words: words("unseal"), Right: permission.NodeUnseal, Kind: command.KindLiftSeal, Governed: true},
	{Route: "node.rebuild", Words: words("node rebuild")}, // the node asks for it by itself
	{Route: "node.reapply", Words: words("node reapply"), Right: permission.NodeEdit},
	{Route: "node.reprovision", Words: words("node reprovision"), Right: permission.NodeEdit},
	{Route: "node.orphans", Words: words("node orphans"), Right: permission.NodeRead},
	{Route: "node.remove-orphan", Name: "node remove-orphan", Right: permission.NodeEdit},
	{Route: "cluster.transfer-leader", Name: "cluster transfer-leader", Words: words("node transfer-leader"), Right: permission.NodeEdit},
	{Route: "cluster.show", Words: words("cluster show", "cluster ca"), Right: permission.ClusterRead},
	{Route: "cluster.members"}, // public: clients verify nodes with it
	{Route: "cluster.set", Words: words("cluster set"), Right: permission.ClusterEdit, Kind: command.KindSetSettings, Ends: Fenced, Governed: true},
	{Route: "cluster.raise-format", Words: words("cluster raise-format"), Right: permission.ClusterEdit, Kind: command.KindRaiseFormat},
	{Route: "cluster.confirm-recovery", Words: words("cluster confirm-recovery"), Right: permission.KeyResume, Kind: command.KindConfirmRecovery, Governed: true},
	{Route: "cluster.rotate-gossip-key", Words: words("cluster rotate-gossip-key"), Right: permission.ClusterEdit, Kind: command.KindRotateGossipKey},

	{Route: "consumer.register", Words: words("consumer register"), Right: permission.ConsumerEdit, Kind: command.KindRegisterConsumer, Governed: true, Rule: permission.PrincipalEdit},
	{Route: "consumer.list", Words: words("consumer list"), Right: permission.ConsumerRead},
	{Route: "consumer.show", Words: words("consumer show"), Right: permission.ConsumerRead},
	{Route: "consumer.change", Name: "consumer change", Right: permission.ConsumerEdit, Kind: command.KindUpdateConsumer, Governed: true},
	{Route: "consumer.retire", Words: words("consumer retire"), Right: permission.ConsumerEdit, Kind: command.KindRetireConsumer, Governed: true},
	{Route: "consumer.waive", Words: words("consumer waive"), Right: permission.ConsumerWaive, Kind: command.KindWaiveConsumer, Governed: true},
	{Route: "consumer.enrol", Words: words("consumer enrol"), Kind: command.KindEnrolConsumer},
	{Route: "consumer.challenge", Right: permission.ConsumerConfirm},
	{Route: "consumer.samples", Right: permission.ConsumerConfirm},
	{Route: "consumer.test-tokens", Right: permission.ConsumerConfirm},
	{Route: "consumer.end-report", Right: permission.ConsumerConfirm, Kind: command.KindLapseConfirmations},
	{Route: "consumer.confirm", Words: words("consumer confirm", "consumer run"), Right: permission.ConsumerConfirm, Kind: command.KindRecordConfirmations},

	{Route: "issuer.create", Words: words("issuer create"), Right: permission.IssuerEdit, Kind: command.KindCreateIssuer, Ends: Signing, Governed: true},
	{Route: "issuer.list", Words: words("issuer list"), Right: permission.CertRead},
	{Route: "issuer.show", Words: words("issuer show"), Right: permission.CertRead},
	{Route: "issuer.set", Words: words("issuer set"), Right: permission.IssuerEdit, Kind: command.KindSetIssuer, Ends: Fenced, Governed: true},
	{Route: "issuer.csr", Words: words("issuer csr"), Right: permission.IssuerRequest},
	{Route: "issuer.import", Words: words("issuer import"), Right: permission.IssuerEdit, Kind: command.KindBindCACert, Governed: true},
	{Route: "issuer.import-crl", Words: words("issuer import-crl"), Right: permission.IssuerEdit, Kind: command.KindImportCRL, Ends: Fenced},
	{Route: "issuer.import-parent-crl", Name: "issuer import-parent-crl", Right: permission.IssuerEdit, Kind: command.KindImportParentCRL, Ends: Fenced}, // issuer import-crl --parent
	{Route: "ceremony.show", Right: permission.KeyCustody},
	{Route: "issuer.cross-sign", Words: words("issuer cross-sign"), Right: permission.IssuerEdit, Kind: command.KindCrossSignRoot, Governed: true},
	{Route: "issuer.move", Words: words("issuer move"), Right: permission.IssuerEdit, Kind: command.KindMoveIssuer, Governed: true},
	{Route: "issuer.affected", Words: words("issuer affected"), Right: permission.CertRead},
	{Route: "profile.list", Words: words("profile list"), Right: permission.CertRead},
	{Route: "profile.show", Words: words("profile show"), Right: permission.CertRead},
	{Route: "profile.set", Words: words("profile set"), Right: permission.ProfileEdit, Kind: command.KindSetProfile, Ends: Fenced, Governed: true},
	{Route: "profile.put", Name: "profile set", Right: permission.ProfileEdit, Kind: command.KindSetProfile, Ends: Fenced, Governed: true},
	{Route: "profile.drop", Words: words("profile drop"), Right: permission.ProfileEdit, Kind: command.KindDropProfile, Ends: Fenced, Governed: true},

	{Route: "ssh.sign", Words: words("ssh sign", "agent"), Right: permission.KeySign},
	{Route: "ssh.renew", Words: words("ssh renew")}, // authenticated by the certificate's own key
	{Route: "cert.issue", Words: words("cert issue", "cert sign"), Right: permission.KeySign},
	{Name: "cert sign with a CA profile", Right: permission.CertIssueCA},
	{Route: "cert.renew", Words: words("cert renew")}, // the certificate's own key asks
	{Route: "cert.renewal"}, // public, like a certificate's status
	{Route: "cert.list", Words: words("cert list"), Right: permission.CertRead},
	{Route: "cert.show", Words: words("cert show"), Right: permission.CertRead},
	{Route: "cert.revoke-one", Name: "cert revoke", Right: permission.CertRevoke, Own: permission.CertRevokeOwn, Kind: command.KindRevokeCertificates, Ends: Fenced, Emergency: true},
	{Route: "cert.revoke", Words: words("cert revoke", "ssh revoke"), Right: permission.CertRevoke, Own: permission.CertRevokeOwn, Kind: command.KindRevokeCertificates, Ends: Fenced, Emergency: true},
	{Route: "cert.release", Words: words("cert release"), Right: permission.CertRelease, Kind: command.KindReleaseCertificates},
	{Route: "cert.import", Words: words("cert import"), Right: permission.IssuerEdit, Kind: command.KindAuthorizeImport, Governed: true},
	{Route: "cert.import-batch", Name: "cert import batch", Right: permission.IssuerEdit, Kind: command.KindImportCertificates},

	{Route: "proposal.list", Words: words("proposal list"), Right: permission.ProposalRead},
	{Route: "proposal.show", Words: words("proposal show"), Right: permission.ProposalRead},
	{Route: "proposal.statement", Right: permission.ProposalRead},
	{Route: "proposal.approve", Words: words("proposal approve"), Right: permission.ProposalApprove, Kind: command.KindApprove},
	{Route: "proposal.reject", Words: words("proposal reject"), Right: permission.ProposalApprove, Kind: command.KindRejectProposal},
	{Route: "proposal.withdraw", Words: words("proposal withdraw"), Right: permission.ProposalWithdraw, Kind: command.KindWithdrawProposal},
	{Route: "proposal.combine", Name: "proposal combine", Right: permission.ProposalWithdraw, Kind: command.KindOpenChangeSet},
	{Name: "propose", Kind: command.KindOpenProposal}, // what a governed change turns into
	{Name: "break glass", Right: permission.ProposalBreak, Kind: command.KindBreakGlass, Ends: Fenced},

	{Route: "operation.list", Words: words("operations list"), Right: permission.LogRead, Own: permission.StatusRead},
	{Route: "operation.show", Words: words("operations show", "wait"), Right: permission.LogRead, Own: permission.StatusRead},
	{Route: "event.list", Words: words("events"), Right: permission.StatusRead},
	{Route: "log.list", Words: words("log list", "log show"), Right: permission.LogRead},
	{Route: "log.statement", Words: words("log statement"), Right: permission.LogRead},
	{Route: "log.search", Right: permission.StatusRead}, // filtered like event.list
	{Route: "log.head", Right: permission.LogRead},
	{Route: "log.proof", Right: permission.LogRead},
	{Route: "audit.list", Words: words("audit list", "audit export"), Right: permission.AuditRead},
	{Route: "audit.denials", Right: permission.AuditRead},
	{Route: "audit.check", Words: words("audit verify"), Right: permission.AuditRead},
	{Route: "audit.acknowledge", Words: words("audit acknowledge"), Right: permission.NodeEdit, Kind: command.KindAcknowledgeJournalLoss},
	{Route: "status", Words: words("status"), Right: permission.StatusRead},
	{Route: "report.inventory", Words: words("report inventory"), Right: permission.ReportRead},
	{Route: "report.rotation", Words: words("report rotation"), Right: permission.ReportRead},
	{Route: "report.dependents", Words: words("report dependents"), Right: permission.ReportRead},
	{Route: "report.revocations", Words: words("report revocations"), Right: permission.KeyRead},
	{Route: "report.certificates", Words: words("report certificates"), Right: permission.CertRead},
	{Route: "report.renewals", Words: words("report renewals"), Right: permission.CertRead}, // keys and tokens also need the permission to list them
	{Route: "report.trust", Right: permission.CertRead},                                     // keys, principals and consumers also need the permission to read them
	{Route: "report.signatures", Words: words("report signatures"), Right: permission.AuditRead},
	{Route: "lookup", Words: words("scan"), Right: permission.CertRead}, // each match also needs the permission to read its object
	{Route: "snapshot.save", Words: words("snapshot save", "snapshot diff"), Right: permission.SnapshotSave},
	{Words: words("apply"), Right: permission.ClusterRead},                               // each change also needs the permission of its own route
	{Words: words("ceremony request", "ceremony deliver"), Right: permission.KeyCustody}, // likewise
	{Words: words("cluster set-kit"), Right: permission.ClusterEdit},                     // likewise
	{Route: "live"},
	{Route: "ready"},
	{Route: "openapi"},
	{Route: "openapi.public"},

	// What needs nobody's consent but that of the machine it runs on, or only reads what
	// everybody may.
	{Words: words("init", "join", "server", "dev", "dev kill", "dev start", "dev stop", "seal", "backup now", "backup create-key", "backup decrypt", "principal rescue", "keystore check", "keystore create-key-file", "keystore orphans", "keystore serve",
		"context add", "context list", "context use", "logout", "key rewrap", "ceremony init", "ceremony run", "ceremony check", "ceremony export", "ceremony rekey", "completion", "version", "help all", "help examples", "help verbs", "help exit-codes", "help roles",
		"key status", "cert status", "crl fetch", "log dump", "log verify", "snapshot inspect", "profile check", "recover", "restore", "cluster bootstrap", "cluster rotate-ca")},
}

// Title is what answers call the row.
func (r *Row) Title() string {
	if r.Name != "" || len(r.Words) == 0 {
		return r.Name
	}
	return strings.TrimPrefix(r.Words[0], "key ")
}

// OfRoute finds the row of an operation of the API, nil when there is none.
func OfRoute(name string) *Row {
	return find(func(r *Row) bool { return r.Route == name && name != "" })
}

// OfKind finds the first row that enters commands of the kind, nil when none does.
func OfKind(k command.Kind) *Row { return find(func(r *Row) bool { return r.Kind == k && k != 0 }) }

// EndOf says when commands of the kind have done all they do.
func EndOf(k command.Kind) End {
	if r := OfKind(k); r != nil {
		return r.Ends
	}
	return Entered
}

func find(is func(*Row) bool) *Row {
	for i := range Table {
		if is(&Table[i]) {
			return &Table[i]
		}
	}
	return nil
}

// Named finds what somebody calls a verb: the words of a command ("node remove"), which
// may leave "key" out, the name that operations have, or a right ("node.write"). For a
// right alone the row has nothing else. nil = nobody calls anything so.
func Named(verb string) *Row {
	verb = strings.Join(strings.Fields(strings.ToLower(strings.TrimPrefix(verb, "chancery "))), " ")
	for _, is := range []func(*Row) bool{
		func(r *Row) bool { return slices.Contains(r.Words, verb) },
		func(r *Row) bool { return slices.Contains(r.Words, "key "+verb) || r.Title() == verb && verb != "" },
		func(r *Row) bool { return r.Route == verb && verb != "" },
	} {
		if r := find(is); r != nil {
			return r
		}
	}
	for _, v := range permission.Verbs {
		if dotted := strings.ReplaceAll(string(v), ".", " "); verb == string(v) || verb == dotted || "key "+verb == dotted {
			return &Row{Right: v}
		}
	}
	return nil
}

// Nearest is the command that somebody probably meant who wrote something else, "" when
// none is near.
func Nearest(verb string) string {
	best, least := "", 2+len(verb)/4
	for _, r := range Table {
		for _, w := range r.Words {
			short := strings.TrimPrefix(w, "key ")
			if d := min(smetrics.WagnerFischer(verb, w, 1, 1, 1), smetrics.WagnerFischer(verb, short, 1, 1, 1)); d < least {
				best, least = w, d
			}
		}
	}
	return best
}
