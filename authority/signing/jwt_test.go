package signing_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestJWT(t *testing.T) {
	f := build(t)
	i := f.create("ci-tokens", lifecycle.ForToken, lifecycle.ES256, func(p *lifecycle.Policy) {
		p.Issuer, p.Audiences, p.Types = "https://issuer.test", []string{"a", "b"}, []string{"at+jwt", "JWT"}
	})
	tok, err := f.signer.SignJWT(ctx, f.request("ci-tokens"), []byte(`{"sub":"build-7","aud":["a","b"],"n":{"deep":[1,2.5]},"html":"<&>"}`), "", 0)
	if err != nil {
		t.Fatal(err)
	}
	// Read by another library, with nothing but the public key.
	pub, err := hsm.ParseSPKI(i.SPKI)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := jwt.ParseSigned(tok.Compact, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil {
		t.Fatal(err)
	}
	var claims map[string]any
	if err := parsed.Claims(pub, &claims); err != nil {
		t.Fatal(err)
	}
	h := parsed.Headers[0]
	now := f.ledger.Clock().Now().Unix()
	if h.KeyID != i.KID || h.Algorithm != "ES256" || h.ExtraHeaders["typ"] != "at+jwt" || claims["sub"] != "build-7" || claims["iss"] != "https://issuer.test" ||
		claims["iat"] != float64(now) || claims["exp"] != float64(now+300) || claims["html"] != "<&>" {
		t.Errorf("header %+v, claims %v", h, claims)
	}
	if tok.Type != "at+jwt" || tok.KID != i.KID {
		t.Errorf("token = %+v", tok)
	}
	for name, c := range map[string]struct {
		claims, typ, want string
		ttl               lifecycle.Milliseconds
	}{
		"not JSON":          {`{`, "", "claims_refused", 0},
		"no object":         {`[1]`, "", "claims_refused", 0},
		"trailing":          {`{"aud":"a"} {}`, "", "claims_refused", 0},
		"twice":             {`{"aud":"a","aud":"b"}`, "", "claims_refused", 0},
		"twice inside":      {`{"aud":"a","x":{"y":1,"y":2}}`, "", "claims_refused", 0},
		"deep":              {`{"aud":"a","x":` + strings.Repeat("[", 20) + strings.Repeat("]", 20) + `}`, "", "claims_refused", 0},
		"large":             {`{"x":"` + strings.Repeat("a", signing.MaxClaimsBytes) + `"}`, "", "too_large", 0},
		"no audience":       {`{}`, "", "claims_refused", 0},
		"other audience":    {`{"aud":["a","evil"]}`, "", "claims_refused", 0},
		"audience a number": {`{"aud":7}`, "", "claims_refused", 0},
		"other issuer":      {`{"aud":"a","iss":"evil"}`, "", "claims_refused", 0},
		"other type":        {`{"aud":"a"}`, "evil+jwt", "claims_refused", 0},
		"expired":           {`{"aud":"a","exp":1}`, "", "claims_refused", 0},
		"exp a text":        {`{"aud":"a","exp":"soon"}`, "", "claims_refused", 0},
		"exp too late":      {fmt.Sprintf(`{"aud":"a","exp":%d}`, now+7200), "", "claims_refused", 0},
		"ttl too long":      {`{"aud":"a"}`, "", "claims_refused", 2 * lifecycle.Hour},
		"not UTF-8":         {"{\"aud\":\"a\",\"sub\":\"J\xfcrgen\"}", "", "claims_refused", 0},
		"half a character":  {`{"aud":"a","sub":"\ud83d"}`, "", "claims_refused", 0},
		"exp without end":   {`{"aud":"a","exp":1e999}`, "", "claims_refused", 0},
		"issued tomorrow":   {fmt.Sprintf(`{"aud":"a","iat":%d}`, now+86400), "", "claims_refused", 0},
		"not before exp":    {fmt.Sprintf(`{"aud":"a","nbf":%d}`, now+86400), "", "claims_refused", 0},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := f.signer.SignJWT(ctx, f.request("ci-tokens"), []byte(c.claims), c.typ, c.ttl)
			code(t, err, c.want)
			if c.ttl == 0 { // a payload has no ttl
				_, payloadErr := f.signer.SignJWTPayload(ctx, f.request("ci-tokens"), encodePayload(c.claims), c.typ)
				code(t, payloadErr, c.want)
				if payloadErr.Error() != err.Error() {
					t.Errorf("as a payload: got %q, want %q", payloadErr, err)
				}
			}
		})
	}
	_, err = f.signer.Sign(ctx, f.request("ci-tokens"), []signing.Input{hello})
	code(t, err, "wrong_purpose")
	_, err = f.signer.SignJWS(ctx, f.request("ci-tokens"), []signing.Input{hello})
	code(t, err, "wrong_purpose")
}

