package authority_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// knows adds a provider, and an identity there for the principal ci.
func (f *fixture) knows(p *idptest.Provider) {
	f.t.Helper()
	if _, err := f.service.AddIDP(ctx, as("admin"), &command.AddIDP{Name: "github", Issuer: p.URL, Audience: "chancery", CA: p.CA}); err != nil {
		f.t.Fatal(err)
	}
	f.ledger.Must(f.t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ci", Kind: lifecycle.Service,
		Identities: []lifecycle.Identity{{IDP: "github", Claims: []lifecycle.Claim{{Name: "sub", Value: "job"}}}}}})
}

// authenticate does what the API does with a token.
func (f *fixture) authenticate(token string) error {
	now := f.ledger.Clock().Now()
	cred := authority.Credential{Token: token, Verifier: f.service.Verifier()}
	_, err := authority.Authenticate(f.ledger.View(), cred, now)
	learned, leaderless := f.service.LearnKeys(ctx, err)
	if leaderless != nil {
		return leaderless
	}
	if learned {
		_, err = authority.Authenticate(f.ledger.View(), cred, now)
	}
	return err
}

func (f *fixture) tokenOf(p *idptest.Provider) string {
	now := f.ledger.Clock().Now().Unix()
	return p.Token("chancery", "sub", "job", "iat", now, "exp", now+3600)
}

func TestAddIDP(t *testing.T) {
	f, p := build(t), idptest.New(t)
	c := &command.AddIDP{Name: "github", Issuer: p.URL + "/typo", Audience: "chancery", CA: p.CA}
	_, err := f.service.AddIDP(ctx, as("op"), c)
	code(t, err, "denied")
	if p.Asked() != 0 {
		t.Error("a provider was asked for somebody who may not add one")
	}
	_, err = f.service.AddIDP(ctx, as("admin"), c)
	code(t, err, "invalid")
	f.knows(p)
	if err := f.authenticate(f.tokenOf(p)); err != nil {
		t.Error(err)
	}
	_, err = f.service.RemoveIDP(ctx, as("op"), "github")
	code(t, err, "denied")
	if _, err := f.service.RemoveIDP(ctx, as("admin"), "github"); err != nil {
		t.Fatal(err)
	}
	if err := f.authenticate(f.tokenOf(p)); !errors.Is(err, authority.ErrUnauthenticated) {
		t.Errorf("after its provider was removed, the token gets %v", err)
	}
}

// TestUnknownKeyIsFetchedOnceAMinute sends many tokens with keys that nobody knows yet.
func TestUnknownKeyIsFetchedOnceAMinute(t *testing.T) {
	f, p := build(t), idptest.New(t)
	f.knows(p)
	p.Rotate("k1", "k2")
	before, token := p.Asked(), f.tokenOf(p)
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			if err := f.authenticate(token); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	p.Rotate("k1", "k2", "k3")
	if err := f.authenticate(f.tokenOf(p)); err == nil || !strings.Contains(err.Error(), `"k3", which github did not publish`) {
		t.Errorf("a second key within a minute: %v", err)
	}
	if n := p.Asked() - before; n != 1 {
		t.Errorf("the provider was asked %d times within a minute", n)
	}
	f.ledger.Clock().Advance(time.Minute)
	if err := f.authenticate(f.tokenOf(p)); err != nil || p.Asked()-before != 2 {
		t.Errorf("a minute later: %v, asked %d times", err, p.Asked()-before)
	}
}

// TestProviderDown: what is known still counts.
func TestProviderDown(t *testing.T) {
	f, p := build(t), idptest.New(t)
	f.knows(p)
	p.Hide(http.NotFoundHandler())
	known := f.tokenOf(p)
	p.Rotate("k1", "k2")
	if err := f.authenticate(f.tokenOf(p)); !errors.Is(err, authority.ErrUnauthenticated) {
		t.Errorf("an unknown key: %v", err)
	}
	if err := f.authenticate(known); err != nil {
		t.Errorf("a known key: %v", err)
	}
}

