package idp_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const audience = "chancery"

// fixture is a cluster that knows a provider, and a principal with an identity there.
type fixture struct {
	testing.TB
	l        *ledgertest.Ledger
	provider *idptest.Provider
	verifier idp.Verifier
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	f := &fixture{TB: t, l: ledgertest.New(t), provider: idptest.New(t)}
	ledgertest.Genesis(t, f.l, "alpha")
	f.l.Must(t, f.add("github", f.provider.URL, f.provider.Keys()))
	f.principal("ci", "github repository_id=1 ref=refs/heads/main")
	return f
}

func (f *fixture) add(name, issuer string, jwks []byte) *command.AddIDP {
	f.Helper()
	set, err := idp.ParseKeySet(jwks)
	if err != nil {
		f.Fatal(err)
	}
	return &command.AddIDP{Name: name, Issuer: issuer, Audience: audience, Source: "https://keys.test/jwks", Keys: set.Keys}
}

func (f *fixture) principal(name string, identities ...string) {
	f.Helper()
	r := command.PrincipalRecord{Name: name, Kind: lifecycle.Service}
	for _, s := range identities {
		i, err := lifecycle.ParseIdentity(s)
		if err != nil {
			f.Fatal(err)
		}
		r.Identities = append(r.Identities, i)
	}
	f.l.Must(f, &command.AddPrincipal{Principal: r, Replace: f.l.View().Principal(name) != nil})
}

func (f *fixture) identify(token string) (*idp.Identified, error) {
	return f.verifier.Identify(f.l.View(), token, lifecycle.Instant(time.Now().UnixMilli()))
}

func (f *fixture) is(token, name string) *idp.Identified {
	f.Helper()
	who, err := f.identify(token)
	if err != nil || who.Principal != name {
		f.Fatalf("the token stands for %+v (%v), want %s", who, err, name)
	}
	return who
}

func (f *fixture) refused(token, why string) {
	f.Helper()
	if who, err := f.identify(token); err == nil || !strings.Contains(err.Error(), why) {
		f.Errorf("the token stands for %+v (%v), want a refusal with %q", who, err, why)
	}
}

// unsigned is a token with alg none.
func unsigned(claims string) string {
	part := func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) }
	return part(`{"alg":"none"}`) + "." + part(claims) + "."
}

func TestTestTokenCannotLogIn(t *testing.T) {
	f := newFixture(t)
	f.is(f.provider.Token(audience, "repository_id", "1", "ref", "refs/heads/main", "jti", "1"), "ci")
	f.refused(f.provider.Token(audience, "repository_id", "1", "ref", "refs/heads/main", "jti", idp.TestTokenPrefix+"1"), "test identity")
}