// TestJWTTimesWithAFraction: RFC 7519 allows them, and what the caller wrote is signed.
func TestJWTTimesWithAFraction(t *testing.T) {
	f := build(t)
	f.create("ci-tokens", lifecycle.ForToken, lifecycle.ES256, nil)
	now := f.ledger.Clock().Now().Unix()
	claims := fmt.Sprintf(`{"iat":%d.25,"nbf":%d.5,"exp":%d.75}`, now, now, now+60)
	tok, err := f.signer.SignJWT(ctx, f.request("ci-tokens"), []byte(claims), "", 0)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%s %s %s", tok.Claims["iat"], tok.Claims["nbf"], tok.Claims["exp"]); got != fmt.Sprintf("%d.25 %d.5 %d.75", now, now, now+60) {
		t.Errorf("signed %s", got)
	}
	if want := lifecycle.Instant((now+60)*1000 + 750); tok.ExpiresAt != want {
		t.Errorf("expires at %s, want %s", tok.ExpiresAt, want)
	}
}

// TestWrongClock: a node whose clock is wrong signs no token, and what bears no date.
func TestWrongClock(t *testing.T) {
	f := build(t)
	f.create("ci-tokens", lifecycle.ForToken, lifecycle.ES256, nil)
	f.clock = errors.New("off by a year")
	before := f.store.Calls(hsmtest.OpSign)
	_, err := f.signer.SignJWT(ctx, f.request("ci-tokens"), []byte(`{}`), "", 0)
	code(t, err, "clock_unsure")
	if f.store.Calls(hsmtest.OpSign) != before || f.audit.count(audit.SignRefused) != 1 {
		t.Errorf("the key was used %d times, %d refusals are in the audit", f.store.Calls(hsmtest.OpSign)-before, f.audit.count(audit.SignRefused))
	}
	if _, err := f.signer.Sign(ctx, f.request("ci"), []signing.Input{hello}); err != nil {
		t.Errorf("a message: %v", err)
	}
	f.clock = nil
	if _, err := f.signer.SignJWT(ctx, f.request("ci-tokens"), []byte(`{}`), "", 0); err != nil {
		t.Error(err)
	}
}

func TestJWS(t *testing.T) {
	f := build(t)
	i := f.create("ci-jws", lifecycle.ForArtifact, lifecycle.ES384, func(p *lifecycle.Policy) { p.Inputs = []string{lifecycle.InputJWS} })
	items, err := f.signer.SignJWS(ctx, f.request("ci-jws"), []signing.Input{hello, {Message: []byte("two")}})
	if err != nil || len(items) != 2 {
		t.Fatal(err)
	}
	pub, err := hsm.ParseSPKI(i.SPKI)
	if err != nil {
		t.Fatal(err)
	}
	for n, payload := range []string{"hello", "two"} {
		parsed, err := jose.ParseDetached(string(items[n].JWS), []byte(payload), []jose.SignatureAlgorithm{jose.ES384})
		if err != nil {
			t.Fatal(err)
		}
		if err := parsed.DetachedVerify([]byte(payload), pub); err != nil || parsed.Signatures[0].Header.KeyID != i.KID {
			t.Errorf("%q: %v", payload, err)
		}
		if items[n].Kind != lifecycle.InputJWS {
			t.Errorf("kind = %s", items[n].Kind)
		}
	}
	header, _, _ := strings.Cut(string(items[0].JWS), ".")
	b, err := base64.RawURLEncoding.DecodeString(header)
	var fields map[string]string
	if err != nil || json.Unmarshal(b, &fields) != nil || len(fields) != 2 {
		t.Errorf("header = %s", b)
	}
	_, err = f.signer.SignJWS(ctx, f.request("ci-jws"), []signing.Input{{Digest: make([]byte, 48)}})
	code(t, err, "invalid")
	_, err = f.signer.SignJWS(ctx, f.request("ci-jws"), []signing.Input{{Message: make([]byte, signing.MaxPayloadBytes+1)}})
	code(t, err, "too_large")
	if _, err = f.signer.SignJWS(ctx, f.request("ci-jws"), []signing.Input{{Message: make([]byte, signing.MaxPayloadBytes)}}); err != nil {
		t.Errorf("the largest payload = %v", err)
	}
	_, err = f.signer.Sign(ctx, f.request("ci-jws"), []signing.Input{hello})
	code(t, err, "input_refused")
}

func TestBackdatedJWT(t *testing.T) {
	f := build(t)
	f.create("ci-tokens", lifecycle.ForToken, lifecycle.ES256, nil)
	now := f.ledger.Clock().Now().Unix()
	for offset, allowed := range map[int64]bool{-301: false, -300: true, -61: true, 60: true, 61: false} {
		claims := fmt.Appendf(nil, `{"iat":%d,"exp":%d}`, now+offset, now+120)
		if _, err := f.signer.SignJWT(ctx, f.request("ci-tokens"), claims, "", 0); (err == nil) != allowed {
			t.Errorf("iat at %+d s: error = %v", offset, err)
		}
	}
}
