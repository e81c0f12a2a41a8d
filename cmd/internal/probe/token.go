package probe

import (
	"bytes"
	"context"
	"encoding/asn1"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A testToken is an unexpired JWT of the consumer's test identity. Unlike a sample it is a credential, so no
// error or log line may contain it. It is never modified.
type testToken struct {
	kid     string
	compact string

	header              tokenHeader
	claims              tokenClaims
	message, signature  []byte // the signature is DER for ECDSA
	issuedAt, expiresAt time.Time
}

// tokenHeader has every field that the cluster sets. Others, such as jku, could make a service fetch a URL.
type tokenHeader struct {
	Alg lifecycle.Algorithm `json:"alg"`
	KID string              `json:"kid"`
	Typ string              `json:"typ"`
	publish.CertificateThumbprints
}

type tokenClaims struct {
	Issuer    string `json:"iss"`
	Subject   string `json:"sub"`
	Audience  string `json:"aud"`
	ID        string `json:"jti"`
	IssuedAt  int64  `json:"iat"`
	NotBefore int64  `json:"nbf"`
	Expires   int64  `json:"exp"`
}

var errMalformedToken = errors.New("it is not a test token")

// parseToken does not verify the signature.
func parseToken(from wire.TestToken) (*testToken, error) {
	t := &testToken{kid: from.KID, compact: from.Token}
	parts := strings.Split(from.Token, ".")
	if len(parts) != 3 || !decodeSegment(parts[0], &t.header) || !decodeSegment(parts[1], &t.claims) {
		return nil, errMalformedToken
	}
	signature, err := base64.RawURLEncoding.DecodeString(parts[2])
	if err != nil || len(signature) == 0 || !lifecycle.Printable(from.Token) || !strings.HasPrefix(t.claims.ID, idp.TestTokenPrefix) {
		return nil, errMalformedToken
	}
	if t.header.Alg == lifecycle.ES256 || t.header.Alg == lifecycle.ES384 {
		r, s := signature[:len(signature)/2], signature[len(signature)/2:]
		if signature, err = asn1.Marshal([]*big.Int{new(big.Int).SetBytes(r), new(big.Int).SetBytes(s)}); err != nil {
			return nil, errMalformedToken
		}
	}
	t.message, t.signature = []byte(parts[0]+"."+parts[1]), signature
	t.issuedAt, t.expiresAt = time.Unix(t.claims.IssuedAt, 0), time.Unix(t.claims.Expires, 0)
	return t, nil
}

func decodeSegment(segment string, into any) bool {
	text, err := base64.RawURLEncoding.DecodeString(segment)
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	return err == nil && decoder.Decode(into) == nil
}

// verify checks that the key of a control has signed the token for the test identity.
func (t *testToken) verify(control *item, identity string) error {
	switch {
	case t.header.Alg != control.Alg || t.header.KID != control.VerifierKID:
		return errors.New("its header names another key")
	case hsm.VerifySignature(control.Alg, control.PublicKey, hsm.Digest(control.Alg, t.message), t.signature) != nil:
		return errors.New("another key has signed it")
	case t.claims.Subject != identity:
		return errors.New("it has another subject")
	case time.Until(t.issuedAt) > maxClockSkew:
		return errors.New("it is not valid yet: check this machine's clock")
	case !t.isValid():
		return fmt.Errorf("it expires within %s: check this machine's clock, and the key's max_ttl", maxClockSkew)
	}
	return nil
}

// isValid reports whether a service whose clock is a little ahead would still take the token.
func (t *testToken) isValid() bool { return t.isValidIn(0) }

func (t *testToken) isValidIn(d time.Duration) bool { return time.Until(t.expiresAt)-d > maxClockSkew }

// isFresh reports whether the token is in the first third of its lifetime.
func (t *testToken) isFresh() bool { return time.Since(t.issuedAt) < t.expiresAt.Sub(t.issuedAt)/3 }

// hasClaimsOf reports whether a service has no reason to distinguish two tokens but their keys and times.
func (t *testToken) hasClaimsOf(other *testToken) bool {
	a, b := t.claims, other.claims
	return a.Issuer == b.Issuer && a.Subject == b.Subject && a.Audience == b.Audience && t.header.Typ == other.header.Typ
}

var errCleartext = errors.New("a test token is a credential, so it is sent only with https or to a loopback address")

// offerToken sends a token once. The outcome is accepted, rejected, or unclear if the token may have expired.
func (p *Prober) offerToken(ctx context.Context, t *testToken) (verdict, error) {
	return p.offerSigned(ctx, t, t.signature)
}

// checkForgery fails if the service accepts a token with a wrong signature.
func (p *Prober) checkForgery(ctx context.Context, t *testToken) error {
	if p.config.Simulate != nil {
		return nil
	}
	v, err := p.offerSigned(ctx, t, corrupt(t.signature, 0))
	if err == nil && v.isAcceptance() {
		return errForgedSignature
	}
	return err
}

func (p *Prober) offerSigned(ctx context.Context, t *testToken, signature []byte) (verdict, error) {
	it := &item{Sample: wire.Sample{SampleID: wire.SampleID{KID: t.kid}, Alg: t.header.Alg, VerifierKID: t.header.KID, Test: true}, message: t.message, isToken: true}
	var r response
	var serviceTime time.Time // zero if it is unknown
	var err error
	switch {
	case p.config.Simulate != nil:
		r.success, _ = p.config.Simulate(it.Sample)
	case p.url == nil:
		r, err = p.runCommand(ctx, it, signature)
	default:
		err = p.sendBearer(ctx, it, signature, func(resp *http.Response) error {
			r = response{text: fmt.Sprint("status ", resp.StatusCode), success: resp.StatusCode/100 == 2}
			serviceTime, _ = http.ParseTime(resp.Header.Get("Date")) // the header is optional
			return nil
		})
	}
	switch {
	case err != nil:
		return verdict{}, err
	case r.success:
		return verdict{accepted, r.text}, nil
	case !t.isValid() || t.expiresAt.Sub(serviceTime) <= maxClockSkew:
		return verdict{unclear, r.text}, nil
	}
	return verdict{rejected, r.text}, nil
}
