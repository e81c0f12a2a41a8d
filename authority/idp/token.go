package idp

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/jwkset"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxTokenBytes leaves room for other headers in a request. Entra ID lists up to 200 groups, which
// makes a token of 12 KiB.
const maxTokenBytes = 32 << 10

// skew is how far a provider's clock may be ahead of this node's. It does not prolong a
// token.
const skew = lifecycle.Minute

// TestTokenPrefix begins the claim jti of the JWTs that a cluster signs for a consumer's test identity.
// They are refused, because a cluster may trust one of its own keys as an identity provider.
const TestTokenPrefix = "chancery-test-"

// IsToken reports whether a bearer token has the form of a JWT. Tokens of this cluster never
// have it.
func IsToken(s string) bool { return strings.HasPrefix(s, "eyJ") && strings.Count(s, ".") == 2 }

// UnknownKeyError is returned if no known key verifies a token's signature. The provider may
// have published a new key since the last fetch.
type UnknownKeyError struct {
	IDPs []string // providers with the token's issuer whose keys can be fetched
	kid  string
}

func (e *UnknownKeyError) Error() string {
	return fmt.Sprintf("the token is signed with key %.80q, which %s did not publish when it was asked last: new keys are fetched once a minute", e.kid, strings.Join(e.IDPs, " and "))
}

// token is a token with a valid signature, audience and time.
type token struct {
	idp    *lifecycle.IDP
	key    lifecycle.IDPKey // that verified it
	claims lifecycle.TokenClaims
	person lifecycle.PersonID  // "" unless the provider has single sign-on
	sub    lifecycle.PersonSub // likewise
	text   string              // issuer, subject and id, for the audit journal
	times
}

// times are the times in a token, in milliseconds; 0 = not given.
type times struct{ issued, begins, ends lifecycle.Instant }

// check compares the times with this node's clock.
func (t *times) check(now lifecycle.Instant) error {
	switch from := max(t.begins, t.issued); {
	case t.ends <= now:
		return fmt.Errorf("the token ended at %s, and by this node's clock it is %s: ask the provider for a new one; if that does not help, one of both clocks is wrong", t.ends, now)
	case from > now.Add(skew):
		return fmt.Errorf("the token is from %s, and by this node's clock it is only %s: one of both clocks is wrong", from, now)
	}
	return nil
}

