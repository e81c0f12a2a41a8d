package api

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestSession: what a browser holds reads what the console shows, and nothing else, whoever
// it belongs to and however it is sent.
func TestSession(t *testing.T) {
	n := start(t)
	in := get[wire.Login](t, n.ask("admin", "POST", wire.PathSession, struct{}{}))
	if in.Principal != "admin" || !strings.HasPrefix(in.Token, authority.SessionPrefix) || in.ExpiresAt.Time().After(n.clock.Now().Add(8*time.Hour+time.Minute)) {
		t.Fatalf("session = %+v", in)
	}
	secrets["session"] = in.Token
	defer delete(secrets, "session")
	name := wire.ConsoleCookie(n.server.Listener.Addr().String())
	cookie := []string{"Cookie", wire.ConsoleCookie("127.0.0.1:1") + "=of another node; " + name + "=" + in.Token}
	if who := get[wire.WhoAmI](t, n.ask("", "GET", wire.PathWhoAmI, nil, cookie...)); who.Principal != "admin" || string(who.TokenID) != in.TokenID {
		t.Errorf("whoami = %+v", who)
	}
	get[wire.Status](t, n.ask("session", "GET", wire.PathStatus, nil))
	for _, c := range []struct {
		method, path string
		body         any
	}{{"POST", wire.PathKeys, createCI}, {"POST", wire.PathTokens, wire.CreateToken{Principal: "admin"}}, {"POST", wire.PathSession, struct{}{}}, {"GET", wire.PathSnapshot, nil}, {"GET", wire.PathTokens, nil}, {"POST", wire.PathCanI, wire.CanI{Verb: "status"}}} {
		refused(t, n.ask("session", c.method, c.path, c.body), wire.Denied)
		refused(t, n.ask("", c.method, c.path, c.body, cookie...), wire.Unauthenticated)
	}
	refused(t, n.ask("", "GET", wire.PathStatus, nil, "Cookie", name+"="+secrets["admin"]), wire.Unauthenticated) // a token is no session
	refused(t, n.ask("nobody", "POST", wire.PathSession, struct{}{}), wire.Denied)

	if until, err := n.api.Session(t.Context(), "192.0.2.1:1", in.Token, in.Position.Index); err != nil || !until.Equal(in.ExpiresAt.Time()) {
		t.Errorf("until %v, %v", until, err)
	}
	if _, err := n.api.Session(t.Context(), "192.0.2.1:1", secrets["admin"], 0); err == nil {
		t.Error("a token passed for a session")
	}
	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRevokeToken, in.TokenID), struct{}{}))
	refused(t, n.ask("", "GET", wire.PathStatus, nil, cookie...), wire.Unauthenticated)
	if _, err := n.api.Session(t.Context(), "192.0.2.1:1", in.Token, 0); err == nil {
		t.Error("a revoked session is one")
	}
}

// TestConsoleRoutes lists what a stolen session of the console can read.
func TestConsoleRoutes(t *testing.T) {
	want := []string{"status", "auth.whoami", "node.list", "operation.list", "operation.show", "event.list", "log.list", "log.proof",
		"key.list", "key.show", "key.history", "rotation.list", "rotation.show", "consumer.list", "consumer.show", "cert.list", "cert.show",
		"issuer.list", "issuer.show", "principal.list", "principal.show", "report.trust", "log.search", "audit.denials",
		"proposal.list", "proposal.show", "proposal.statement", "report.revocations", "report.certificates", "report.signatures", "report.renewals"}
	for _, r := range routes() {
		if r.console != slices.Contains(want, r.name) {
			t.Errorf("route %s accepts console sessions = %v", r.name, r.console)
		}
		if r.signOut != (r.name == "token.revoke") {
			t.Errorf("route %s accepts console sessions for a change = %v", r.name, r.signOut)
		}
	}
}

func TestEndSessionRevokesOnlyTheSession(t *testing.T) {
	n := start(t)
	open := func(as, name string) wire.Login {
		in := get[wire.Login](t, n.ask(as, "POST", wire.PathSession, struct{}{}))
		secrets[name] = in.Token
		t.Cleanup(func() { delete(secrets, name) })
		return in
	}
	end := func(token string) {
		t.Helper()
		if err := n.api.EndSession(httptest.NewRequest("POST", wire.PathConsoleSession, nil), token); err != nil {
			t.Fatal(err)
		}
	}
	first, second := open("admin", "first"), open("admin", "second")
	for _, id := range []string{second.TokenID, "token-admin", "nosuch"} {
		_ = refused(t, n.ask("first", "POST", wire.Path(wire.PathRevokeToken, id), struct{}{}), wire.Denied)
	}
	cookie := wire.ConsoleCookie(n.server.Listener.Addr().String()) + "=" + first.Token
	_ = refused(t, n.ask("", "POST", wire.Path(wire.PathRevokeToken, first.TokenID), struct{}{}, "Cookie", cookie), wire.Unauthenticated)

	end(first.Token)
	end(first.Token)      // a retry
	end(secrets["admin"]) // not a session
	_ = refused(t, n.ask("first", "GET", wire.PathWhoAmI, nil), wire.Unauthenticated)
	for _, as := range []string{"second", "admin"} {
		get[wire.WhoAmI](t, n.ask(as, "GET", wire.PathWhoAmI, nil))
	}

	// The session would otherwise get the roles that its principal is granted later.
	demoted := open("auditor", "demoted")
	n.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "auditor", Kind: lifecycle.Service}})
	end(demoted.Token)
	if n.ledger.View().Token(demoted.TokenID).RevokedAt == 0 {
		t.Error("the session of a principal without roles is still valid")
	}
}

// TestSessionEndsWithItsCredential, however early.
func TestSessionEndsWithItsCredential(t *testing.T) {
	n := start(t)
	tok := get[wire.CreatedToken](t, n.ask("admin", "POST", wire.PathTokens, wire.CreateToken{Principal: "auditor", TTL: lifecycle.Hour}))
	secrets["short"] = tok.Secret
	defer delete(secrets, "short")
	if in := get[wire.Login](t, n.ask("short", "POST", wire.PathSession, struct{}{})); in.ExpiresAt > tok.ExpiresAt {
		t.Errorf("the session ends at %s, its token at %s", in.ExpiresAt, tok.ExpiresAt)
	}
}

// TestForeignPages cannot use the certificate that a browser shows to every page.
func TestForeignPages(t *testing.T) {
	n := start(t)
	now := n.clock.Now()
	c := certificate(t, now.Add(-time.Hour), now.Add(time.Hour))
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ada", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}, Certs: []string{authority.SPKIHash(c.Leaf.RawSubjectPublicKeyInfo)}}})
	req, err := http.NewRequest("GET", n.server.URL+wire.PathWhoAmI, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.AddCookie(&http.Cookie{Name: wire.ConsoleCookie(req.Host), Value: authority.SessionPrefix + "ended"})
	if who := get[wire.WhoAmI](t, n.do(n.trusted(c), req)); who.Principal != "ada" {
		t.Errorf("with a session that has ended, the certificate is taken for %q", who.Principal)
	}
	send := func(site string) reply {
		t.Helper()
		req, err := http.NewRequest("POST", n.server.URL+wire.PathSession, strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", wire.TypeJSON)
		if site != "" {
			req.Header.Set("Sec-Fetch-Site", site)
		}
		return n.do(n.trusted(c), req)
	}
	refused(t, send("cross-site"), wire.Denied)
	get[wire.Login](t, send("same-origin"))
	get[wire.Login](t, send("")) // a program
}
