package idp_test

import (
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestKeyWithInvalidCertificate(t *testing.T) {
	b, err := os.ReadFile("testdata/negative-serial.jwks")
	if err != nil {
		t.Fatal(err)
	}
	if set, err := idp.ParseKeySet(b); err != nil || len(set.Keys) != 1 || len(set.Skipped) != 0 {
		t.Errorf("ParseKeySet() = %+v, %v, want one key", set, err)
	}
}

func TestSkippedKeysAreNamed(t *testing.T) {
	const okp = `"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"`
	set, err := idp.ParseKeySet([]byte(`{"keys":[{"kid":"a",` + okp + `},{"kid":"b","use":"enc",` + okp + `},{"kid":"c","kty":"oct","k":"c2VjcmV0"}]}`))
	want := []string{`skipped key 2 (kid "b"): its use is "enc"`, `skipped key 3 (kid "c"): it is not a public key`}
	if err != nil || len(set.Keys) != 1 || !slices.Equal(set.Skipped, want) {
		t.Errorf("ParseKeySet() = %+v, %v, want one key and %q", set, err, want)
	}
}

func TestFetchWithQueryAndJWKSetMediaType(t *testing.T) {
	provider := idptest.New(t)
	provider.Hide(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.RequestURI != "/jwk/ci@corp?appid=1" || !strings.Contains(r.Header.Get("Accept"), "application/jwk-set+json") {
			w.WriteHeader(http.StatusNotAcceptable)
			return
		}
		answers(string(provider.Keys()))(w, r)
	}))
	row := &lifecycle.IDP{Name: "ci", Issuer: provider.URL, Audience: audience, CA: provider.CA, Source: provider.URL + "/jwk/ci@corp?appid=1"}
	if err := row.Check(); err != nil {
		t.Fatal(err)
	}
	if keys, err := idp.Fetch(t.Context(), row); err != nil || len(keys) != 1 {
		t.Errorf("Fetch() = %v, %v, want one key", keys, err)
	}
	for _, row.Source = range []string{"http://127.0.0.1/keys", "https://user@127.0.0.1/keys", "https://127.0.0.1/keys#a", "https://?a"} {
		if row.Check() == nil {
			t.Errorf("JWKS URL %q was accepted", row.Source)
		}
	}
}
