package public

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// startLongPoll waits up to 30 s for the version after the current one. headers come in pairs.
func (s *site) startLongPoll(path string, headers ...string) <-chan *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, path, nil)
	r.TLS = &tls.ConnectionState{}
	r.Header.Set("Prefer", "wait=30")
	r.Header.Set("If-None-Match", s.serve(r).Header().Get("ETag"))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	done := make(chan *httptest.ResponseRecorder, 1)
	go func() {
		w := httptest.NewRecorder()
		transport.LimitAnonymous(s.public).ServeHTTP(w, r)
		done <- w
	}()
	synctest.Wait()
	return done
}

func (s *site) compromise(key lifecycle.KeyID) {
	s.ledger.Must(s.t, &command.Revoke{Key: key, Reason: lifecycle.KeyCompromise})
}

func TestLongPoll(t *testing.T) {
	for path, purpose := range map[string]lifecycle.Purpose{
		wire.PathWellKnownJWKS: lifecycle.ForToken, "/keys/ci/jwks.json": lifecycle.ForToken, "/keys/ci/trust-set": lifecycle.ForToken, "/keys/ci/krl": lifecycle.ForSSH,
	} {
		t.Run(path, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				signs, _ := signing(t)
				s := start(t, signs)
				s.create("ci", purpose, func(p *lifecycle.Policy) { p.Publish = purpose == lifecycle.ForToken })
				expect := func(what string, done <-chan *httptest.ResponseRecorder, after time.Duration) *httptest.ResponseRecorder {
					t.Helper()
					began := time.Now()
					w := <-done
					if took := time.Since(began); took != after {
						t.Errorf("%s: status %d after %v, want %v", what, w.Code, took, after)
					}
					return w
				}

				done := s.startLongPoll(path)
				s.create("other", lifecycle.ForArtifact, nil)
				s.compromise("other")
				s.public.Drop()
				if w := expect("another key changes", done, 30*time.Second); w.Code != http.StatusNotModified || w.Header().Get("Preference-Applied") != "wait=30" {
					t.Errorf("timeout: %d %v", w.Code, w.Header())
				}
				expect("below a proxy's timeout", s.startLongPoll(path, "Prefer", "wait=60"), 55*time.Second)
				expect("outdated client", s.startLongPoll(path, "If-None-Match", `"old"`), 0)
				expect("outdated client of a cache", s.startLongPoll(path, "Prefer", `wait=30; etag="old"`), 0)
				expect("shared cache", s.startLongPoll(path, "Via", "1.1 cache"), 0)

				done = s.startLongPoll(path)
				s.ledger.SetStale(true)
				expect("node turns stale", done, watchInterval)
				expect("stale node", s.startLongPoll(path, "If-None-Match", "*"), 0)
				s.ledger.SetStale(false)

				before := s.ask("GET", path).Body.String()
				first, second := s.startLongPoll(path), s.startLongPoll(path)
				s.compromise("ci")
				a, b := expect("revocation", first, watchInterval), expect("second client", second, 0)
				if a.Code != http.StatusOK || a.Body.String() == before || a.Body.String() != b.Body.String() {
					t.Errorf("status %d, want one new body for both clients:\n%q\n%q", a.Code, a.Body, b.Body)
				}
			})
		})
	}
}

func FuzzParsePrefer(f *testing.F) {
	for line, want := range map[string]waitPreference{
		"wait=5": {wait: 5 * time.Second}, `respond-async, WAIT = "7" ; ETag="a", wait=9`: {7 * time.Second, `"a"`},
		"wait=" + strings.Repeat("9", 30): {wait: wire.MaxHold}, "wait=-1": {}, "wait=1.5": {}, "wait": {}, "await=3": {},
	} {
		if got := parsePrefer([]string{line}); got != want {
			f.Errorf("%q = %v, want %v", line, got, want)
		}
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		if p := parsePrefer([]string{line}); p.wait < 0 || p.wait > wire.MaxHold {
			t.Errorf("wait = %v", p.wait)
		}
	})
}
