package state_test

import (
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func idpKey(kid string) lifecycle.IDPKey {
	return lifecycle.IDPKey{KID: kid, SPKI: []byte("key " + kid)}
}

func github(keys ...lifecycle.IDPKey) *command.AddIDP {
	return &command.AddIDP{Name: "github", Issuer: "https://idp.test", Audience: "chancery", Keys: keys}
}

func identity(t testing.TB, s string) lifecycle.Identity {
	t.Helper()
	i, err := lifecycle.ParseIdentity(s)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// job is a principal that tokens of github stand for.
func job(t testing.TB, name string, identities ...string) *command.AddPrincipal {
	c := &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "ci"}}}}
	for _, s := range identities {
		c.Principal.Identities = append(c.Principal.Identities, identity(t, s))
	}
	return c
}

// opensFence carries a command out and reports whether it opened a fence.
func (f *fixture) opensFence(c command.Body) bool {
	f.Helper()
	index := f.ok(c).Index
	return f.l.View().Fence(index) != nil
}

func claims(pairs ...string) (out []lifecycle.Claim) {
	for i := 0; i < len(pairs); i += 2 {
		out = append(out, lifecycle.Claim{Name: pairs[i], Value: pairs[i+1]})
	}
	return out
}

func TestIdentified(t *testing.T) {
	f := newFixture(t)
	f.no(state.IDPNotFound, job(t, "ci-a", "github repo=1"))
	f.no(state.IDPNotFound, &command.RemoveIDP{Name: "github"})
	f.ok(github(idpKey("k1")))
	f.no(state.AlreadyExists, github(idpKey("k1")))
	f.ok(job(t, "ci-a", "github repo=1 ref=main", "github repo=1 ref=next"))
	f.ok(job(t, "ci-b", "github repo=2"))
	f.ok(job(t, "ci-c", "github env=prod"))
	for _, c := range []struct {
		claims []lifecycle.Claim
		want   string
	}{
		{claims("repo", "1", "ref", "main", "actor", "ann"), "[ci-a]"},
		{claims("ref", "next", "repo", "1"), "[ci-a]"},
		{claims("repo", "1"), "[]"},
		{claims("repo", "1", "ref", "other"), "[]"},
		{claims("repo", "2", "ref", "main"), "[ci-b]"},
		{claims("repo", "2", "env", "prod"), "[ci-b ci-c]"},
		{claims("repo", "22"), "[]"},
		{nil, "[]"},
	} {
		names := []string{}
		for _, p := range f.l.View().Identified("github", c.claims) {
			names = append(names, p.Name)
		}
		if got := fmt.Sprint(names); got != c.want {
			t.Errorf("a token with %v stands for %s, want %s", c.claims, got, c.want)
		}
	}
	f.ok(&command.RevokePrincipal{Name: "ci-b"})
	f.ok(&command.RemoveIDP{Name: "github"})
	f.ok(github(idpKey("k1")))
	if v := f.l.View(); len(v.Identified("github", claims("repo", "2", "env", "prod")))+len(v.Identified("github", claims("repo", "1", "ref", "main"))) != 0 {
		t.Error("an identity provider inherits the identities of another one of its name, or somebody revoked has some")
	}
}

