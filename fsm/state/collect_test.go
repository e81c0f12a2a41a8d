package state_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func unboundAccount(id string) *command.AddAccount {
	a := account(id, "web-01")
	a.Unbound = true
	return a
}

// collect tries to remove every token, and checks that exactly the wanted ones go.
func (p *pki) collect(when string, want ...string) {
	p.Helper()
	before := p.l.View()
	planned, err := before.CollectableTokens(p.now())
	var all, removed []string
	for _, t := range before.Tokens() {
		all = append(all, t.ID)
	}
	p.system(&command.CollectTokens{IDs: all})
	for _, t := range before.Tokens() {
		if v := p.l.View(); v.Token(t.ID) == nil && v.TokenBySecret([32]byte(t.Hash)) == nil {
			removed = append(removed, t.ID)
		}
	}
	if err != nil || !slices.Equal(planned, want) || !slices.Equal(removed, want) {
		p.Errorf("%s: planned %v and removed %v, want %v (%v)", when, planned, removed, want, err)
	}
	if err := checkContinuity(before, p.l.View(), p.l.Rows()); err != nil {
		p.Errorf("%s: %v", when, err)
	}
}

func TestCollectTokens(t *testing.T) {
	p := newPKI(t)
	p.ok(p.unbound("web-01"))
	for id, ttl := range map[string]lifecycle.Milliseconds{"token-expired": lifecycle.Day, "token-revoked": 20 * lifecycle.Day} {
		p.ok(&command.AddToken{ID: id, Principal: "web-01", Hash: hash32([]byte(id)), ExpiresAt: p.now().Add(ttl)})
	}
	p.ok(&command.RevokeToken{ID: "token-revoked"})
	p.ok(account("account-bound", "web-01"))
	p.ok(unboundAccount("account-empty"))
	p.ok(unboundAccount("account-used"))
	f := p.leafForm("a.test")
	it := p.item(f, "web-01")
	it.TokenID = "account-used"
	p.announce(it)
	p.each(p.record(f), "")

	p.pass(7 * lifecycle.Day)
	p.collect("day 7")
	p.pass(2 * lifecycle.Day)
	p.no(state.Invalid, &command.CollectTokens{IDs: []string{"token-expired"}}) // only the cluster itself may
	p.collect("day 9", "token-expired")
	p.pass(22 * lifecycle.Day)
	p.collect("day 31", "account-empty", "token-revoked")
	p.pass(370 * lifecycle.Day)
	p.collect("day 401", "account-bound")
	p.pass(30 * lifecycle.Day)
	p.collect("401 days after the certificate expired", "account-used")
	for _, table := range []state.Table{state.TableTokens, state.TableSecrets, state.TableAccountUse} {
		if n := countRows(p.l.Rows(), table); n != 0 {
			t.Errorf("%s still has %d rows", table, n)
		}
	}
}

// The binding may have been created under a higher max_token_ttl.
func TestCollectKeepsRevokedBindingSpent(t *testing.T) {
	p := newPKI(t)
	p.ok(p.acme("server"))
	p.ok(account("account-bound", "web-01"))
	p.ok(&command.RevokeToken{ID: "account-bound"})
	p.pass(command.MaxTokenTTL)
	p.collect("while a binding can be valid")
	p.pass(2 * lifecycle.Day)
	p.collect("afterwards", "account-bound")
}

func TestCollectAssumesOlderAccountsAreUsed(t *testing.T) {
	p := newPKIWithFormat(t, command.Format4)
	p.ok(p.unbound("web-01"))
	p.ok(unboundAccount("account-old"))
	p.issued("a.test", "web-01") // format 4 does not record the account
	p.ok(&command.RaiseFormat{Format: command.Format5})
	p.pass(429 * lifecycle.Day)
	p.collect("399 days after the certificate expired")
	p.pass(2 * lifecycle.Day)
	p.collect("401 days after", "account-old")
}
