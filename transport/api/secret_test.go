package api

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestTokensAreNotEchoed(t *testing.T) {
	n := consuming(t)
	token := get[wire.CreatedToken](t, n.ask("admin", "POST", wire.PathTokens, wire.CreateToken{Principal: "signer"})).Secret
	secret := token[len(token)-43:][:16]
	for _, tt := range []struct {
		method, path string
		body         any
		code         wire.Code
	}{
		{"POST", wire.Path(wire.PathRevokeToken, token), struct{}{}, wire.Invalid},
		{"GET", wire.PathConsumers + "?key=" + token, nil, wire.Invalid},
		{"POST", wire.PathRevokeSources, wire.RevokeSources{Sources: []lifecycle.Source{lifecycle.FromToken.Of(token)}}, wire.Invalid},
		{"GET", "/v1/" + token, nil, wire.NotFound},
	} {
		r := n.ask("admin", tt.method, tt.path, tt.body)
		_ = refused(t, r, tt.code)
		if strings.Contains(string(r.body)+n.log.String(), secret) {
			t.Errorf("%s %s: the secret is in the response or the log: %s", tt.method, tt.path, r.body)
		}
	}
}

func TestTokensInCommentsAreRedacted(t *testing.T) {
	n := consuming(t)
	token := get[wire.CreatedToken](t, n.ask("admin", "POST", wire.PathTokens, wire.CreateToken{Principal: "signer"})).Secret
	text := `found "` + token + `" in a log`
	for path, body := range map[string]any{
		wire.Path(wire.PathPauseRotation, "ci"): wire.PauseRotation{Reason: text},
		wire.Path(wire.PathSuspend, "ci"):       map[string]string{"comment": text},
	} {
		if e := refused(t, n.ask("admin", "POST", path, body, wire.HeaderSignature, "signature=AAAA"), wire.Invalid); !strings.Contains(e.Message, "secret of a token") {
			t.Errorf("%s with a signature: %v", path, e)
		}
		first := n.ledger.View().Position().LogSize
		r := n.ask("admin", "POST", path+"?wait=committed", body)
		get[wire.Operation](t, r)
		var events []byte
		err := n.ledger.View().Leaves(first, func(_ uint64, _ *state.Leaf, raw []byte) bool {
			events = append(events, raw...)
			return true
		})
		if err != nil || !strings.Contains(string(events), `_REDACTED\" in a log`) {
			t.Errorf("%s: got the events %q, %v", path, events, err)
		}
		if strings.Contains(string(events)+string(r.body)+n.log.String(), token[len(token)-16:]) {
			t.Errorf("%s: the secret is in an event, the response or the log", path)
		}
	}
}