// TestNarrowingEndsAdmissions does everything that can take a right from somebody who has
// a token of an identity provider, and what takes none.
func TestNarrowingEndsAdmissions(t *testing.T) {
	for what, c := range map[string]struct {
		do     func(f *fixture) command.Body
		lacks  state.Lack
		fenced bool
	}{
		"nothing":           {func(*fixture) command.Body { return &command.MarkCheckpoint{} }, 0, false},
		"a new key":         {func(*fixture) command.Body { return keys(idpKey("k2"), idpKey("k1")) }, 0, false},
		"a key disappears":  {func(*fixture) command.Body { return keys(idpKey("k2")) }, state.LacksAdmission, true},
		"a key changes":     {func(*fixture) command.Body { return keys(lifecycle.IDPKey{KID: "k1", SPKI: []byte("other")}) }, state.LacksAdmission, true},
		"the provider goes": {func(*fixture) command.Body { return &command.RemoveIDP{Name: "github"} }, state.LacksAdmission, true},
		"another audience":  {func(*fixture) command.Body { c := github(idpKey("k1")); c.Audience, c.Replace = "x", true; return c }, state.LacksAdmission, true},
		"another issuer": {func(*fixture) command.Body {
			c := github(idpKey("k1"))
			c.Issuer, c.Replace = "https://x.test", true
			return c
		}, state.LacksAdmission, true},
		"another CA":            {func(*fixture) command.Body { c := github(idpKey("k1")); c.CA, c.Replace = "x", true; return c }, 0, false},
		"the same issuer again": {func(*fixture) command.Body { c := github(idpKey("k1")); c.Name = "again"; return c }, state.LacksAdmission, true},
		"another provider": {func(*fixture) command.Body {
			c := github(idpKey("k1"))
			c.Name, c.Issuer = "gitlab", "https://gitlab.test"
			return c
		}, 0, false},
		"other claims": {func(f *fixture) command.Body { return replace(job(f, "ci-a", "github repo=1 ref=next")) }, state.LacksAdmission, true},
		"further claims": {func(f *fixture) command.Body {
			return replace(job(f, "ci-a", "github repo=1 ref=main", "github repo=3"))
		}, 0, false},
		"no roles": {func(f *fixture) command.Body {
			c := replace(job(f, "ci-a", "github repo=1 ref=main"))
			c.Principal.Grants = nil
			return c
		}, state.LacksRole, true},
		"the principal ends": {func(*fixture) command.Body { return &command.RevokePrincipal{Name: "ci-a"} }, state.LacksCaller, true},
		"somebody else":      {func(f *fixture) command.Body { return job(f, "ci-b", "github repo=2") }, 0, false},
		"somebody like it":   {func(f *fixture) command.Body { return job(f, "ci-b", "github repo=1") }, state.LacksAdmission, true},
		"the token ends":     {func(f *fixture) command.Body { f.pass(lifecycle.Hour); return &command.MarkCheckpoint{} }, state.LacksToken, false},
	} {
		t.Run(what, func(t *testing.T) {
			f := newFixture(t)
			for _, c := range life(ci, f.nodes) {
				f.ok(c)
			}
			f.ok(github(idpKey("k1")))
			f.ok(job(t, "ci-a", "github repo=1 ref=main"))
			before := f.l.View()
			ask := state.SigningRequest{Node: f.nodes[0], Key: ci, Principal: "ci-a",
				Admission: lifecycle.Admission{Index: before.Position().Index, IDP: "github", ExpiresAt: before.Clock().Add(lifecycle.Hour)}}
			right := before.RightToSign(ask)
			if right.Lacks != 0 {
				t.Fatalf("the token may not sign: lacks %b", right.Lacks)
			}
			rows := before.RowsOf(&right)
			if fenced := f.opensFence(c.do(f)); fenced != c.fenced {
				t.Errorf("it is fenced: %v, want %v", fenced, c.fenced)
			}
			after := f.l.View()
			lacks := after.RightToSign(ask).Lacks
			if lacks&^(state.LacksAdmission|state.LacksRole) != c.lacks&^(state.LacksAdmission|state.LacksRole) || lacks&c.lacks != c.lacks {
				t.Errorf("afterwards it lacks %b, want %b", lacks, c.lacks)
			}
			if rows.Unchanged(after) && lacks != 0 {
				t.Error("the rows on which the right rests are said to be unchanged")
			}
			ask.Admission.Index = after.Position().Index // judged again
			if again := after.RightToSign(ask).Lacks; lacks == state.LacksAdmission && what != "the provider goes" && again != 0 {
				t.Errorf("judged again it still lacks %b", again)
			}
		})
	}
}

func keys(k ...lifecycle.IDPKey) *command.RecordIDPKeys {
	return &command.RecordIDPKeys{Name: "github", Keys: k}
}

// TestLostCertificateEndsAdmission: the certificate has no row of its own that the release
// gate could look at.
func TestLostCertificateEndsAdmission(t *testing.T) {
	f := newFixture(t)
	f.ok(person("bob", certA, certB))
	at := lifecycle.Admission{Index: f.l.View().Position().Index}
	f.ok(replace(person("bob", certA, certB)))
	if !f.l.View().Admits("bob", at) {
		t.Error("bob has what he had, and is let in no more")
	}
	f.ok(replace(person("bob", certB)))
	if f.l.View().Admits("bob", at) {
		t.Error("bob lost a certificate, and what he was let in by still counts")
	}
}

func TestFixedKeysAreNotFetched(t *testing.T) {
	f := newFixture(t)
	c := github(idpKey("k1"))
	c.Source = lifecycle.FixedKeys
	f.ok(c)
	f.no(state.IDPNotFound, keys(idpKey("k2")))
}

// TestChangedIDPNeedsApproval: whoever changes the keys of a provider could act as anybody
// who has an identity there.
func TestChangedIDPNeedsApproval(t *testing.T) {
	f := governed(t)
	f.okApproved(github(idpKey("k1")))
	changed := github(idpKey("k2"))
	changed.Replace = true
	f.no(state.ApprovalRequired, changed)
	f.no(state.ApprovalRequired, job(t, "ci-a", "github repo=1"))
	f.ok(&command.RemoveIDP{Name: "github"})
}

func TestScopeRuleNeedsFormat6(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format5)
	f.ok(github(idpKey("a")))
	f.ok(job(t, "whole", "github scope=sign"))
	f.no(state.FormatTooLow, job(t, "one", "github scope has sign"))
	f.ok(&command.RaiseFormat{Format: command.Format6})
	f.ok(job(t, "one", "github scope has sign"))
	if found := f.l.View().Identified("github", claims("scope", "read sign")); len(found) != 1 || found[0].Name != "one" {
		t.Errorf("the token identifies %v, want only the principal with the new rule", found)
	}
}

func TestIDPNeedsFormat4(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format4-1)
	f.no(state.FormatTooLow, github(idpKey("k1")))
	f.no(state.FormatTooLow, job(t, "ci-a", "github repo=1"))
}
