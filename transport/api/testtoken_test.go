package api

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestConsumerGetsTestTokens(t *testing.T) {
	n := start(t, withConsumers, func(c *Config) {
		c.TestTokens = &signing.TestTokenCollector{Signer: c.Signer, Ask: func(context.Context, lifecycle.NodeID, signing.TestTokenRequest) (signing.TestToken, error) {
			return signing.TestToken{}, ledger.ErrStale
		}}
	})
	n.create(wire.CreateKey{Name: "api", Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	admin := n.ledger.View().Principal("admin")
	grants := append(slices.Clone(admin.Grants), lifecycle.Grant{Role: lifecycle.Signer, Keys: "api"})
	n.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: admin.Name, Kind: admin.Kind, Grants: grants,
		SSHKeys: admin.SSHKeys, Certs: admin.Certs}})
	register := func(name string, identity *wire.TestIdentity) (enrolment string) {
		t.Cleanup(func() { delete(secrets, name) })
		r := wire.RegisterConsumer{Name: name, Owner: "o", Keys: []string{"api"}, TestIdentity: identity}
		return get[wire.ConsumerRegistration](t, n.ask("admin", "POST", wire.PathConsumers, r)).EnrolmentToken
	}
	enrol := func(name, enrolment string) {
		secrets[name] = get[wire.Enrolled](t, n.ask("", "POST", wire.Path(wire.PathEnrolConsumer, name), wire.Enrol{EnrolmentToken: enrolment})).Token
	}
	ask := func(as, consumer string) reply {
		return n.ask(as, "POST", wire.Path(wire.PathTestTokens, consumer), wire.TestTokenRequest{Key: "api"})
	}
	identity := &wire.TestIdentity{Name: "chancery-probe", Audience: "shop-api"}
	enrol("shop", register("shop", identity))
	enrol("blog", register("blog", nil))
	lateEnrolment := register("late", identity)

	got := get[wire.TestTokens](t, ask("shop", "shop"))
	if len(got.Tokens) != 1 || got.Tokens[0].KID != n.kid("api", 1) {
		t.Fatalf("got %+v, want a token of this node's key pair", got)
	}
	if v := get[wire.Verification](t, n.ask("admin", "POST", wire.Path(wire.PathVerify, "api"), wire.VerifyRequest{Token: got.Tokens[0].Token})); !v.Valid {
		t.Errorf("the token is invalid: %s", v.Why)
	}
	_ = refused(t, ask("blog", "blog"), wire.Denied)
	_ = refused(t, ask("blog", "shop"), wire.Denied)
	_ = refused(t, ask("admin", "shop"), wire.Denied)

	n.ledger.RequireSignatures(t)
	enrol("late", lateEnrolment)
	if e := refused(t, ask("late", "late"), wire.Denied); !strings.Contains(e.Error(), "without a signature") {
		t.Errorf("an unsigned token is denied with %q", e)
	}
}
