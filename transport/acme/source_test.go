package acme

import (
	"bytes"
	"net/http"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestCompromiseReachesBindingOfCollectedToken(t *testing.T) {
	const stolen, id = lifecycle.Source("cert:0123456789abcdef"), "token-short"
	const steps, step = 8, 23 * time.Hour // an entry moves the clock by at most a day
	f := newFixtureAt(t, command.MaxFormat, time.Now().Add(-steps*step))
	add := f.ledger.Command(&command.AddToken{ID: id, Principal: ledgertest.Admin, Hash: bytes.Repeat([]byte{1}, 32), ExpiresAt: f.ledger.Clock().At().Add(lifecycle.Hour)})
	add.Header.Source = stolen
	if o, err := f.ledger.Propose(t.Context(), add); err != nil || !o.OK() {
		t.Fatal(o, err)
	}
	caller := authority.Caller{Principal: ledgertest.Admin, TokenID: id, Source: lifecycle.FromToken.Of(id)}
	b, err := f.service.Bind(t.Context(), authority.Request{Caller: caller, RequestID: f.ledger.Command(nil).Header.RequestID}, "web-01", "corp", 20*lifecycle.Day, 2)
	if err != nil {
		t.Fatal(err)
	}
	credential, err := f.acme.Write(t.Context(), b)
	if err != nil {
		t.Fatal(err)
	}
	register := func() *reply {
		c := f.client()
		return c.post(base+"/new-account", c.bound(credential))
	}

	collect := &command.CollectTokens{IDs: []string{id}}
	for range steps {
		f.ledger.Clock().Advance(step)
		cmd := f.ledger.Command(collect)
		cmd.Header.Actor = "system"
		if _, err := f.ledger.Propose(t.Context(), cmd); err != nil {
			t.Fatal(err)
		}
	}
	if f.ledger.View().Token(id) != nil {
		t.Fatal("the token was not collected")
	}
	if r := register(); r.status != http.StatusCreated {
		t.Fatalf("%d %s", r.status, r.body)
	}

	f.ledger.Must(t, &command.RevokeSources{Sources: []lifecycle.Source{stolen}})
	if f.ledger.View().Token(b.ID).RevokedAt == 0 {
		t.Error("the account is still valid")
	}
	refused(t, register(), acme.Unauthorized, "revoked as compromised")
}