// TestFollowerAsksLeader: it has no connection to a provider of its own.
func TestFollowerAsksLeader(t *testing.T) {
	f, p := build(t), idptest.New(t)
	f.knows(p)
	p.Rotate("k1", "k2")
	leader, asked := f.service, 0
	election := true
	f.ledger.Follow(f.node2)
	f.service = authority.New(authority.Config{Ledger: f.race, Members: f.members, Audit: f.audit, Clock: f.ledger.Clock().Now,
		RefreshIDP: func(ctx context.Context, name string) (state.Outcome, error) {
			if election {
				return state.Outcome{}, ledger.ErrNotLeader
			}
			asked++
			f.ledger.SetLeader(true)
			defer f.ledger.Follow(f.node2)
			return leader.Peer(f.node2, "r").RefreshIDP(ctx, name)
		}})
	if err := f.authenticate(f.tokenOf(p)); !errors.Is(err, ledger.ErrNotLeader) {
		t.Errorf("a token with a new key during an election: %v", err)
	}
	election = false
	for range 3 {
		if err := f.authenticate(f.tokenOf(p)); err != nil {
			t.Error(err)
		}
	}
	if asked != 1 {
		t.Errorf("the leader was asked %d times", asked)
	}
}

// TestWithdrawnKeyIsFenced runs what the leader does all the time.
func TestWithdrawnKeyIsFenced(t *testing.T) {
	f, p := build(t), idptest.New(t)
	f.knows(p)
	old := f.tokenOf(p)
	f.ledger.HoldFences(true)
	p.Rotate("k2")
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() { defer close(ended); f.service.KeepIDPs(ctx) }()
	defer func() { stop(); <-ended }()
	for v := f.ledger.View(); v.IDP("github").Keys[0].KID != "k2"; v = f.ledger.View() {
		<-f.ledger.Changed(v.Position().Index)
	}
	if open := f.ledger.View().OpenFences(); len(open) == 0 || open[len(open)-1].Cause != "idp.keys_changed" {
		t.Errorf("the open fences are %+v", open)
	}
	p.Rotate("k2", "k3")
	if err := f.authenticate(f.tokenOf(p)); err != nil {
		t.Errorf("a key that was published just after the regular fetch: %v", err)
	}
	if err := f.authenticate(old); err == nil {
		t.Error("a token by the withdrawn key still counts")
	}
}

// TestUnreachableIDP: the known keys still count, and the leader says what is wrong.
func TestUnreachableIDP(t *testing.T) {
	f, p := build(t), idptest.New(t)
	f.knows(p)
	token := f.tokenOf(p)
	p.Hide(http.NotFoundHandler())
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() { defer close(ended); f.service.KeepIDPs(ctx) }()
	defer func() { stop(); <-ended }()
	for deadline := time.Now().Add(time.Minute); f.service.UnreachableIDPs()["github"] == ""; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("nobody says that the provider cannot be reached")
		}
	}
	if err := f.authenticate(token); err != nil {
		t.Error(err)
	}
	f.ledger.SetLeader(false)
	if trouble := f.service.UnreachableIDPs(); len(trouble) != 0 {
		t.Errorf("a follower, which fetches nothing, says %v", trouble)
	}
}

func TestRuleWithoutSubjectWarns(t *testing.T) {
	f := build(t)
	f.knows(idptest.New(t))
	for text, want := range map[string]bool{"github ref=main": true, "github sub=job-*": true, "github sub=job ref=a/*": false} {
		rule, err := lifecycle.ParseRule(text)
		if err != nil {
			t.Fatal(err)
		}
		for _, isNew := range []bool{true, false} {
			record := command.PrincipalRecord{Name: "ci", Kind: lifecycle.Service, Identities: []lifecycle.Identity{rule}}
			r, err := f.service.AddPrincipal(ctx, as("admin"), record, true)
			if err != nil || (len(r.Warnings) > 0) != (want && isNew) {
				t.Errorf("%s, new: %t: warnings %q, error %v", text, isNew, r.Warnings, err)
			}
		}
	}
}
