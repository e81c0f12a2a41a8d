package signing_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func encodePayload(claims string) string {
	return base64.RawURLEncoding.EncodeToString([]byte(claims))
}

func TestJWTPayloadIsSignedUnchanged(t *testing.T) {
	f := build(t)
	instance := f.create("ci-tokens", lifecycle.ForToken, lifecycle.ES256, nil)
	now := f.ledger.Clock().Now().Unix()
	claims := fmt.Sprintf("{\"sub\": \"a\\u0026b\", \"iat\": %d,\r\n\"exp\": %d.0}\n", now, now+60)
	token, err := f.signer.SignJWTPayload(ctx, f.request("ci-tokens"), encodePayload(claims), "")
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Split(token.Compact, ".")[1]; got != encodePayload(claims) {
		t.Errorf("the token's payload is %s, want %s", got, encodePayload(claims))
	}
	if want := lifecycle.Instant((now + 60) * 1000); token.ExpiresAt != want {
		t.Errorf("expires at %s, want %s", token.ExpiresAt, want)
	}
	publicKey, err := hsm.ParseSPKI(instance.SPKI)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := jose.ParseSignedCompact(token.Compact, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := parsed.Verify(publicKey); err != nil || string(got) != claims {
		t.Errorf("Verify = %q, %v; want %q", got, err, claims)
	}
}

// TestJWT also sends each of its refused claims as a payload.
func TestJWTPayloadIsRefused(t *testing.T) {
	f := build(t)
	f.create("ci-tokens", lifecycle.ForToken, lifecycle.ES256, func(p *lifecycle.Policy) { p.Issuer = "https://issuer.test" })
	now := f.ledger.Clock().Now().Unix()
	iss, iat, exp := `"iss":"https://issuer.test"`, fmt.Sprintf(`"iat":%d`, now), fmt.Sprintf(`"exp":%d`, now+60)
	object := func(members ...string) string { return encodePayload("{" + strings.Join(members, ",") + "}") }

	// The last character of this payload has four unused bits, and one of the others is "_".
	claims := "{" + strings.Join([]string{iss, iat, exp, `"sub":"???"`}, ",") + "}"
	for len(claims)%3 != 1 {
		claims += " "
	}
	valid := encodePayload(claims)
	if _, err := f.signer.SignJWTPayload(ctx, f.request("ci-tokens"), valid, ""); err != nil {
		t.Fatal(err)
	}

	before := f.store.Calls(hsmtest.OpSign)
	for name, c := range map[string]struct{ payload, want string }{
		"padding":           {valid + "==", "not canonical"},
		"line break":        {valid[:8] + "\r\n" + valid[8:], "not canonical"},
		"unused bits":       {valid[:len(valid)-1] + string(valid[len(valid)-1]+1), "not canonical"},
		"standard alphabet": {base64.RawStdEncoding.EncodeToString([]byte(claims)), "not canonical"},
		"third part":        {valid + "." + valid, "not canonical"},
		"empty":             {"", "cannot be read"},
		"byte order mark":   {encodePayload("\ufeff" + claims), "cannot be read"},
		"no iss":            {object(iat, exp), "must contain the claim iss"},
		"no iat":            {object(iss, exp), "must contain the claim iat"},
		"no exp":            {object(iss, iat), "must contain the claim exp"},
		"null exp":          {object(iss, iat, `"exp":null`), "exp must be a number"},
		"escaped duplicate": {object(iss, iat, exp, `"\u0065xp":9999999999`), "twice"},
		"upper case exp":    {object(iss, iat, exp, `"EXP":9999999999`), `"EXP" as exp`},
		"upper case iss":    {object(iss, iat, exp, `"Iss":"other"`), `"Iss" as iss`},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := f.signer.SignJWTPayload(ctx, f.request("ci-tokens"), c.payload, "")
			code(t, err, "claims_refused")
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %q, want it to contain %q", err, c.want)
			}
		})
	}

	_, err := f.signer.SignJWTPayload(ctx, f.request("ci"), valid, "")
	code(t, err, "wrong_purpose")
	f.clock = errors.New("off by a year")
	_, err = f.signer.SignJWTPayload(ctx, f.request("ci-tokens"), valid, "")
	code(t, err, "clock_unsure")
	if n := f.store.Calls(hsmtest.OpSign) - before; n != 0 {
		t.Errorf("the key was used %d times", n)
	}
}

// encoding/json matches "i\u017fs" to a field named iss, and that name sorts after "iss".
func TestClaimCannotOverrideIssuer(t *testing.T) {
	f := build(t)
	f.create("ci-tokens", lifecycle.ForToken, lifecycle.ES256, func(p *lifecycle.Policy) { p.Issuer = "https://issuer.test" })
	_, err := f.signer.SignJWT(ctx, f.request("ci-tokens"), []byte(`{"i\u017fs":"other"}`), "", 0)
	code(t, err, "claims_refused")
	_, err = f.signer.SignJWT(ctx, f.request("ci-tokens"), []byte(`{"ISS":"other"}`), "", 0)
	code(t, err, "claims_refused")
}
