package api

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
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
		{"POST", wire.Path(wire.PathPauseRotation, "ci"), wire.PauseRotation{Reason: "leaked " + token}, wire.Invalid},
		{"GET", "/v1/" + token, nil, wire.NotFound},
	} {
		r := n.ask("admin", tt.method, tt.path, tt.body)
		_ = refused(t, r, tt.code)
		if strings.Contains(string(r.body)+n.log.String(), secret) {
			t.Errorf("%s %s: the secret is in the response or the log: %s", tt.method, tt.path, r.body)
		}
	}
}
