package public

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestCachesRespectFreshness(t *testing.T) {
	q := settle(t)
	kid := q.Corp[0].KID
	for _, path := range []string{"/roots.pem", "/issuers/corp/chain.pem", "/issuers/corp/spiffe.json", "/issuers/corp/" + kid + ".crt",
		"/keys/corp/jwks.json", "/keys/corp/" + kid + ".pem", wire.PathWellKnownJWKS, "/status/keys/corp"} {
		w := q.ask(http.MethodGet, path)
		if w.Header().Get("Vary") != "Chancery-Consistency, Chancery-Min-Index, Chancery-Min-Epoch" || !strings.HasPrefix(w.Header().Get("Cache-Control"), "public") {
			t.Errorf("%s: %d %v", path, w.Code, w.Header())
		}
		for _, level := range []string{wire.Stale, "bounded=900ms"} {
			if w := q.ask(http.MethodGet, path, wire.HeaderConsistency, level); w.Code != http.StatusOK || w.Header().Get("Cache-Control") != "no-store" {
				t.Errorf("%s, %s: %d %v", path, level, w.Code, w.Header())
			}
		}
	}
}

func TestSPIFFEBundleExpiresWithItsKeys(t *testing.T) {
	s := start(t)
	s.create("usual", lifecycle.ForToken, func(p *lifecycle.Policy) { p.Publish = true })
	s.create("short", lifecycle.ForToken, func(p *lifecycle.Policy) { p.Publish, p.JWKSMaxAge = true, 5*lifecycle.Second })
	w := s.ask(http.MethodGet, "/issuers/usual/spiffe.json?jwt=short")
	if w.Header().Get("Cache-Control") != "public, max-age=5" || !strings.HasSuffix(w.Body.String(), `"spiffe_refresh_hint":5}`) {
		t.Errorf("%v %s", w.Header(), w.Body)
	}
}

func TestCachedTrustSetCannotBeRevalidated(t *testing.T) {
	signs, _ := signing(t)
	s := start(t, signs)
	s.create("ci", lifecycle.ForToken, nil)
	tagged := s.ask(http.MethodGet, "/keys/ci/trust-set", "Prefer", "wait=1").Header()
	if tagged.Get("ETag") == "" || tagged.Get("Cache-Control") != "no-store" {
		t.Errorf("with Prefer: %v", tagged)
	}
	if w := s.ask(http.MethodGet, "/keys/ci/trust-set", "If-None-Match", tagged.Get("ETag")); w.Code != http.StatusOK || w.Header().Get("ETag") != "" {
		t.Errorf("without: %d %v", w.Code, w.Header())
	}
}
