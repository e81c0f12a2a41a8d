package authority_test

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// recordKeysOf replaces the provider's keys in the log with those of others, in an AddIDP whose
// signature does not cover them.
func (f *fixture) recordKeysOf(source string, providers ...*idptest.Provider) {
	f.t.Helper()
	row := f.ledger.View().IDP("github")
	c := &command.AddIDP{Name: row.Name, Issuer: row.Issuer, Audience: row.Audience, Source: source, Replace: true}
	if source != lifecycle.FixedKeys {
		c.CA = row.CA
	}
	for _, p := range providers {
		set, err := idp.ParseKeySet(p.Keys())
		if err != nil {
			f.t.Fatal(err)
		}
		c.Keys = append(c.Keys, set.Keys...)
	}
	if o := f.ledger.Signed(f.t, c); !o.OK() {
		f.t.Fatal(o.Err())
	}
}

func (f *fixture) tokenSignedBy(signer, issuer *idptest.Provider) string {
	now := f.ledger.Clock().Now().Unix()
	return idptest.Sign(f.t, signer.Signing(), issuer.Claims("chancery", "sub", "job", "iat", now, "exp", now+3600))
}

func TestKeyOnlyInTheLogIsRejected(t *testing.T) {
	f, p, intruder := build(t), idptest.New(t), idptest.New(t)
	f.knows(p)
	f.ledger.RequireSignatures(t)
	f.recordKeysOf("", p, intruder)
	asked := p.Asked()
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if err := f.authenticate(f.tokenSignedBy(intruder, p)); !errors.Is(err, authority.ErrUnauthenticated) {
				t.Errorf("a key that the provider does not publish: %v", err)
			}
		})
	}
	wg.Wait()
	if err := f.authenticate(f.tokenOf(p)); err != nil {
		t.Error(err)
	}
	if got := p.Asked() - asked; got != 1 {
		t.Errorf("the keys were fetched %d times, want 1", got)
	}

	f.recordKeysOf(lifecycle.FixedKeys, intruder)
	if err := f.authenticate(f.tokenSignedBy(intruder, p)); err != nil {
		t.Errorf("a key that the admin fixed: %v", err)
	}
}

func TestNodeWithoutRouteRejectsWorkloadTokens(t *testing.T) {
	f, p := build(t), idptest.New(t)
	f.knows(p)
	token := f.tokenOf(p)
	p.Hide(http.NotFoundHandler())
	if err := f.authenticate(token); err != nil { // caches the result
		t.Fatal(err)
	}
	f.ledger.RequireSignatures(t)
	f.ledger.SetLeader(false)
	code(t, f.authenticate(token), "idp_unreachable")
	if f.service.UnreachableIDPs()["github"] == "" {
		t.Error("the follower does not report the provider")
	}

	p.Hide(nil)
	f.ledger.Clock().Advance(idp.RetryInterval)
	if err := f.authenticate(token); err != nil || len(f.service.UnreachableIDPs()) != 0 {
		t.Errorf("with a route: %v; reported %v", err, f.service.UnreachableIDPs())
	}
}

func TestLeaderSignsTheKeysThatItFetched(t *testing.T) {
	f, p := build(t), idptest.New(t)
	f.ledger, _ = ledgertest.NewKeyed(t, "n1")
	f.service = authority.New(authority.Config{Ledger: f.ledger, Audit: f.audit, Key: ledgertest.NodeKey("n1"), Clock: f.ledger.Clock().Now})
	set, err := idp.ParseKeySet(p.Keys())
	if err != nil {
		t.Fatal(err)
	}
	f.ledger.Must(t, &command.AddIDP{Name: "github", Issuer: p.URL, Audience: "chancery", CA: p.CA, Keys: set.Keys})
	f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ci", Kind: lifecycle.Service,
		Identities: []lifecycle.Identity{{IDP: "github", Claims: []lifecycle.Claim{{Name: "sub", Value: "job"}}}}}})
	f.ledger.RequireSignatures(t)
	p.Rotate("k1", "k2")
	if err := f.authenticate(f.tokenOf(p)); err != nil {
		t.Errorf("a new key: %v", err)
	}
}

func TestNodeDropsWithdrawnKeyWithoutTheLeader(t *testing.T) {
	f, p := build(t), idptest.New(t)
	f.knows(p)
	f.ledger.RequireSignatures(t)
	f.ledger.SetLeader(false)
	token := f.tokenOf(p)
	if err := f.authenticate(token); err != nil {
		t.Fatal(err)
	}
	p.Rotate("k2")
	f.ledger.Clock().Advance(idp.RefreshInterval)
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { f.service.KeepIDPs(ctx) })
	defer wg.Wait()
	defer stop()
	for deadline := time.Now().Add(time.Minute); f.authenticate(token) == nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the withdrawn key still verifies tokens")
		}
	}
}
