//go:build linux

package daemon

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// TestAuthorization sends a well-formed request to every entry point as every kind of caller.
//
// Each authorization_*_test.go file has the table of one surface. The entry points come from
// the product's route and RPC tables. The expected outcomes are literal and follow
// docs/reference/roles.md and docs/security.md. When you add an entry point, add a row that
// lists who may use it: every caller that the row does not list must be rejected.
func TestAuthorization(t *testing.T) {
	testenv.NeedServers(t)
	t.Run("tenants", func(t *testing.T) {
		f := newTenantFixture(t)
		t.Run("api", f.apiMatrix().run)
		t.Run("public", f.publicMatrix().run)
		t.Run("acme", f.acmeMatrix().run)
		t.Run("est", f.estMatrix().run)
		t.Run("vault", func(t *testing.T) { f.vaultMatrix(t).run(t) })
		t.Run("console", f.consoleMatrix(t).run)
		t.Run("ssh-agent", f.sshAgentMatrix().run)
		t.Run("p11-kit", f.p11kitMatrix().run)
		t.Run("kubernetes", func(t *testing.T) { f.kubernetesMatrix(t).run(t) })
		t.Run("admin socket", f.adminSocketMatrix().run)
		t.Run("migration", func(t *testing.T) { f.migrationMatrix(t).run(t) })
		t.Run("renewal", f.renewalMatrix().run)
		f.requireSignatures(t)
		t.Run("signed changes", f.checkRoutesWithSignatures)
		t.Run("signed binding", f.checkBindingSignature)
	})
	t.Run("nodes", func(t *testing.T) {
		f := newPeerFixture(t)
		t.Run("peer", f.matrix().run)
		t.Run("join", f.joinMatrix().run)
	})
	t.Run("raft", func(t *testing.T) { newRaftFixture(t).matrix().run(t) })
}

// callerSet is a set of kinds of caller. Unless noted, a request targets an object of the owner.
type callerSet uint64

const (
	asAnonymous   callerSet = 1 << iota // no credential, or a key that the cluster does not know
	asOwner                             // has every role, limited to its own keys
	asOtherTenant                       // likewise, for other keys
	asRoleRemoved                       // a former tenant without roles, on its own object
	asRoleRemovedOnOther
	asRevoked // a revoked tenant, on its own object
	asRevokedOnOther
	asRevokedToken // of the owner
	asSession      // console session of the owner
	asOtherSession // console session of the other tenant

	// One role each, for all keys.
	asAdmin
	asOperator
	asApprover
	asSigner
	asAuditor
	asConsumer

	// Nodes.
	asVoter
	asNonVoter
	asDrained
	asQuarantined
	asRemovedNode

	// Local processes.
	asRoot
	asNodeUser
	asOtherUser

	noRole       = asRoleRemoved | asRoleRemovedOnOther
	sessions     = asSession | asOtherSession
	globalRoles  = asAdmin | asOperator | asApprover | asSigner | asAuditor | asConsumer
	anyRole      = asOwner | asOtherTenant | globalRoles
	noCredential = asAnonymous | asRevoked | asRevokedOnOther | asRevokedToken
	allTenants   = asAnonymous | asOwner | asOtherTenant | noRole | asRevoked | asRevokedOnOther
	allUsers     = allTenants | asRevokedToken | sessions | globalRoles
	trustedNodes = asVoter | asNonVoter | asDrained
	memberNodes  = trustedNodes | asQuarantined
	allNodes     = memberNodes | asRemovedNode | asAnonymous
)

var callerNames = map[callerSet]string{
	asAnonymous: "anonymous", asOwner: "owner", asOtherTenant: "other tenant",
	asRoleRemoved: "role removed", asRoleRemovedOnOther: "role removed, on another's object",
	asRevoked: "revoked", asRevokedOnOther: "revoked, on another's object", asRevokedToken: "revoked token",
	asSession: "console session", asOtherSession: "other tenant's console session",
	asAdmin: "admin", asOperator: "operator", asApprover: "approver", asSigner: "signer", asAuditor: "auditor", asConsumer: "consumer",
	asVoter: "voter", asNonVoter: "non-voter", asDrained: "drained", asQuarantined: "quarantined", asRemovedNode: "removed",
	asRoot: "root", asNodeUser: "node's user", asOtherUser: "other user",
}

// each yields the callers in the set one at a time.
func (s callerSet) each(yield func(callerSet) bool) {
	for c := callerSet(1); c <= s; c <<= 1 {
		if s&c != 0 && !yield(c) {
			return
		}
	}
}

// outcome is one of the constants below or an error code of the protocol under test.
type outcome string

const (
	allowed         outcome = "allowed"
	denied          outcome = "denied"
	unauthenticated outcome = "unauthenticated"
	hidden          outcome = "hidden"       // the request succeeded, but the response omits the object
	noEffect        outcome = "no effect"    // the request did not change the object
	disconnected    outcome = "disconnected" // the node closed the connection
)

// response is the result of one request.
type response struct {
	outcome outcome
	body    string
}

// showing turns a success that does not contain text into hidden.
func (r response) showing(text string) response {
	if r.outcome == allowed && !strings.Contains(r.body, text) {
		r.outcome = hidden
	}
	return r
}

// errorMessages maps outcomes to parts of messages, for protocols without error codes.
type errorMessages map[outcome][]string

// classify never counts an unknown error as a denial, so a malformed request fails its row.
func (e errorMessages) classify(message string) response {
	for o, parts := range e {
		if slices.ContainsFunc(parts, func(s string) bool { return strings.Contains(message, s) }) {
			return response{o, message}
		}
	}
	return response{"unexpected error", message}
}

// expect lists the callers that get each outcome.
type expect map[outcome]callerSet

func (e expect) of(t *testing.T, c callerSet) (want outcome) {
	for o, callers := range e {
		if callers&c == 0 {
			continue
		}
		if want != "" {
			t.Fatalf("%s is listed for both %q and %q", callerNames[c], want, o)
		}
		want = o
	}
	return want
}

// sendFunc sends one request as a caller.
type sendFunc func(t *testing.T, c callerSet) response

type matrixRow struct {
	name    string // the entry point, optionally followed by ": " and a variant
	callers callerSet
	want    expect
	send    sendFunc
}

// matrix is the table of one surface.
type matrix struct {
	entryPoints []string // from the product
	rejections  expect   // for callers that a row does not list; denied if they are not here either
	rows        []matrixRow
}

func (m matrix) run(t *testing.T) {
	covered := map[string]bool{}
	for _, row := range m.rows {
		entry, _, _ := strings.Cut(row.name, ": ")
		covered[entry] = true
		if !slices.Contains(m.entryPoints, entry) {
			t.Errorf("row %q has no entry point", row.name)
			continue
		}
		t.Run(row.name, func(t *testing.T) {
			for o, callers := range row.want {
				if callers&^row.callers != 0 {
					t.Errorf("%q lists callers that the row does not test", o)
				}
			}
			for c := range row.callers.each {
				want := cmp.Or(row.want.of(t, c), m.rejections.of(t, c), denied)
				if got := row.send(t, c); got.outcome != want {
					t.Errorf("%s: got %q, want %q: %.300q", callerNames[c], got.outcome, want, got.body)
				}
			}
		})
	}
	for _, entry := range m.entryPoints {
		if !covered[entry] {
			t.Errorf("entry point %q has no row: add one that states who may use it", entry)
		}
	}
}