// verify checks everything about a token that does not depend on principals.
func verify(v *state.View, compact string, now lifecycle.Instant) (*token, error) {
	if len(compact) > maxTokenBytes {
		return nil, fmt.Errorf("the token has %d bytes: at most %d are taken", len(compact), maxTokenBytes)
	}
	jws, err := jose.ParseSignedCompact(compact, jwkset.Algorithms)
	switch algorithm, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); {
	case ok:
		return nil, fmt.Errorf("the token is signed with %.20q: allowed are %v", string(algorithm.Got), jwkset.Algorithms)
	case err != nil:
		return nil, fmt.Errorf("the token is no signed JWT: %w", err)
	}
	said, err := parseClaims(jws.UnsafePayloadWithoutVerification())
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(said.text["jti"], TestTokenPrefix) {
		return nil, errors.New("the token belongs to a consumer's test identity, which cannot log in")
	}
	from := said.providers(v)
	if len(from) == 0 {
		return nil, fmt.Errorf("the token is by %.200q, which is no identity provider of this cluster: chancery idp list", said.issuer())
	}
	idp, key, err := signedBy(jws, from, said.audiences)
	if err != nil {
		return nil, err
	}
	if err := said.times.check(now); err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(compact))
	id := "sha256 " + hex.EncodeToString(sum[:16])
	if said.text["jti"] != "" {
		id = "jti " + said.text["jti"]
	}
	t := &token{idp: idp, key: key, times: said.times, text: fmt.Sprintf("token of %s: issuer %.200s, subject %.200s, %.100s", idp.Name, said.issuer(), said.text["sub"], id)}
	// Only now, so that an unsigned token cannot cause this work.
	var payload map[string]any
	decoder := json.NewDecoder(bytes.NewReader(jws.UnsafePayloadWithoutVerification()))
	decoder.UseNumber()
	if err := decoder.Decode(&payload); err != nil {
		return nil, fmt.Errorf("decode the token's claims: %w", err)
	}
	t.claims = lifecycle.NewTokenClaims(idp.Issuer, payload)
	t.limitToWarnAfter()
	if err := t.check(now); err != nil {
		return nil, err
	}
	if idp.SSO != nil {
		if err := t.identifyPerson(said.audiences); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// limitToWarnAfter applies the lifetime that a pod requested. The Kubernetes API server extends exp
// to a year, and relies on checking whether the pod still exists, which Chancery cannot do.
func (t *token) limitToWarnAfter() {
	for _, text := range t.claims.Values("kubernetes.io.warnafter") {
		if seconds, err := strconv.ParseFloat(text, 64); err == nil && seconds*1000 < float64(t.ends) {
			t.ends = lifecycle.Instant(max(seconds, 0) * 1000)
		}
	}
}

// signedBy finds the provider that signed the token for this cluster. Several providers can
// have the same issuer, because many Kubernetes clusters use the same name.
func signedBy(jws *jose.JSONWebSignature, from []*lifecycle.IDP, audiences []string) (*lifecycle.IDP, lifecycle.IDPKey, error) {
	h := jws.Signatures[0].Protected
	unknown := &UnknownKeyError{kid: h.KeyID}
	var refusal error
	for _, p := range from {
		key, known := verifyWith(jws, p.Keys, h)
		switch {
		case key == nil && !known && p.Fetched():
			unknown.IDPs = append(unknown.IDPs, p.Name)
			continue
		case key == nil:
			continue
		case slices.Contains(audiences, p.Audience):
			return p, *key, nil
		}
		refusal = fmt.Errorf("the token is for the audience %.200q, and %s takes tokens for %q: ask the provider for one with that audience", strings.Join(audiences, " "), p.Name, p.Audience)
	}
	switch {
	case refusal != nil:
		return nil, lifecycle.IDPKey{}, refusal
	case len(unknown.IDPs) > 0:
		return nil, lifecycle.IDPKey{}, unknown
	}
	return nil, lifecycle.IDPKey{}, fmt.Errorf("the token's signature is by no key of %s", from[0].Name)
}

// verifyWith returns the key that verifies the signature, or nil, and whether the key that
// the token names is among them.
func verifyWith(jws *jose.JSONWebSignature, keys []lifecycle.IDPKey, h jose.Header) (verifier *lifecycle.IDPKey, known bool) {
	for _, k := range keys {
		if h.KeyID != "" && k.KID != "" && h.KeyID != k.KID {
			continue
		}
		known = known || h.KeyID != "" && k.KID != ""
		if k.Alg != "" && k.Alg != h.Algorithm {
			continue
		}
		public, err := x509.ParsePKIXPublicKey(k.SPKI)
		if err != nil || !slices.Contains(jwkset.Fitting(public), jose.SignatureAlgorithm(h.Algorithm)) {
			continue
		}
		if _, err := jws.Verify(public); err == nil {
			return &k, true
		}
	}
	return nil, known
}

// claimSet holds the claims of a token.
type claimSet struct {
	text      map[string]string // the top-level claims that are strings
	audiences []string
	times
}

func parseClaims(payload []byte) (*claimSet, error) {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(payload, &all); err != nil {
		return nil, fmt.Errorf("the claims of the token are no JSON object: %w", err)
	}
	c := &claimSet{text: map[string]string{}}
	for name, raw := range all {
		var s string
		if len(raw) > 0 && raw[0] == '"' && json.Unmarshal(raw, &s) == nil {
			c.text[name] = s
		}
	}
	if s, ok := c.text["aud"]; ok {
		c.audiences = []string{s}
	} else if all["aud"] != nil && json.Unmarshal(all["aud"], &c.audiences) != nil {
		return nil, errors.New("the audience of the token is neither a string nor a list of them")
	}
	for _, t := range []struct {
		name string
		to   *lifecycle.Instant
	}{{"iat", &c.issued}, {"nbf", &c.begins}, {"exp", &c.ends}} {
		raw, ok := all[t.name]
		if !ok {
			continue
		}
		var seconds float64
		if err := json.Unmarshal(raw, &seconds); err != nil || seconds < 0 || seconds > 1e11 {
			return nil, fmt.Errorf("%s of the token is no time", t.name)
		}
		*t.to = lifecycle.Instant(seconds * 1000)
	}
	if c.ends == 0 {
		return nil, errors.New("the token has no end (exp): only tokens that end are taken")
	}
	return c, nil
}

// issuer returns the token's issuer. SPIFFE tokens need not name one; for them it is the
// trust domain of the subject.
func (c *claimSet) issuer() string {
	if iss := c.text["iss"]; iss != "" {
		return iss
	}
	return trustDomain(c.text["sub"])
}

func trustDomain(subject string) string {
	const scheme = "spiffe://"
	rest, ok := strings.CutPrefix(subject, scheme)
	if !ok {
		return ""
	}
	domain, _, _ := strings.Cut(rest, "/")
	return scheme + domain
}

// providers returns the providers that may have issued the token. A trust domain is only
// responsible for its own subjects, whatever issuer its server writes into the token.
func (c *claimSet) providers(v *state.View) (found []*lifecycle.IDP) {
	domain := trustDomain(c.text["sub"])
	for _, p := range v.IDPs() {
		if p.Issuer == c.text["iss"] || domain != "" && p.Issuer == domain {
			found = append(found, p)
		}
	}
	return found
}