func TestIdentify(t *testing.T) {
	f := newFixture(t)
	good := []any{"repository_id", "1", "ref", "refs/heads/main", "sub", "repo:a/b", "jti", "77"}
	who := f.is(f.provider.Token(audience, good...), "ci")
	for _, part := range []string{"github", f.provider.URL, "repo:a/b", "jti 77"} {
		if !strings.Contains(who.Token, part) {
			t.Errorf("the journal would have %q, without %s", who.Token, part)
		}
	}
	f.is(f.provider.Token(audience, append(good, "aud", []string{"other", audience})...), "ci")

	signing, now := f.provider.Signing(), time.Now().Unix()
	claims := func(more ...any) map[string]any {
		return f.provider.Claims(audience, append(good[:len(good):len(good)], more...)...)
	}
	without := func(name string) map[string]any { c := claims(); delete(c, name); return c }
	der, err := x509.MarshalPKIXPublicKey(signing.Public().Key)
	if err != nil {
		t.Fatal(err)
	}
	hmac := func(secret []byte) jose.JSONWebKey {
		return jose.JSONWebKey{Key: secret, KeyID: signing.KeyID, Algorithm: "HS256"}
	}
	forged := idptest.Key(t, signing.KeyID)
	other, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	for what, c := range map[string]struct{ token, why string }{
		"a foreign audience":          {f.provider.Token("sts.amazonaws.com", good...), `for the audience "sts.amazonaws.com"`},
		"no audience":                 {idptest.Sign(t, signing, without("aud")), "for the audience"},
		"another issuer":              {idptest.Sign(t, signing, claims("iss", "https://evil.test")), "no identity provider"},
		"no end":                      {idptest.Sign(t, signing, without("exp")), "no end"},
		"an end that is no time":      {idptest.Sign(t, signing, claims("exp", "tomorrow")), "no time"},
		"ended five minutes ago":      {idptest.Sign(t, signing, claims("exp", now-300)), "one of both clocks is wrong"},
		"begins in five minutes":      {idptest.Sign(t, signing, claims("nbf", now+300)), "one of both clocks is wrong"},
		"made in five minutes":        {idptest.Sign(t, signing, claims("iat", now+300)), "one of both clocks is wrong"},
		"one claim less":              {idptest.Sign(t, signing, without("ref")), "no principal has the claims"},
		"another value":               {idptest.Sign(t, signing, claims("ref", "refs/heads/main2")), "no principal has the claims"},
		"a number for a string":       {idptest.Sign(t, signing, claims("repository_id", 1)), "no principal has the claims"},
		"a list for a string":         {idptest.Sign(t, signing, claims("repository_id", []string{"1"})), "no principal has the claims"},
		"an object for a string":      {idptest.Sign(t, signing, claims("repository_id", map[string]string{"1": "1"})), "no principal has the claims"},
		"alg none":                    {unsigned(`{"iss":"` + f.provider.URL + `","aud":"chancery","exp":9999999999}`), `signed with "none"`},
		"HMAC with the public key":    {idptest.Sign(t, hmac(der), claims()), `signed with "HS256"`},
		"HMAC with the key as PEM":    {idptest.Sign(t, hmac(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})), claims()), `signed with "HS256"`},
		"somebody else's signature":   {idptest.Sign(t, forged, claims()), "by no key of github"},
		"an algorithm of another key": {idptest.Sign(t, jose.JSONWebKey{Key: other, KeyID: signing.KeyID, Algorithm: "RS256"}, claims()), "by no key of github"},
		"no claims":                   {"eyJhbGciOiJFUzI1NiJ9.e30.", "no end"},
		"very long":                   {f.provider.Token(audience, "sub", strings.Repeat("x", 32<<10)), "at most 32768"},
	} {
		t.Run(what, func(t *testing.T) {
			(&fixture{TB: t, l: f.l, provider: f.provider}).refused(c.token, c.why)
		})
	}
}

// TestTwoPrincipals: a token that stands for two stands for nobody, also when it was known.
func TestTwoPrincipals(t *testing.T) {
	f := newFixture(t)
	token := f.provider.Token(audience, "repository_id", "1", "ref", "refs/heads/main", "environment", "prod eu")
	f.is(token, "ci")
	f.principal("deploy", `github environment="prod eu"`)
	f.refused(token, "2 principals, ci and deploy")
	f.principal("deploy", "github environment=staging")
	f.is(token, "ci")
}

// TestRememberedTokenIsCheckedAgain: a node knows the token, and the state has moved on.
func TestRememberedTokenIsCheckedAgain(t *testing.T) {
	for what, do := range map[string]func(*fixture){
		"the identity goes":  func(f *fixture) { f.principal("ci", "github repository_id=2") },
		"the principal ends": func(f *fixture) { f.l.Must(f, &command.RevokePrincipal{Name: "ci"}) },
		"the provider goes":  func(f *fixture) { f.l.Must(f, &command.RemoveIDP{Name: "github"}) },
		"the key goes": func(f *fixture) {
			f.provider.Rotate("k2")
			f.l.Must(f, &command.RecordIDPKeys{Name: "github", Keys: f.add("github", f.provider.URL, f.provider.Keys()).Keys})
		},
	} {
		t.Run(what, func(t *testing.T) {
			f := newFixture(t)
			token := f.provider.Token(audience, "repository_id", "1", "ref", "refs/heads/main")
			first := f.is(token, "ci")
			f.l.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "other", Kind: lifecycle.Service}})
			if again := f.is(token, "ci"); again != first {
				t.Error("the token was verified twice")
			}
			do(f)
			if who, err := f.identify(token); err == nil {
				t.Errorf("the token still stands for %s", who.Principal)
			}
		})
	}
}

