package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// ungrantOfStolenCert adds the operator dana, and returns the request that reports her certificate.
func ungrantOfStolenCert(n *node) wire.AddPrincipal {
	certs := []string{strings.Repeat("5b", 32)}
	get[wire.Operation](n.t, n.ask("admin", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "dana", Roles: []string{"operator"}, Certs: certs}))
	return wire.AddPrincipal{Name: "dana", Certs: certs, Take: true, Compromised: true}
}

func TestProposalShowsCompromise(t *testing.T) {
	n := start(t)
	request := ungrantOfStolenCert(n)
	credential := lifecycle.ClientCertSource(request.Certs[0])
	n.govern()
	wantWarning := func(where string, warnings []string, want string) {
		t.Helper()
		if !strings.Contains(strings.Join(warnings, "\n"), want) {
			t.Errorf("%s: the warnings lack %q: %q", where, want, warnings)
		}
	}
	const revoke = "run chancery principal revoke dana --compromised"
	wantWarning("plan", get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals+"?plan=true", request)).Warnings, revoke)

	id := newID()
	op := get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals, request, wire.HeaderRequestID, id))
	if op.Status != wire.PendingApproval || op.Derived != nil {
		t.Fatalf("operation = %+v", op)
	}
	wantWarning("result", op.Warnings, "still works")
	wantWarning("retry", get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals, request, wire.HeaderRequestID, id)).Warnings, op.Proposal)
	wantWarning("list", get[wire.List[wire.Proposal]](t, n.ask("admin", "GET", wire.PathProposals, nil)).Warnings, revoke)
	show := func() wire.Proposal {
		return get[wire.Proposal](t, n.ask("admin", "GET", wire.Path(wire.PathProposal, op.Proposal), nil))
	}
	if p := show(); !slices.Equal(p.Compromised, []lifecycle.Source{credential}) {
		t.Errorf("proposal = %+v", p)
	}

	revoked := get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRevokePrincipal, "dana")+"?wait=committed", struct{}{}))
	if revoked.Status != "" || n.ledger.View().CompromisedAt(credential.UsedBy("dana")) == 0 {
		t.Errorf("revocation = %+v", revoked)
	}
	wantWarning("revocation", revoked.Warnings, "reports it too")
	wantWarning("proposal", show().Warnings, "another change has removed and reported")
}

func TestHintForApproverWhoCannotBeRevoked(t *testing.T) {
	n := start(t)
	n.govern()
	request := wire.AddPrincipal{Name: "ann", SSHKeys: n.ledger.View().Principal("ann").SSHKeys, Take: true, Compromised: true}
	warnings := strings.Join(get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals, request)).Warnings, "\n")
	if strings.Contains(warnings, "principal revoke") || !strings.Contains(warnings, "--break-glass") {
		t.Errorf("warnings = %q", warnings)
	}
}

func TestUngrantCompromisedIsNeverRoutine(t *testing.T) {
	n := start(t)
	request := ungrantOfStolenCert(n)
	request.Take, request.Replace = false, true
	_ = refused(t, n.ask("admin", "POST", wire.PathPrincipals, request), wire.Invalid)
	_ = refused(t, n.ask("admin", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "dana", Roles: []string{"operator"}, Take: true, Compromised: true}), wire.Invalid)
}
