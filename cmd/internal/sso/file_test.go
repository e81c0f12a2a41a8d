package sso

import (
	"context"
	"errors"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// savedLogin logs in, and saves the login with an ID token that expires after left.
func savedLogin(t *testing.T, left time.Duration) (*idptest.OpenID, File, Login) {
	t.Helper()
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	o, settings := startProvider(t)
	tokens, err := browserLogin(t, settings)
	if err != nil {
		t.Fatal(err)
	}
	expiry := time.Now().Add(left)
	tokens.ID = o.Token("chancery", "sub", "carol", "iat", expiry.Add(-2*time.Hour).Unix(), "exp", expiry.Unix())
	login := Login{Provider: settings, Principal: "engineers", Tokens: tokens}
	f, err := FileOf("prod")
	if err == nil {
		err = f.Save(t.Context(), login)
	}
	if err != nil {
		t.Fatal(err)
	}
	return o, f, login
}

func stored(t *testing.T, f File) (login Login) {
	t.Helper()
	if err := f.update(t.Context(), func(l *Login) error { login = *l; return nil }); err != nil {
		t.Fatal(err)
	}
	return login
}

func TestFreshTokenNeedsNoProvider(t *testing.T) {
	o, f, login := savedLogin(t, time.Hour)
	got, err := f.Bearer(t.Context())
	if want := (client.Bearer{Token: login.ID, Principal: "engineers"}); err != nil || got != want || o.Refreshes() != 0 {
		t.Errorf("Bearer = %+v, %v after %d refreshes", got, err, o.Refreshes())
	}
}

func TestConcurrentCommandsShareOneRefresh(t *testing.T) {
	o, f, login := savedLogin(t, -time.Second)
	var commands sync.WaitGroup
	for range 6 {
		commands.Go(func() {
			if got, err := f.Bearer(t.Context()); err != nil || got.Token == login.ID {
				t.Errorf("Bearer = %+v, %v, want a new token", got, err)
			}
		})
	}
	commands.Wait()
	if o.Refreshes() != 1 || !o.Accepts(stored(t, f).Refresh) {
		t.Errorf("%d refreshes, want one that leaves a valid refresh token", o.Refreshes())
	}
}

func TestRefreshAt(t *testing.T) {
	o, _ := startProvider(t)
	for lifetime, margin := range map[int64]int64{3600: 60, 30: 10, -5: 0} {
		c, err := parseClaims(o.Token("chancery", "sub", "carol", "iat", 10_000-lifetime, "exp", 10_000))
		if err != nil || c.refreshAt().Unix() != 10_000-margin {
			t.Errorf("lifetime %ds: refresh at %d, error %v, want %ds before the expiry", lifetime, c.refreshAt().Unix(), err, margin)
		}
	}
}

func TestFailedRefreshRequiresLogin(t *testing.T) {
	for want, behavior := range map[string]idptest.Behavior{
		"invalid refresh token [redacted]": {Disabled: true},
		"no ID token":                      {Response: values{"id_token": nil}},
		"another person":                   {Claims: values{"sub": "erin"}},
		"its audience":                     {Claims: values{"aud": "api"}},
	} {
		t.Run(want, func(t *testing.T) {
			o, f, _ := savedLogin(t, -time.Second)
			o.Behave(behavior)
			_, err := f.Bearer(t.Context())
			checkError(t, err, wire.Unauthenticated, want)
			if e, _ := errors.AsType[*wire.Error](err); e.Hint != "chancery login --sso corp --context prod" {
				t.Errorf("hint = %q", e.Hint)
			}
			if left := stored(t, f).Refresh; left != "" && !o.Accepts(left) {
				t.Error("the file retains a spent refresh token")
			}
		})
	}
}

func TestLoginSurvivesOutage(t *testing.T) {
	o, f, _ := savedLogin(t, -time.Second)
	o.Behave(idptest.Behavior{Unhealthy: true})
	_, err := f.Bearer(t.Context())
	checkError(t, err, wire.IDPUnreachable, "corp is unavailable")
	o.Behave(idptest.Behavior{})
	if _, err := f.Bearer(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestValidTokenIsUsedDuringOutage(t *testing.T) {
	o, f, login := savedLogin(t, maxRefreshMargin)
	o.Behave(idptest.Behavior{Unhealthy: true})
	if got, err := f.Bearer(t.Context()); err != nil || got.Token != login.ID {
		t.Errorf("Bearer = %+v, %v, want the old token", got, err)
	}
}

func TestCanceledRefreshKeepsNewToken(t *testing.T) {
	o, _, login := savedLogin(t, -time.Second)
	p, err := Discover(t.Context(), login.Provider)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if tokens, err := p.refresh(ctx, login.Tokens, "carol"); err != nil || !o.Accepts(tokens.Refresh) {
		t.Errorf("refresh = %+v, %v", tokens, err)
	}
}

func TestRefreshFollowsNoRedirect(t *testing.T) {
	o, f, _ := savedLogin(t, -time.Second)
	other := idptest.New(t) // test servers share one certificate
	other.Hide(http.RedirectHandler(o.URL+"/token", http.StatusTemporaryRedirect))
	o.Behave(idptest.Behavior{Metadata: values{"token_endpoint": other.URL}})
	_, err := f.Bearer(t.Context())
	checkError(t, err, wire.IDPUnreachable, "status 307")
}

func TestLoginWithoutRefreshTokenExpires(t *testing.T) {
	_, f, login := savedLogin(t, -time.Second)
	login.Refresh = ""
	if err := f.Save(t.Context(), login); err != nil {
		t.Fatal(err)
	}
	_, err := f.Bearer(t.Context())
	checkError(t, err, wire.Unauthenticated, "issued no refresh token")
}

func TestLogoutRevokesAndKeepsPin(t *testing.T) {
	o, f, login := savedLogin(t, time.Hour)
	removed, err := f.Remove(t.Context())
	if err == nil {
		err = removed.Revoke(t.Context())
	}
	if err != nil || o.Accepts(login.Refresh) || stored(t, f).Tokens != (Tokens{}) {
		t.Fatalf("error %v, stored %+v", err, stored(t, f))
	}
	_, err = f.Bearer(t.Context())
	checkError(t, err, wire.Unauthenticated, "not logged in")

	if err := f.CheckProvider(t.Context(), login.Provider); err != nil {
		t.Error(err)
	}
	for _, p := range []wire.LoginProvider{
		{Name: "corp", Issuer: o.URL, ClientID: "payroll"},
		{Name: "renamed", Issuer: o.URL, ClientID: "payroll"},
		{Name: "corp", Issuer: o.URL + "/other", ClientID: "chancery"},
		{Name: "corp", Issuer: o.URL, ClientID: login.Provider.ClientID, CA: o.CA + "another certificate"},
		{Name: "corp"},
	} {
		checkError(t, f.CheckProvider(t.Context(), p), wire.LoginFailed, "first logged in with")
	}
}

func TestFileIsPrivate(t *testing.T) {
	_, f, login := savedLogin(t, time.Hour)
	if info, err := os.Stat(string(f)); err != nil || runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
		t.Errorf("Stat = %v, %v, want mode 0600", info, err)
	}
	login.Provider.CA = "" // it has spaces
	if err := f.Save(t.Context(), login); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(string(f))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := userinput.Token(string(f), content); err == nil {
		t.Error("an older release would send the whole file as its bearer token")
	}
	if err := os.WriteFile(string(f), content[:len(content)-20], 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Bearer(t.Context()); err == nil || !strings.Contains(err.Error(), "is damaged") {
		t.Errorf("truncated file: error = %v", err)
	}
}