func TestUnknownKeyNamesItsProvider(t *testing.T) {
	f := newFixture(t)
	f.provider.Rotate("k1", "k2")
	var unknown *idp.UnknownKeyError
	if _, err := f.identify(f.provider.Token(audience)); !errors.As(err, &unknown) || len(unknown.IDPs) != 1 || unknown.IDPs[0] != "github" {
		t.Errorf("%v names no provider to ask", err)
	}
}

// TestSPIFFE: its tokens have no issuer, and here no kid either.
func TestSPIFFE(t *testing.T) {
	f := newFixture(t)
	key := idptest.Key(t, "")
	key.Use = "jwt-svid"
	set, err := (&jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}}).Keys[0].MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	bundle := []byte(`{"spiffe_sequence":1,"keys":[{"use":"x509-svid","kty":"EC"},` + string(set) + `]}`)
	f.l.Must(t, f.add("spire", "spiffe://prod.test", bundle))
	f.principal("web", "spire sub=spiffe://prod.test/web")
	claims := func(sub string) map[string]any {
		return map[string]any{"sub": sub, "aud": []string{audience}, "exp": time.Now().Unix() + 300}
	}
	key.Use = ""
	f.is(idptest.Sign(t, key, claims("spiffe://prod.test/web")), "web")
	f.refused(idptest.Sign(t, key, claims("spiffe://prod.test/web2")), "no principal")
	f.refused(idptest.Sign(t, key, claims("spiffe://prod.test.evil/web")), "no identity provider")
}

// TestOneIssuerTwoClusters: Kubernetes clusters made with kubeadm call themselves alike, and
// have different keys.
func TestOneIssuerTwoClusters(t *testing.T) {
	f := newFixture(t)
	second := idptest.New(t)
	f.l.Must(t, f.add("a-second", f.provider.URL, second.Keys()))
	f.principal("pod", "a-second sub=system:serviceaccount:web:web")
	f.is(second.Token(audience, "iss", f.provider.URL, "sub", "system:serviceaccount:web:web"), "pod")
	f.is(f.provider.Token(audience, "repository_id", "1", "ref", "refs/heads/main"), "ci")
	f.refused(f.provider.Token(audience, "sub", "system:serviceaccount:web:web"), "no principal")
}

// BenchmarkIdentify is a request with a token that the node knows, and with a new one.
func BenchmarkIdentify(b *testing.B) {
	f := newFixture(b)
	for i := range 1000 {
		f.principal("job-"+strings.Repeat("x", i%7)+strings.TrimLeft(time.Duration(i).String(), "0"), "github repository_id="+time.Duration(i+2).String())
	}
	token, now := f.provider.Token(audience, "repository_id", "1", "ref", "refs/heads/main"), lifecycle.Instant(time.Now().UnixMilli())
	for name, v := range map[string]*idp.Verifier{"known": new(idp.Verifier), "new": nil} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := v.Identify(f.l.View(), token, now); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestReportedProviderKeyStaysRejected(t *testing.T) {
	f := newFixture(t)
	f.l.Must(t, &command.RevokeSources{Sources: []lifecycle.Source{"idp:github"}})
	forged := f.provider.Token(audience, "sub", "job")
	f.provider.Rotate("k1", "k2")
	f.l.Must(t, f.add("renamed", f.provider.URL, f.provider.Keys()))
	f.principal("ci", "renamed sub=job")
	f.refused(forged, "reported as compromised")
	f.is(f.provider.Token(audience, "sub", "job"), "ci")
}
