package api

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestEmptyValues(t *testing.T) {
	n := start(t)
	n.create(createCI)
	const revoke = "/v1/keys/ci/revoke"
	for _, c := range []struct{ method, path, body, name string }{
		{"POST", revoke, `{"reason":"superseded","node":""}`, "node"},
		{"POST", revoke, `{"reason":"superseded","node":" "}`, "node"},
		{"POST", revoke, `{"reason":"superseded","node":null}`, "node"},
		{"POST", revoke, `{"reason":"superseded","kid":"\t"}`, "kid"},
		{"POST", revoke, `{"reason":"superseded","versions":[ ]}`, "versions"},
		{"POST", revoke + "?plan=", `{"reason":"superseded"}`, "plan"},
		{"POST", revoke + "?plan", `{"reason":"superseded"}`, "plan"},
		{"POST", wire.PathIssuers, `{"name":"c","terms":{"names":{"permitted_dns":["a.test",""]}}}`, "terms.names.permitted_dns[1]"},
		{"POST", wire.PathIDPs, `{"name":"p","issuer":"https://127.0.0.1:1","audience":"a","replace":true,"ca":""}`, "ca"},
		{"PUT", wire.PathCluster, `{"settings":{"public_url":"","signed_changes":""}}`, "settings.signed_changes"},
		{"POST", wire.Path(wire.PathProfile, "p"), `{"terms":{"critical_options":{"force_command":""}}}`, "terms.critical_options.force_command"},
		{"POST", wire.Path(wire.PathSSH, "people"), `{"public_key":"k","profile":" "}`, "profile"},
		{"GET", wire.PathCertificates + "?principal=", "", "principal"},
		{"GET", wire.PathCertificates + "?issuer=%20", "", "issuer"},
	} {
		e := refused(t, n.ask("admin", c.method, c.path, c.body), wire.Invalid)
		if want := `"` + c.name + `" must not be empty`; !strings.Contains(e.Message, want) {
			t.Errorf("%s %s: got %q, want %q", c.path, c.body, e.Message, want)
		}
	}
	if k := get[wire.Key](t, n.ask("admin", "GET", "/v1/keys/ci", nil)); k.ActiveVersion != 1 {
		t.Fatalf("the key has no active version: %+v", k)
	}

	// Harmless values, and those that released clients send for an omitted one.
	get[wire.List[wire.KeySummary]](t, n.ask("admin", "GET", wire.PathKeys+"?cursor=", nil))
	if keys := get[wire.List[wire.KeySummary]](t, n.ask("admin", "GET", wire.PathKeys+"?purpose=", nil)); len(keys.Items) != 1 {
		t.Errorf("an empty purpose selects %+v", keys.Items)
	}
	get[wire.Signature](t, n.ask("signer", "POST", wire.Path(wire.PathSign, "ci"), `{"message":"aGk=","kid":""}`))
	get[wire.Operation](t, n.ask("admin", "POST", revoke+"?plan=true&wait=", `{"reason":"superseded","comment":"","versions":null}`))
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathKeys,
		`{"name":"k","purpose":"token","alg":"ES256","owner":"o","business_reason":"r","labels":{"audited":""},"policy":{"issuer":""}}`))
}
