package sso

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/transport/wire"
)

type values = map[string]any

func startProvider(t *testing.T) (*idptest.OpenID, wire.LoginProvider) {
	t.Helper()
	o := idptest.New(t).ServeOpenID("chancery")
	return o, wire.LoginProvider{Name: "corp", Issuer: o.URL, ClientID: "chancery", Scopes: []string{"openid"}, CA: o.CA}
}

// visit acts as a browser, and returns the last response.
func visit(t *testing.T, p *Provider, link string) (status int, body string) {
	t.Helper()
	resp, err := (&http.Client{Transport: p.http.Transport}).Get(link)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

// browserLogin gives up if the callback ignores the browser.
func browserLogin(t *testing.T, settings wire.LoginProvider) (Tokens, error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p, err := Discover(ctx, settings)
	if err != nil {
		return Tokens{}, err
	}
	defer p.Close()
	return p.BrowserLogin(ctx, 0, func(link string) {
		status, page := visit(t, p, link)
		if strings.Contains(page, "<script>") {
			t.Errorf("the callback reflects its parameters: %s", page)
		}
		if status != http.StatusOK {
			cancel()
		}
	})
}

func checkError(t *testing.T, err error, code wire.Code, text string) {
	t.Helper()
	if wire.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Fatalf("error = %v (%s), want %s with %q", err, wire.CodeOf(err), code, text)
	}
	if strings.Contains(err.Error(), "eyJ") || strings.ContainsAny(err.Error(), "\x1b\n") {
		t.Errorf("error contains a token or control character: %q", err)
	}
}

func TestBrowserLogin(t *testing.T) {
	o, settings := startProvider(t)
	for name, behavior := range map[string]idptest.Behavior{
		"standard":               {},
		"without offline_access": {Metadata: values{"scopes_supported": []string{"openid"}}},
		"only admins consent":    {AdminConsent: true},
		"without iss":            {Redirect: values{"iss": nil}},
		"several audiences":      {Claims: values{"aud": []string{"api", "chancery"}, "azp": "chancery"}},
	} {
		o.Behave(behavior)
		if tokens, err := browserLogin(t, settings); err != nil || tokens.ID == "" || !o.Accepts(tokens.Refresh) {
			t.Errorf("%s: tokens %+v, error %v", name, tokens, err)
		}
	}
}

func TestLoginSurvivesRefusedConsent(t *testing.T) {
	o, settings := startProvider(t)
	o.Behave(idptest.Behavior{AdminConsent: true, Response: values{"refresh_token": nil}})
	if tokens, err := browserLogin(t, settings); err != nil || tokens.ID == "" || tokens.Refresh != "" {
		t.Errorf("tokens %+v, error %v, want only an ID token", tokens, err)
	}
}

func TestLoginSurvivesAbandonedConsent(t *testing.T) {
	o, settings := startProvider(t)
	o.Behave(idptest.Behavior{Response: values{"refresh_token": nil}})
	p, err := Discover(t.Context(), settings)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	p.consentTimeout = 0
	tokens, err := p.BrowserLogin(t.Context(), 0, func(link string) {
		browser := &http.Client{Transport: p.http.Transport, CheckRedirect: func(r *http.Request, _ []*http.Request) error {
			if r.URL.Query().Has("prompt") {
				return http.ErrUseLastResponse
			}
			return nil
		}}
		resp, err := browser.Get(link)
		if err == nil {
			err = resp.Body.Close()
		}
		if err != nil {
			t.Error(err)
		}
	})
	if err != nil || tokens.ID == "" {
		t.Errorf("tokens %+v, error %v, want the first attempt's ID token", tokens, err)
	}
}

func TestBrowserLoginRejectsBadInput(t *testing.T) {
	o, settings := startProvider(t)
	for want, behavior := range map[string]idptest.Behavior{
		"wrong state was ignored":  {Redirect: values{"state": "other"}},
		"wrong state was":          {Redirect: values{"state": nil}},
		"returned from the issuer": {Redirect: values{"iss": "https://127.0.0.1:1"}},
		"lacks its code":           {Redirect: values{"code": nil}},
		"invalid code [redacted]":  {Disabled: true},
		"access_denied: <script>":  {Redirect: values{"error": "access_denied", "error_description": "<script>\x1b[2J\n"}},
		"nonce does not match":     {Claims: values{"nonce": "other"}},
		"for another login":        {Claims: values{"nonce": nil}},
		`its audience is "api"`:    {Claims: values{"aud": "api"}},
		"several audiences":        {Claims: values{"aud": []string{"api", "chancery"}, "azp": "api"}},
		"its issuer is":            {Claims: values{"iss": "https://127.0.0.1:1/\x1b"}},
		"lacks the claim exp":      {Claims: values{"exp": nil}},
		"no ID token":              {Response: values{"id_token": nil}},
		"not a signed JWT":         {Response: values{"id_token": "opaque"}},
		"reports the issuer":       {Metadata: values{"issuer": o.URL + "/"}},
		"not an HTTPS URL":         {Metadata: values{"token_endpoint": "http://127.0.0.1:1/token"}},
		`endpoint "file:`:          {Metadata: values{"authorization_endpoint": "file:///nonexistent"}},
		"does not support logins":  {Metadata: values{"authorization_endpoint": nil}},
	} {
		t.Run(want, func(t *testing.T) {
			o.Behave(behavior)
			tokens, err := browserLogin(t, settings)
			checkError(t, err, wire.LoginFailed, want)
			if tokens != (Tokens{}) {
				t.Errorf("got tokens: %+v", tokens)
			}
		})
	}
}

func TestUnavailableProvider(t *testing.T) {
	o, settings := startProvider(t)
	o.Behave(idptest.Behavior{Unhealthy: true})
	_, err := browserLogin(t, settings)
	checkError(t, err, wire.IDPUnreachable, "status 503")

	o.Behave(idptest.Behavior{})
	settings.CA = ""
	_, err = browserLogin(t, settings)
	checkError(t, err, wire.IDPUnreachable, "certificate")
}

func TestCallbackSurvivesForgedResponse(t *testing.T) {
	_, settings := startProvider(t)
	p, err := Discover(t.Context(), settings)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	_, err = p.BrowserLogin(t.Context(), 0, func(link string) {
		u, err := url.Parse(link)
		if err != nil {
			t.Fatal(err)
		}
		if status, _ := visit(t, p, u.Query().Get("redirect_uri")+"?state=guess&error=access_denied"); status != http.StatusBadRequest {
			t.Errorf("forged response: status %d, want 400", status)
		}
		visit(t, p, link)
	})
	if err != nil {
		t.Error(err)
	}
}

func TestDeviceLogin(t *testing.T) {
	t.Parallel()
	o, settings := startProvider(t)
	var shown string
	deviceLogin := func(behavior idptest.Behavior) (Tokens, error) {
		o.Behave(behavior)
		p, err := Discover(t.Context(), settings)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		return p.DeviceLogin(t.Context(), func(url, code string) { shown = url + " " + code })
	}
	if tokens, err := deviceLogin(idptest.Behavior{}); err != nil || !o.Accepts(tokens.Refresh) || shown != o.URL+"/activate WDJB-MJHT" {
		t.Errorf("tokens %+v, shown %q, error %v", tokens, shown, err)
	}
	_, err := deviceLogin(idptest.Behavior{Claims: values{"aud": "api"}})
	checkError(t, err, wire.LoginFailed, "its audience")
	_, err = deviceLogin(idptest.Behavior{Metadata: values{"device_authorization_endpoint": nil}})
	checkError(t, err, wire.LoginFailed, "does not support the device flow")
}
