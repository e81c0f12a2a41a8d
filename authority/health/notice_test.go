package health_test

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func addLead(keys string) func(*world) {
	return func(w *world) {
		w.do(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "lead", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: keys}}}})
	}
}

// escrowChosenBy applies an unsigned entry, as the leader of an earlier release would have proposed it.
func escrowChosenBy(actor string) func(*world) {
	return func(w *world) {
		addLead("pay-*")(w)
		w.doAs(actor, &command.CreateIssuer{Of: lifecycle.ExternalIssuer, Terms: lifecycle.DefaultIssuerTerms(lifecycle.ExternalIssuer, "pay-ca"),
			Key: command.CreateKey{Name: "pay-ca", Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Shared, Owner: "o", Reason: "r",
				Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256), Instances: w.intents("pay-ca", 1),
				Sharing: &command.Sharing{Provenance: lifecycle.Dealt, Sharing: lifecycle.Sharing{EscrowKey: []byte("escrow")}}}})
	}
}

func delegateCA(purposes ...string) func(*world) {
	return setProfile(func(t *lifecycle.ProfileTerms) {
		t.Usage, t.ExtendedUsage = []string{"keyCertSign"}, purposes
		t.CA = &lifecycle.SubordinateCA{Requesters: []string{"mesh"}}
	})
}

// rulesOfTwoTeams has a lead claim repository 1, and then an admin claim the given one.
func rulesOfTwoTeams(repository string) func(*world) {
	job := func(name, repository string) command.Body {
		rule := lifecycle.Identity{IDP: "github", Claims: []lifecycle.Claim{{Name: "repository_id", Value: repository}}}
		return &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Identities: []lifecycle.Identity{rule}}}
	}
	return func(w *world) {
		addGitHub(w)
		addLead("pay-*")(w)
		w.doAs("lead", job("pay-job", "1"))
		w.do(job("shop-job", repository))
	}
}
