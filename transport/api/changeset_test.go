package api

import (
	"testing"

	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestCombineProposals(t *testing.T) {
	n := start(t)
	n.govern()
	var parts []string
	for _, name := range []string{"first", "second"} {
		add := wire.AddPrincipal{Name: name, Kind: lifecycle.Service, Roles: []string{"admin:*"}}
		parts = append(parts, get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals+"?"+wire.QueryPart+"=true", add)).Proposal)
	}
	combine := wire.CombineProposals{Parts: parts, Comment: "two admins"}
	set := get[wire.Operation](t, n.ask("admin", "POST", wire.PathProposals, combine))
	open := get[wire.List[wire.Proposal]](t, n.ask("auditor", "GET", wire.PathProposals, nil)).Items
	if set.Status != wire.PendingApproval || len(open) != 1 || open[0].ID != set.Proposal {
		t.Errorf("got the operation %+v and the open proposals %+v, want only the set", set, open)
	}
}

func TestProposeBinding(t *testing.T) {
	n := start(t, func(c *Config) {
		c.ACME = acme.New(acme.Config{Secrets: func() ([][]byte, error) { return [][]byte{{1, 2, 3}}, nil }})
	})
	n.enableIssuing()
	n.rootOn("n1")
	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathIssuerTerms, "root"), wire.IssuerTerms{ACME: &[]string{"server"}}))
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "web", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "root"}}}})
	n.govern()
	request := wire.BindAccount{Principal: "web", Issuer: "root"}
	_ = refused(t, n.ask("admin", "POST", wire.PathBindAccount, request), wire.Code("approval_required"))
	binding := get[wire.AccountBinding](t, n.ask("admin", "POST", wire.PathProposeBinding, request))
	if binding.HMACKey == "" || binding.Approval == nil || binding.Approval.Status != wire.PendingApproval {
		t.Errorf("got %+v, want a binding that waits for approval", binding)
	}
}
