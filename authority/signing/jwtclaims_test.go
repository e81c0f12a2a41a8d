package signing_test

import (
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// misreadClaims are signed only while deprecated requests are allowed.
var misreadClaims = map[string]deprecated.Kind{
	`"EXP":1`:       deprecated.ClaimName,
	`"Sub":"a"`:     deprecated.ClaimName,
	`"jTi":"a"`:     deprecated.ClaimName,
	`"sub":5`:       deprecated.ClaimType,
	`"sub":["a"]`:   deprecated.ClaimType,
	`"iss":null`:    deprecated.ClaimType,
	`"jti":{}`:      deprecated.ClaimType,
	`"aud":["a",2]`: deprecated.ClaimType,
}

func TestMisreadClaimsAreRefused(t *testing.T) {
	f := build(t)
	f.create("ci-tokens", lifecycle.ForToken, lifecycle.ES256, nil)
	now := f.ledger.Clock().Now().Unix()
	sign := func(claim string) (asClaims, asPayload error) {
		claims := fmt.Sprintf(`{"iat":%d,"exp":%d,%s}`, now, now+60, claim)
		_, asClaims = f.signer.SignJWT(ctx, f.request("ci-tokens"), []byte(claims), "", 0)
		_, asPayload = f.signer.SignJWTPayload(ctx, f.request("ci-tokens"), encodePayload(claims), "")
		return asClaims, asPayload
	}
	for claim := range misreadClaims {
		asClaims, asPayload := sign(claim)
		code(t, asClaims, "claims_refused")
		code(t, asPayload, "claims_refused")
	}
	if asClaims, asPayload := sign(`"sub":"a","aud":["a","b"],"other":{"EXP":1,"sub":5}`); asClaims != nil || asPayload != nil {
		t.Errorf("valid claims give %v and %v", asClaims, asPayload)
	}
}

func TestEarlierExpiryWins(t *testing.T) {
	f := build(t)
	f.create("ci-tokens", lifecycle.ForToken, lifecycle.ES256, nil)
	now := f.ledger.Clock().Now().Unix()
	for _, c := range []struct{ exp, ttl, want int64 }{{3000, 60, 60}, {30, 60, 30}, {3000, 0, 3000}, {1e6, 60, 60}} {
		token, err := f.signer.SignJWT(ctx, f.request("ci-tokens"), fmt.Appendf(nil, `{"exp":%d}`, now+c.exp), "", lifecycle.Milliseconds(c.ttl)*lifecycle.Second)
		if err != nil {
			t.Fatal(err)
		}
		if fmt.Sprint(token.Claims["exp"]) != fmt.Sprint(now+c.want) || token.ExpiresAt != lifecycle.Instant((now+c.want)*1000) {
			t.Errorf("%+v: got the claims %v at %d", c, token.Claims, now)
		}
	}
}

func TestDeprecatedClaimsAreRecordedInFormat9(t *testing.T) {
	f := buildInFormat(t, command.Format9)
	f.create("ci-tokens", lifecycle.ForToken, lifecycle.ES256, nil)
	later := f.ledger.Clock().Now().Unix() + 3000
	wantRecord := func(claim string, kind deprecated.Kind) lifecycle.Instant {
		t.Helper()
		f.signer.Deprecated = new(deprecated.Log)
		token, err := f.signer.SignJWT(ctx, f.request("ci-tokens"), []byte("{"+claim+"}"), "", lifecycle.Minute)
		if err != nil {
			t.Fatalf("%s: %v", claim, err)
		}
		if got := f.signer.Deprecated.Report().Records; len(got) != 1 || got[0].Kind != kind || got[0].Caller != "robot" || got[0].Key != "ci-tokens" {
			t.Errorf("%s: got the records %+v", claim, got)
		}
		return token.ExpiresAt
	}
	for claim, kind := range misreadClaims {
		wantRecord(claim, kind)
	}
	if got := wantRecord(fmt.Sprintf(`"exp":%d`, later), deprecated.LaterExpiry); got != lifecycle.Instant(later*1000) {
		t.Errorf("the JWT expires at %s", got)
	}
	_, err := f.signer.SignJWT(ctx, f.request("ci-tokens"), []byte(`{"i\u017fs":"other"}`), "", 0)
	code(t, err, "claims_refused")
}
