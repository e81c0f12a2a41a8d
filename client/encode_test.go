package client

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestEncodeKeepsText(t *testing.T) {
	for name, body := range map[string]any{
		"owner":       wire.CreateKey{Owner: "J\xfcrgen"},
		"labels.team": &wire.CreateKey{Labels: map[string]string{"team": "B\xfcro"}},
		"roles[1]":    wire.AddPrincipal{Roles: []string{"admin", "\xff"}},
		"comment":     wire.Revoke{Comment: "\xff"},
	} {
		if _, err := encode(body); err == nil || !strings.Contains(err.Error(), name+" is not UTF-8") {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, body := range []any{wire.CreateKey{Owner: "Jürgen \ufffd"}, wire.JWTRequest{Claims: json.RawMessage(`{"sub":"\ufffd"}`)}, struct{}{}, nil} {
		if _, err := encode(body); err != nil {
			t.Errorf("%+v: %v", body, err)
		}
	}
}
