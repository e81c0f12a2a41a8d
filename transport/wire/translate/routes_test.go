package translate_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

// unsignedRoutes never need the caller's signature.
var unsignedRoutes = []string{
	// These propose no command in the caller's name.
	"key.sign", "key.jwt", "key.verify", "ssh.sign", "issuer.csr", "login.challenge", "auth.can-i", "auth.renew", "lookup",
	"node.rebuild", "node.remove-orphan", "cluster.transfer-leader", "consumer.test-tokens",
	// These withdraw trust.
	"key.suspend", "rotation.pause", "rotation.rollback", "token.revoke", "source.revoke", "idp.remove", "cert.revoke", "cert.revoke-one",
	"issuer.import-crl", "proposal.reject", "proposal.withdraw", "node.reapply", "acme.rotate-secret", "cluster.rotate-gossip-key",
	// These record something.
	"key.confirm", "cert.issue", "cert.renew", "ssh.renew", "consumer.confirm", "consumer.end-report", "cluster.raise-format",
	// These create a token that is marked as unsigned. A current client signs a login with translate.Login.
	"auth.session", "login",
	"proposal.approve",  // the body contains the approver's signature
	"cert.import-batch", // cert.import has signed the batch's hash
	"node.reprovision",  // it leaves the rotation to key.rotate
}

// TestEveryRouteCanBeSigned fails for a route that could be unusable under signed_changes=required.
func TestEveryRouteCanBeSigned(t *testing.T) {
	view, endpoints := ledgertest.New(t).View(), api.Endpoints()
	for name, e := range endpoints {
		switch signed, unsigned := translate.CanSign(e.Pattern), slices.Contains(unsignedRoutes, name); {
		case e.Method == http.MethodGet:
		case !signed && !unsigned:
			t.Errorf("route %s has no translate function: register one for %s in its subject's file, or add the route to unsignedRoutes", name, e.Pattern)
		case signed && unsigned:
			t.Errorf("route %s has a translate function, but is in unsignedRoutes", name)
		}
	}
	for _, name := range unsignedRoutes {
		if _, ok := endpoints[name]; !ok {
			t.Errorf("unsignedRoutes lists %s, which is not a route", name)
			continue
		}
		row := access.OfRoute(name)
		if row.Governed {
			t.Errorf("route %s can open a proposal, which the caller must sign, so it needs a translate function", name)
		}
		if row.Kind == 0 {
			continue
		}
		cmd := &command.Command{Header: command.Header{Actor: "ops"}, Body: command.New(row.Kind)}
		if token, ok := cmd.Body.(*command.AddToken); ok {
			token.Principal = cmd.Header.Actor // logins and sessions
		}
		if view.ClassOf(cmd) == state.ClassCaller {
			t.Errorf("route %s proposes %s, which the caller must sign, so it needs a translate function", name, row.Kind)
		}
	}
}
