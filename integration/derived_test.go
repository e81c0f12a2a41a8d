//go:build extended

package integration

import (
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A revocationCase is a command that revokes a credential. It must end the listed kinds of derived
// things, and no other thing that was derived from that credential.
type revocationCase struct {
	route   string
	command string // $ID, $FILE and $NAME are the credential's; see heldCredential
	source  lifecycle.SourceKind
	ends    []*derivedKind
	reports string // in the command's output
}

var (
	sessions    = []*derivedKind{loginToken, vaultLogin, estPassword, consoleSession, tunnel, eventStream}
	ownedByIt   = slices.Concat(sessions, []*derivedKind{renewableCertificate, successorCertificate, estCertificate, hostCertificate, successorHostCertificate})
	everything  = slices.Concat(ownedByIt, []*derivedKind{apiToken, secondGenerationToken, acmeAccount, acmeBinding, joinToken, testToken, testCertificate})
	ofPerson    = []*derivedKind{idToken, vaultLogin, estPassword, ssoSession, consoleSession, tunnel, eventStream, apiToken, acmeAccount, acmeBinding, joinToken, personalCertificate, testToken, testCertificate}
	ofPrincipal = slices.Concat(ownedByIt, []*derivedKind{testToken, testCertificate})
	ofNode      = []*derivedKind{nodeTLSCertificate, nodeStatusCertificate, nodeBackup, nodeMembership, nodeSuccessorCertificate}
)

const (
	afterRecover   = "after recover"
	afterRestore   = "after restore"
	derivedProfile = "derived"

	stillRenews  = "can still renew themselves"
	renewsNoMore = "can no longer renew themselves"
)

// The case of --revoke-tokens comes first, because it revokes every token that is older than its node's removal.
var revocationCases = []revocationCase{
	{"node.remove", "node remove $NODE --compromised --revoke-tokens --yes", lifecycle.FromToken, everything, renewsNoMore},
	{"token.revoke", "token revoke $ID", lifecycle.FromToken, sessions, stillRenews},
	{"source.revoke", "token revoke $ID --compromised", lifecycle.FromToken, everything, renewsNoMore},
	{"principal.add", "principal ungrant $NAME --cert-of $FILE --break-glass=test", lifecycle.FromClientCert, sessions, stillRenews},
	{"source.revoke", "principal ungrant $NAME --cert-of $FILE --break-glass=test --compromised", lifecycle.FromClientCert, everything, renewsNoMore},
	{"principal.add", "principal ungrant $NAME --ssh-key $FILE --break-glass=test", lifecycle.FromSSHKey, sessions, stillRenews},
	{"source.revoke", "principal ungrant $NAME --ssh-key $FILE --break-glass=test --compromised", lifecycle.FromSSHKey, everything, renewsNoMore},
	{"principal.add", "principal ungrant $NAME --jwt $ID --break-glass=test", lifecycle.FromJWTRule, sessions, stillRenews},
	{"source.revoke", "principal ungrant $NAME --jwt $ID --break-glass=test --compromised", lifecycle.FromJWTRule, everything, renewsNoMore},
	{"idp.remove", "idp remove $NAME", lifecycle.FromIDP, sessions, stillRenews},
	{"source.revoke", "idp remove $NAME --compromised", lifecycle.FromIDP, everything, renewsNoMore},
	{"source.revoke", "token revoke --person $ID", lifecycle.FromPerson, ofPerson, "are revoked too"},
	{"cert.revoke", "cert revoke --person $ID --reason affiliationChanged --yes", lifecycle.FromPerson, []*derivedKind{personalCertificate}, ""},
	{"principal.add", "principal grant $NAME --sso-only --break-glass=test", lifecycle.FromClientCert, ownedByIt, renewsNoMore},
	{"principal.revoke", "principal revoke $NAME", lifecycle.FromPrincipal, ofPrincipal, "ACME accounts derived from"},
	{"source.revoke", "principal revoke $NAME --compromised", lifecycle.FromPrincipal, everything, renewsNoMore},
	{"node.remove", "node remove $NODE --compromised --yes", lifecycle.FromNode, ofNode, "from renewing themselves"},
	{"cert.revoke", "cert revoke $ID --reason keyCompromise", lifecycle.FromFirstKey, []*derivedKind{rekeyedCertificate}, ""},
	{"key.replace", "key replace $NAME --emergency --reason keyCompromise", fromSharedCA, []*derivedKind{sharedCACertificate}, ""},
	{"key.revoke", "key revoke $NAME --reason keyCompromise", fromSharedCA, []*derivedKind{sharedCACertificate}, ""},
}

// revokesNoCredential lists the other routes that take trust away, with the reason that nothing
// derived can outlive them.
var revokesNoCredential = map[string]string{
	"key.policy.set": checkedAtUse, "key.activate": checkedAtUse, "key.suspend": checkedAtUse, "key.deactivate": checkedAtUse,
	"rotation.rollback": checkedAtUse, "cluster.set": checkedAtUse, "issuer.set": checkedAtUse, "issuer.import-crl": checkedAtUse, "issuer.import-parent-crl": checkedAtUse,
	"profile.set": checkedAtUse, "profile.put": checkedAtUse, "profile.drop": checkedAtUse,
	"cert.revoke-one": "it proposes the same entry as cert.revoke",
	"idp.add":         "replacing a provider's keys is routine; a leak needs idp remove --compromised",
	"node.promote":    "the node stays a member",
	"node.demote":     "the node stays a member",
	"node.quarantine": "the node stays a member",
}

const checkedAtUse = "every signature and renewal checks the current row"

// derivesNothing lists the other routes that respond with something of their own, with the reason
// that it is not a credential that depends on the caller's.
var derivesNothing = map[string]string{
	"auth.can-i": onlyData, "consumer.confirm": onlyData, "consumer.end-report": onlyData, "issuer.csr": onlyData, "key.verify": onlyData, "login.challenge": onlyData, "lookup": onlyData,
	"node.reapply": onlyData, "node.remove-orphan": onlyData, "node.reprovision": onlyData,
	"key.sign": expiresOrIsRevoked, "key.sign-batch": expiresOrIsRevoked, "key.jwt": expiresOrIsRevoked,
	"acme.propose-binding": "its binding records its source like that of acme.bind",
	"auth.renew":           "a client certificate grants nothing unless its key is registered",
	"consumer.change":      "it changes a principal, which the review of the log must find",
	"consumer.enrol":       "its token ends with the consumer's principal",
}

const (
	onlyData           = "the response grants nothing"
	expiresOrIsRevoked = "what it signs cannot be exchanged for anything at the cluster"
)

// TestDerivedThingsEndWithTheirSource runs every revoking command against everything that can be
// derived from its credential. The revocations are lost twice, by a recovery and by a restore.
// Each time, the test registers the stolen credential again and tries it.
func TestDerivedThingsEndWithTheirSource(t *testing.T) {
	t.Parallel()
	// Removing a node rotates the ACME secret, which would hide what the other commands do to bindings.
	removesNode := func(c revocationCase) bool { return c.route == "node.remove" }
	t.Run("nodes", func(t *testing.T) {
		runRevocationCases(t, slices.DeleteFunc(slices.Clone(revocationCases), func(c revocationCase) bool { return !removesNode(c) }))
	})
	t.Run("credentials", func(t *testing.T) {
		runRevocationCases(t, slices.DeleteFunc(slices.Clone(revocationCases), removesNode))
	})
}

func runRevocationCases(t *testing.T, cases []revocationCase) {
	t.Parallel()
	m := newRecoveryModel(t, rand.New(rand.NewPCG(1, 0)))
	m.survivor = m.nodes[0]
	checkCasesAreComplete(m)
	// The source of a signed change is the key that signed it. Only an unsigned one derives from a JWT or a login token.
	m.cli("cluster", "set", "signed_changes=optional", bypassApproval)

	profile := []byte("extended_usage = [\"serverAuth\"]\n[[names]]\nrequester = \"*\"\ndns = [\"*.corp.test\"]\n")
	m.cli("profile", "set", derivedProfile, "--file", m.writeFile("profile.toml", profile))

	var held []*heldCredential
	for _, c := range cases {
		held = append(held, m.holdCredential(c))
	}
	verify := func(when string, revoked bool) {
		n := m.running()[0]
		m.catchUp(n)
		m.waitReady(n, "?for=sign")
		for _, h := range held {
			if revoked && slices.Contains(h.ends, joinToken) {
				h.startJoin()
			}
		}
		for _, h := range held {
			h.verify(n, when, revoked)
		}
		for _, h := range held {
			// Undoing a routine revocation would change what the later rounds expect.
			if (revoked && h.reportsTheft()) || when == afterRestore {
				h.repeatSetup(n, when)
			}
		}
		m.logf("verified %s", when)
	}
	verify("before the revocation", false)

	restoreBackup((*recoveryModel).withdrawalFiles, 1)(m, func() {
		recoverQuorum((*recoveryModel).withdrawalFiles)(m, func() {
			m.catchUp(m.running()[0])
			for _, h := range held {
				h.connect(m.running()[0])
			}
			for _, h := range held {
				h.revoke()
			}
			verify("after the revocation", true)
			for _, n := range m.running() {
				n.Kill()
				n.start(t)
			}
			verify("after a restart", true)
		})
		verify(afterRecover, true)
	})
	verify(afterRestore, true)
}

// checkCasesAreComplete requires a case for every route that takes trust away and for every kind of
// source, and a derivedKind for every route that hands something out.
func checkCasesAreComplete(m *recoveryModel) {
	for _, row := range access.Table {
		revokes := row.Route != "" && (row.Emergency || row.Ends == access.Fenced || row.Ends == access.Replaced)
		if revokes && revokesNoCredential[row.Route] == "" && !slices.ContainsFunc(revocationCases, func(c revocationCase) bool { return c.route == row.Route }) {
			m.t.Errorf("%s takes trust away: add it to revocationCases or revokesNoCredential", row.Route)
		}
	}
	for _, kind := range lifecycle.SourceKinds {
		// Only an upgraded cluster has unrecorded sources. TestRenewalEndsForUnrecordedSource covers them.
		if kind != lifecycle.FromUnrecorded && !slices.ContainsFunc(revocationCases, func(c revocationCase) bool { return c.source == kind }) {
			m.t.Errorf("no element of revocationCases revokes a source of the kind %s", kind)
		}
	}
	for _, kind := range derivedKinds {
		if !slices.ContainsFunc(revocationCases, func(c revocationCase) bool { return slices.Contains(c.ends, kind) }) {
			m.t.Errorf("no element of revocationCases ends %s", kind.name)
		}
	}
	for _, route := range m.routesThatHandOut() {
		if derivesNothing[route] == "" && !slices.ContainsFunc(derivedKinds, func(k *derivedKind) bool { return k.route == route }) {
			m.t.Errorf("%s hands something out: add it to derivedKinds or derivesNothing", route)
		}
	}
}

// routesThatHandOut returns the routes that keep a connection open, or respond to a change with
// anything but an operation.
func (m *recoveryModel) routesThatHandOut() (routes []string) {
	resp, err := m.https.Get("https://" + m.survivor.api + wire.PathOpenAPI)
	m.noError(err)
	defer resp.Body.Close()
	var spec struct {
		Paths map[string]map[string]struct {
			OperationID string
			Responses   json.RawMessage
		}
	}
	m.noError(json.NewDecoder(resp.Body).Decode(&spec))
	for _, methods := range spec.Paths {
		for method, op := range methods {
			responses := string(op.Responses)
			staysOpen := strings.Contains(responses, `"101"`) || strings.Contains(responses, wire.TypeEvents)
			if staysOpen || !strings.EqualFold(method, http.MethodGet) && !strings.Contains(responses, `/Operation"`) {
				routes = append(routes, op.OperationID)
			}
		}
	}
	if !slices.Contains(routes, tunnel.route) || !slices.Contains(routes, apiToken.route) {
		m.t.Fatalf("cannot read the routes from the OpenAPI document: got %v", routes)
	}
	return routes
}
