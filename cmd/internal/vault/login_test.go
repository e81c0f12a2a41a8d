package vault

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	dayToken = "chy_0000000000000003_secretsecretsecret" // of the principal app

	lookupSelf = "GET auth/token/lookup-self"
	renewSelf  = "POST auth/token/renew-self"
	revokeSelf = "POST auth/token/revoke-self"
)

// addDayToken adds a credential that outlives a login.
func (f *fixture) addDayToken(t *testing.T) {
	hash := authority.HashToken(dayToken)
	f.Ledger.Must(t, &command.AddToken{ID: dayToken[4:20], Principal: "app", Hash: hash[:], ExpiresAt: f.Ledger.Clock().At().Add(lifecycle.Day)})
}

func (f *fixture) loginWithSecretID(t *testing.T, secretID string) auth {
	t.Helper()
	return f.expect(t, http.StatusOK, "", "POST auth/approle/login", `{"secret_id":"`+secretID+`"}`).Auth
}

// expectInvalid requires the error after which Vault's agent logs in again.
func (f *fixture) expectInvalid(t *testing.T, token, request, reason string) {
	t.Helper()
	text := f.expect(t, http.StatusForbidden, token, request, "").Errors[0]
	if !strings.Contains(text, "invalid token") || !strings.Contains(text, reason) {
		t.Errorf("%s: got %q, want an invalid token and %q", request, text, reason)
	}
}

func TestLoginIsOpaque(t *testing.T) {
	f := newFixture(t)
	token := f.loginWithSecretID(t, appToken).ClientToken
	prefix, encoded, _ := strings.Cut(token, ".")
	content, err := base64.RawURLEncoding.DecodeString(encoded)
	check(t, err)
	if bytes.Contains(content, []byte("secretsecret")) {
		t.Error("the login contains its secret ID")
	}

	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, wire.PathWhoAmI, nil)
	r.Header.Set("Authorization", wire.BearerScheme+token)
	f.handler.API.ServeHTTP(w, r)
	if w.Code != http.StatusUnauthorized {
		t.Errorf("the API port returned %d for a login", w.Code)
	}

	const indexStart, indexEnd = 8, 16 // a later index makes the node wait
	for i := range content {
		if i >= indexStart && i < indexEnd {
			continue
		}
		altered := bytes.Clone(content)
		altered[i] ^= 1
		f.expectInvalid(t, prefix+"."+base64.RawURLEncoding.EncodeToString(altered), lookupSelf, "unknown")
		if len(f.inner) != 1 {
			t.Fatalf("the API saw %d requests for an invalid login, and must count one failure", len(f.inner))
		}
	}
	earlier := bytes.Clone(content)
	clear(earlier[indexStart:indexEnd])
	f.expectInvalid(t, prefix+"."+base64.RawURLEncoding.EncodeToString(earlier), lookupSelf, "unknown")
	f.expectInvalid(t, prefix+".", lookupSelf, "unknown")

	f.handler.Logins.Secrets = func() ([][]byte, error) { return [][]byte{bytes.Repeat([]byte{8}, 32)}, nil }
	f.expectInvalid(t, token, lookupSelf, "unknown")
}

func TestLoginLastsAnHourUnlessRenewed(t *testing.T) {
	f := newFixture(t)
	f.addDayToken(t)
	renewed, idle := f.loginWithSecretID(t, dayToken), f.loginWithSecretID(t, dayToken)
	before := f.Ledger.View().Position()
	f.expect(t, http.StatusOK, renewed.ClientToken, renewSelf, "")
	if idle.LeaseDuration != 3600 || f.Ledger.View().Position() != before {
		t.Errorf("the lease is %d s, or a renewal that gains nothing was stored", idle.LeaseDuration)
	}
	for range 3 {
		f.Ledger.Pass(t, 40*time.Minute)
		got := f.expect(t, http.StatusOK, renewed.ClientToken, renewSelf, `{"increment":86400}`).Auth
		if got.ClientToken != renewed.ClientToken || got.LeaseDuration != 3600 {
			t.Errorf("the renewal returned %+v", got)
		}
	}
	f.expectInvalid(t, idle.ClientToken, renewSelf, "expired")
	f.Ledger.Pass(t, time.Hour)
	f.expectInvalid(t, renewed.ClientToken, lookupSelf, "expired")
}

func TestRevokeSelfRevokesOnlyTheLogin(t *testing.T) {
	f := newFixture(t)
	jwt := f.addProvider(t)
	f.setWorkload(t, "build", "ci project=22", "*")
	expectRevocable := func(login func() auth) {
		revoked, other := login().ClientToken, login().ClientToken
		f.expect(t, http.StatusNoContent, revoked, revokeSelf, "")
		for _, request := range []string{lookupSelf, renewSelf, issueWeb} {
			f.expectInvalid(t, revoked, request, "revoked")
		}
		f.expect(t, http.StatusOK, other, lookupSelf, "")
		f.expect(t, http.StatusOK, login().ClientToken, lookupSelf, "")
	}
	expectRevocable(func() auth { return f.login(t, http.StatusOK, "", jwt) })
	f.Ledger.RequireSignatures(t)
	expectRevocable(func() auth { return f.loginWithSecretID(t, appToken) })
}

func TestRevocationWithholdsSignatureInFlight(t *testing.T) {
	f := newFixture(t)
	token := f.loginWithSecretID(t, appToken).ClientToken
	login, err := f.handler.Logins.Verify(t.Context(), token)
	check(t, err)
	f.journal.OnIntent = func() { check(t, f.handler.Logins.Revoke(t.Context(), login)) }
	f.expect(t, http.StatusForbidden, token, "POST transit/sign/release", `{"input":"aGk="}`)
}

func TestRevokeWaitsForTheFence(t *testing.T) {
	f := newFixture(t)
	login, err := f.handler.Logins.Verify(t.Context(), f.loginWithSecretID(t, appToken).ClientToken)
	check(t, err)
	f.Ledger.HoldFences(true)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	committed := f.Ledger.Changed(f.Ledger.View().Position().Index)
	go func() {
		<-committed
		cancel()
	}()
	if err := f.handler.Logins.Revoke(ctx, login); !errors.Is(err, ledger.ErrIndeterminate) {
		t.Errorf("with an open fence, Revoke returned %v", err)
	}
}

func TestCutOffNodeAcceptsNoLogin(t *testing.T) {
	f := newFixture(t)
	token := f.loginWithSecretID(t, appToken).ClientToken
	f.Ledger.TakeLease("cut off")
	f.Ledger.SetStale(true)
	if _, err := f.handler.Logins.Verify(t.Context(), token); err == nil {
		t.Error("a node that may have missed a revocation accepted the login")
	}
}

func TestPlainLoginOutlivesTheRaise(t *testing.T) {
	f := newFixtureWithoutRoles(t, command.Format9)
	f.addDayToken(t)
	plain := f.loginWithSecretID(t, dayToken).ClientToken
	if plain != loginPrefix+dayToken {
		t.Fatal("the login has a form that nodes of the last release reject")
	}
	f.Ledger.Must(t, &command.RaiseFormat{Format: command.Format10})
	f.Ledger.Pass(t, 2*time.Hour)
	f.expect(t, http.StatusOK, plain, renewSelf, "")
	if r := f.expect(t, http.StatusOK, plain, revokeSelf, ""); len(r.Warnings) != 1 {
		t.Errorf("revoke-self did not report that it had no effect: %s", r.Body)
	}
	if strings.Contains(f.loginWithSecretID(t, dayToken).ClientToken, dayToken) {
		t.Error("a login after the raise contains its secret ID")
	}
}
