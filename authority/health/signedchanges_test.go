package health_test

import (
	"crypto/sha256"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var adminOfAllKeys = []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}

func init() {
	const publicKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHwhFQ/Ga7U1HM3N/KkzPPxVt7WfOKXEzEdPOBOqvcqP"
	ruleCases = append(ruleCases,
		ruleCase{"changes_unsigned", warns(cluster, "", "chancery cluster raise-format"), awaitingRaise("")},
		ruleCase{"changes_unsigned", nil, awaitingRaise(lifecycle.SignaturesOptional)},
		ruleCase{"changes_unsigned", warns(cluster, "", "then run: chancery cluster set signed_changes=required"), func(w *world) {
			upgraded("")(w)
			w.do(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "laptop", Kind: lifecycle.Person, Grants: adminOfAllKeys, SSHKeys: []string{publicKey}}})
		}},
		ruleCase{"changes_unsigned", nil, upgraded(lifecycle.SignaturesOptional)},
		ruleCase{"changes_unsigned", warns(cluster, "", "first add a kit"), tokenOnlyAdmin("", false)},
		ruleCase{"changes_unsigned", warns(cluster, "", "first replace your API token"), tokenOnlyAdmin("", true)},
		ruleCase{"changes_unsigned", warns(cluster, "", "then run: chancery cluster set signed_changes=required"), tokenOnlyAdmin(publicKey, true)},
		ruleCase{"changes_unsigned", warns(cluster, "", "signed_changes=optional"), func(w *world) {
			tokenOnlyAdmin("", true)(w)
			w.status.TokenID = ""
		}},
	)
}

// awaitingRaise replaces the world with a cluster of the last release's format.
func awaitingRaise(choice lifecycle.SignedChanges) func(*world) {
	return func(w *world) {
		w.Ledger = ledgertest.New(w.t)
		w.nodes = ledgertest.GenesisIn(w.t, w.Ledger, command.Format9, "node1")
		w.status.Self, w.status.Leader = w.nodes[0], w.nodes[0]
		w.set(func(s *lifecycle.Settings) { s.SignedChanges = choice })
	}
}

func upgraded(choice lifecycle.SignedChanges) func(*world) {
	return func(w *world) {
		awaitingRaise(choice)(w)
		w.do(&command.RaiseFormat{Format: command.Format10})
	}
}

// tokenOnlyAdmin leaves an upgraded cluster with one admin, whose only token requests the status.
func tokenOnlyAdmin(signingKey string, hasKit bool) func(*world) {
	return func(w *world) {
		upgraded("")(w)
		if hasKit {
			recordKit(w)
		}
		const id = "token-deploy"
		hash := sha256.Sum256([]byte(id))
		w.do(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "deploy", Kind: lifecycle.Person, Grants: adminOfAllKeys}},
			&command.AddToken{ID: id, Principal: "deploy", Hash: hash[:], ExpiresAt: w.Clock().At().Add(30 * lifecycle.Day), SigningKey: signingKey},
			&command.RevokePrincipal{Name: ledgertest.Admin})
		w.status.TokenID = id
	}
}
