package api

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestApprovableCommandsAreDescribed keeps approvers from seeing only "would be accepted".
func TestApprovableCommandsAreDescribed(t *testing.T) {
	for _, r := range routes() {
		body := command.New(r.verb.Kind)
		// These enter only a token for the caller, or a demotion.
		if body == nil || r.name == "login" || r.name == "auth.session" || r.name == "node.demote" {
			continue
		}
		_, _, _, approvable := command.IntentOf(body)
		if approvable && !r.verb.Governed {
			t.Errorf("route %s enters %s, which can need approval, but its row in access.Table is not Governed", r.name, r.verb.Kind)
		}
		if (approvable || r.verb.Governed) && descriptions[r.verb.Kind].effects == nil {
			t.Errorf("route %s has no plan description, but %s can need approval: pass effects(func(*planned, %T)) to changing", r.name, r.verb.Kind, body)
		}
	}
	for k := range command.Kind(math.MaxUint16) {
		if body := command.New(k); body != nil && access.OfKind(k) == nil {
			if _, _, _, approvable := command.IntentOf(body); approvable {
				t.Errorf("%s can need approval, but no row of access.Table has its Kind", k)
			}
		}
	}
}

// expectEffects checks that each effect begins with the corresponding prefix.
func expectEffects(t *testing.T, got []string, prefixes ...string) {
	t.Helper()
	if !slices.EqualFunc(got, prefixes, strings.HasPrefix) {
		t.Errorf("effects:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(prefixes, "\n"))
	}
}

func TestIDPEffects(t *testing.T) {
	n, p, other := start(t), idptest.New(t), idptest.New(t)
	plan := func(in wire.AddIDP) []string {
		return get[wire.Operation](t, n.ask("admin", "POST", wire.PathIDPs+"?plan=true", in)).Effects
	}
	add := wire.AddIDP{Name: "github", Issuer: p.URL, Audience: "chancery", CA: p.CA}
	expectEffects(t, plan(add), "identity provider github would be added for JWTs with the issuer "+p.URL, `identity provider github would get the key "k1"`)
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathIDPs, add))
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "ci-job", Roles: []string{"signer:ci"}, JWTs: []string{"github repository_id=1"}}))

	add.Replace = true
	expectEffects(t, plan(add), "identity provider github would be replaced", "the holder of its keys could log in as ci-job")

	// The other provider has another key with the same kid.
	add.Issuer, add.CA, add.Audience = other.URL, other.CA, "elsewhere"
	want := []string{"identity provider github would be replaced",
		`identity provider github: audience would become "elsewhere", now "chancery"`,
		`identity provider github: issuer would become "` + other.URL,
		`identity provider github would get the key "k1"`,
		`identity provider github would lose the key "k1"`,
		"the holder of its keys could log in as ci-job"}
	if other.CA != p.CA {
		want = slices.Insert(want, 2, "identity provider github: ca would become")
	}
	expectEffects(t, plan(add), want...)
}

func TestRecoveryEffects(t *testing.T) {
	n := start(t)
	n.create(createCI)
	n.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Held: true, Base: n.ledger.View().Position().Index})
	got := get[wire.Operation](t, n.ask("admin", "POST", wire.PathConfirmRecovery+"?plan=true", wire.ConfirmRecovery{Comment: "checked"})).Effects
	expectEffects(t, got, "the recovery into epoch 2 would be confirmed, and the keys that wait for that could sign again (1)", "anything that was revoked or suspended after log entry")
	expectEffects(t, proposalEffects(n.ledger.View(), &command.ConfirmRecovery{Epoch: 2}), got...)
	expectEffects(t, proposalEffects(n.ledger.View(), &command.ConfirmRecovery{Epoch: 1}), "nothing would change")
}
