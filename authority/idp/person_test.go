package idp_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// enableSSO turns the fixture's provider into one for people, who all match the principal engineers.
func (f *fixture) enableSSO(personClaim string) {
	f.Helper()
	c := f.add("github", f.provider.URL, f.provider.Keys())
	c.Replace, c.SSO = true, &lifecycle.SSO{PersonClaim: personClaim}
	f.l.Must(f, c)
	f.principal("engineers", "github team=eng")
}

func (f *fixture) idToken(more ...any) string {
	return f.provider.Token(audience, append([]any{"team", "eng", "sub", "carol", "email", "carol@example.test"}, more...)...)
}

func TestIDTokenIdentifiesPerson(t *testing.T) {
	f := newFixture(t)
	f.enableSSO(lifecycle.EmailClaim)
	both := []string{audience, "other"}
	for _, claims := range [][]any{nil, {"email_verified", true}, {"email_verified", "true"}, {"azp", audience}, {"aud", both, "azp", audience}} {
		if who := f.is(f.idToken(claims...), "engineers"); who.Person != "github/carol@example.test" {
			t.Errorf("with %v, the person is %q", claims, who.Person)
		}
	}
	for _, tc := range []struct {
		want   string
		claims []any
	}{
		{"has not verified", []any{"email_verified", false}},
		{"has not verified", []any{"email_verified", "false"}},
		{"azp", []any{"aud", both}},
		{"azp", []any{"aud", both, "azp", "other"}},
		{"azp", []any{"azp", "other"}},
		{"--person-claim", []any{"email", nil}},
		{"--person-claim", []any{"email", []string{"carol@example.test"}}},
		{"invalid person", []any{"email", "carol\n@example.test"}},
		{"invalid person", []any{"email", "carol\u202e@example.test"}},
		{"invalid person", []any{"email", "carol/01@example.test"}},
		{"invalid person", []any{"email", strings.Repeat("a", 255)}},
		{"no principal matches", []any{"team", "sales"}},
		{"_claim_names", []any{"team", nil, "_claim_names", map[string]string{"groups": "src1"}}},
	} {
		f.refused(f.idToken(tc.claims...), tc.want)
	}
}

func TestUnverifiedEmailMatchesNoRule(t *testing.T) {
	f := newFixture(t)
	f.enableSSO("sub")
	f.principal("engineers", "github email=carol@example.test")
	f.is(f.idToken(), "engineers")
	f.refused(f.idToken("email_verified", false), "no principal matches")
}

func TestPersonSelectsPrincipal(t *testing.T) {
	f := newFixture(t)
	f.enableSSO(lifecycle.EmailClaim)
	f.principal("carol", "github sub=carol")
	token := f.idToken()
	as := func(principal string) (*idp.Identified, error) {
		return f.verifier.IdentifyAs(f.l.View(), token, principal, lifecycle.Instant(time.Now().UnixMilli()))
	}
	for _, name := range []string{"carol", "engineers", "carol"} { // the last result is cached
		if who, err := as(name); err != nil || who.Principal != name {
			t.Errorf("as %s: got %+v, %v", name, who, err)
		}
	}
	_, err := as("")
	if e, ok := errors.AsType[*idp.AmbiguousError](err); !ok || !slices.Equal(e.Principals, []string{"carol", "engineers"}) {
		t.Errorf("without a selection: got %v, want both principals", err)
	}
	f.principal("carol", "github sub=other")
	for _, name := range []string{"carol", "ci", "missing"} {
		if who, err := as(name); err == nil {
			t.Errorf("as %s, whose rule does not match: got %+v", name, who)
		}
	}
}

func TestTokenThatLostItsClaimsSuggestsLogin(t *testing.T) {
	f := newFixture(t)
	f.enableSSO(lifecycle.EmailClaim)
	for _, want := range []string{"no principal matches", "only as carol"} {
		_, err := f.verifier.IdentifyAs(f.l.View(), f.idToken("team", "none"), "engineers", lifecycle.Instant(time.Now().UnixMilli()))
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "run chancery login again") {
			t.Errorf("got %v, want %q and the advice to log in", err, want)
		}
		f.principal("carol", "github sub=carol")
	}
}

func TestWorkloadHasNoPersonAndNoChoice(t *testing.T) {
	f := newFixture(t)
	f.principal("engineers", "github team=eng")
	token := f.idToken("email_verified", false, "azp", "other")
	if who := f.is(token, "engineers"); who.Person != "" {
		t.Errorf("a workload has the person %q", who.Person)
	}
	f.principal("carol", "github sub=carol")
	if who, err := f.verifier.IdentifyAs(f.l.View(), token, "carol", lifecycle.Instant(time.Now().UnixMilli())); err == nil {
		t.Errorf("a workload selected %s among two principals", who.Principal)
	}
}

func TestEnablingSSOInvalidatesCachedTokens(t *testing.T) {
	f := newFixture(t)
	f.principal("engineers", "github team=eng")
	token := f.idToken()
	f.is(token, "engineers")
	f.enableSSO(lifecycle.EmailClaim)
	if who := f.is(token, "engineers"); who.Person == "" {
		t.Error("the token still has no person")
	}
}
