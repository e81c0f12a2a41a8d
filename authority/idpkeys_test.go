package authority_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/idp/idptest"
)

func TestEmptyKeySetWithdrawsAllKeys(t *testing.T) {
	for body, withdraws := range map[string]bool{
		`{"keys":[]}`: true,
		`{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}`: true,
		`{"keys":null}`:            false,
		`{"keys":["unavailable"]}`: false,
		`{"error":"unavailable"}`:  false,
		`null`:                     false,
	} {
		t.Run(body, func(t *testing.T) {
			f, p := build(t), idptest.New(t)
			f.knows(p)
			token := f.tokenOf(p)
			if err := f.authenticate(token); err != nil {
				t.Fatal(err)
			}
			p.Hide(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				response := body
				if r.URL.Path != "/keys" {
					response = `{"issuer":"` + p.URL + `","jwks_uri":"` + p.URL + `/keys"}`
				}
				_, _ = w.Write([]byte(response))
			}))
			if _, err := f.service.Peer(f.node2, "r").RefreshIDP(ctx, "github"); (err == nil) != withdraws {
				t.Errorf("refresh: %v", err)
			}
			if err := f.authenticate(token); errors.Is(err, authority.ErrUnauthenticated) != withdraws {
				t.Errorf("authenticate: %v, want rejection: %t", err, withdraws)
			}
			p.Hide(nil)
			f.ledger.Clock().Advance(time.Minute)
			if err := f.authenticate(token); err != nil {
				t.Errorf("after the key was published again: %v", err)
			}
		})
	}
}
