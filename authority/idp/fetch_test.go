package idp_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func answers(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(body)) }
}

func TestFetch(t *testing.T) {
	p := idptest.New(t)
	row := &lifecycle.IDP{Issuer: p.URL, CA: p.CA}
	if keys, err := idp.Fetch(t.Context(), row); err != nil || len(keys) != 1 || keys[0].KID != "k1" {
		t.Fatalf("%+v, %v", keys, err)
	}
	t.Setenv("HTTPS_PROXY", "http://127.0.0.1:1")
	if _, err := idp.Fetch(t.Context(), row); err != nil {
		t.Errorf("with a proxy in the environment: %v", err)
	}
	if _, err := idp.Fetch(t.Context(), &lifecycle.IDP{Issuer: p.URL}); err == nil {
		t.Error("a certificate by an unknown CA is accepted")
	}
	var sent atomic.Int32 // the handler may outlive the request
	discovery := func(issuer, keys string) http.HandlerFunc {
		b, err := json.Marshal(map[string]string{"issuer": issuer, "jwks_uri": keys})
		if err != nil {
			t.Fatal(err)
		}
		return answers(string(b))
	}
	for what, c := range map[string]struct {
		answer http.HandlerFunc
		direct bool // the address of the keys is known
		why    string
	}{
		"100 MB": {func(w http.ResponseWriter, _ *http.Request) {
			for part := strings.Repeat(" ", 1<<20); sent.Load() < 100; sent.Add(1) {
				if _, err := w.Write([]byte(part)); err != nil {
					return
				}
			}
		}, true, "more than 1048576 bytes"},
		"a redirect":                  {func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, p.URL+"/keys", http.StatusFound) }, true, "redirect"},
		"an error":                    {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503) }, true, "answers 503"},
		"no JSON":                     {answers("<html>"), true, "no JWK set"},
		"an empty key set":            {answers(`{"keys":[]}`), true, "it is empty"},
		"only a shared secret":        {answers(`{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}`), true, "no key that verifies"},
		"an algorithm of another key": {answers(`{"keys":[{"kty":"OKP","crv":"Ed25519","alg":"RS256","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`), true, `does not verify "RS256"`},
		"another issuer":              {discovery("https://evil.test", p.URL+"/keys"), false, "to the letter"},
		"keys at another host":        {discovery(p.URL, "https://evil.test/keys"), false, "another host"},
		"keys without TLS":            {discovery(p.URL, "http://evil.test/keys"), false, "no https URL"},
	} {
		t.Run(what, func(t *testing.T) {
			p.Hide(c.answer)
			defer p.Hide(nil)
			row := *row
			if c.direct {
				row.Source = p.URL + "/keys"
			}
			if keys, err := idp.Fetch(t.Context(), &row); err == nil || !strings.Contains(err.Error(), c.why) {
				t.Errorf("%+v, %v: want a refusal with %q", keys, err, c.why)
			}
		})
	}
	if n := sent.Load(); n > 20 {
		t.Errorf("%d MB of 100 were read", n)
	}
}
