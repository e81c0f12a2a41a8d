package signing

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// MaxClaimsBytes bounds a token's claims.
const MaxClaimsBytes = 16 << 10

// Token is a released JWT (RFC 7519) in compact serialization.
type Token struct {
	Signature
	Compact   string
	Type      string         // typ of the header
	HeaderKID string         // differs from KID if the key has an imported kid
	Claims    map[string]any // as signed

	ExpiresAt lifecycle.Instant // what its exp says
}

// SignJWT checks claims against the key's policy, completes them and signs. Chancery alone
// decides the header: alg is the key's, kid the instance's, and typ one from the policy.
// A key with a certificate also gets x5t and x5t#S256.
// typ "" means the policy's first. The token expires at the earlier of ttl and the claim exp, or after
// five minutes if there is neither.
func (s *Signer) SignJWT(ctx context.Context, req Request, claims []byte, typ string, ttl lifecycle.Milliseconds) (*Token, error) {
	j, typ, err := s.admitJWT(req, typ)
	if err != nil {
		return nil, err
	}
	set, err := parseClaims(claims)
	if err != nil {
		return nil, err
	}
	return s.signClaims(ctx, j, claimSet{values: set}, typ, ttl)
}

// SignJWTPayload is SignJWT for claims in unpadded base64url, which it signs unchanged. It refuses
// a payload that lacks a claim that SignJWT would add.
func (s *Signer) SignJWTPayload(ctx context.Context, req Request, payload, typ string) (*Token, error) {
	j, typ, err := s.admitJWT(req, typ)
	if err != nil {
		return nil, err
	}
	claims, err := parsePayload(payload)
	if err != nil {
		return nil, err
	}
	return s.signClaims(ctx, j, claims, typ, 0)
}

// admitJWT admits a request for a token, and returns the typ of its header.
func (s *Signer) admitJWT(req Request, typ string) (*job, string, error) {
	j, err := s.admit(req)
	if err != nil {
		return nil, "", err
	}
	if !j.right.Key.Purpose.SignsTokens() {
		return nil, "", authority.Refuse(state.WrongPurpose, "chancery sign "+req.Key, "%s is a key of purpose %s: it signs no tokens", req.Key, j.right.Key.Purpose)
	}
	typ, err = chooseType(j.right.Key, typ)
	return j, typ, err
}

// signClaims checks and completes the claims of an admitted request, and signs them.
func (s *Signer) signClaims(ctx context.Context, j *job, claims claimSet, typ string, ttl lifecycle.Milliseconds) (*Token, error) {
	now := s.Clock().Unix()
	tolerated, err := claims.checkRegistered(j, now, ttl)
	if err != nil {
		return nil, err
	}
	set := claims.values
	expires, err := completeClaims(j.right.Key, set, now, ttl)
	if err != nil {
		return nil, err
	}
	if err := s.checkClock(j.Request); err != nil {
		return nil, err
	}
	payload, err := claims.encode(j.right.Key)
	if err != nil {
		return nil, err
	}
	kid := j.right.Version.VerifierKID(j.right.Instance.KID)
	signing, err := signingInput(j, kid, typ, payload)
	if err != nil {
		return nil, err
	}
	items, err := s.sign(ctx, j, "jwt", []Input{{Message: signing}})
	if err != nil {
		return nil, err
	}
	sig := items[0].Signature
	raw, err := JOSESignature(sig.Alg, sig.Bytes)
	if err != nil {
		return nil, err
	}
	for _, r := range tolerated {
		s.Deprecated.Add(r, lifecycle.Instant(now*1000))
	}
	return &Token{Signature: sig, Claims: set, Type: typ, HeaderKID: kid, ExpiresAt: expires, Compact: string(signing) + "." + base64.RawURLEncoding.EncodeToString(raw)}, nil
}

// JOSESignature returns the signature in the format of RFC 7518: r||s for ECDSA.
func JOSESignature(alg lifecycle.Algorithm, sig []byte) ([]byte, error) {
	if alg == lifecycle.ES256 || alg == lifecycle.ES384 {
		return hsm.RawECDSA(alg, sig)
	}
	return sig, nil
}

func chooseType(k *lifecycle.Key, typ string) (string, error) {
	if typ == "" {
		return k.Policy.Types[0], nil
	}
	if !slices.Contains(k.Policy.Types, typ) {
		return "", authority.Refuse(state.ClaimsRefused, "", "the policy of %s allows typ %v, not %q", k.ID, k.Policy.Types, typ)
	}
	return typ, nil
}

// parseClaims parses a JSON object. It refuses duplicate names, because parsers disagree
// about which one counts.
func parseClaims(b []byte) (map[string]any, error) {
	if len(b) > MaxClaimsBytes {
		return nil, authority.Refuse(state.TooLarge, "", "claims of %d bytes: at most %d are signed", len(b), MaxClaimsBytes)
	}
	if err := userinput.CheckEncoding(b); err != nil {
		return nil, authority.Refuse(state.ClaimsRefused, "save them as UTF-8", "the claims are %v: they would be signed with other text than what was sent", err)
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.UseNumber()
	v, err := value(dec, 0)
	if err == nil {
		if _, more := dec.Token(); !errors.Is(more, io.EOF) {
			err = errors.New("something follows the object")
		}
	}
	set, ok := v.(map[string]any)
	if err == nil && !ok {
		err = errors.New("they are not an object")
	}
	if err != nil {
		return nil, authority.Refuse(state.ClaimsRefused, `send a JSON object such as {"sub":"build-7"}`, "the claims cannot be read: %v", err)
	}
	return set, nil
}

const maxClaimsDepth = 16

func value(dec *json.Decoder, depth int) (any, error) {
	if depth > maxClaimsDepth {
		return nil, fmt.Errorf("nested deeper than %d", maxClaimsDepth)
	}
	t, err := dec.Token()
	if err != nil {
		return nil, err
	}
	switch t {
	case json.Delim('{'):
		return object(dec, depth)
	case json.Delim('['):
		list := []any{}
		for dec.More() {
			v, err := value(dec, depth+1)
			if err != nil {
				return nil, err
			}
			list = append(list, v)
		}
		_, err := dec.Token()
		return list, err
	}
	return t, nil
}

func object(dec *json.Decoder, depth int) (any, error) {
	set := map[string]any{}
	for dec.More() {
		t, err := dec.Token()
		if err != nil {
			return nil, err
		}
		name, ok := t.(string)
		if !ok {
			return nil, fmt.Errorf("a member has no name")
		}
		if _, twice := set[name]; twice {
			return nil, fmt.Errorf("%q stands twice", name)
		}
		if set[name], err = value(dec, depth+1); err != nil {
			return nil, err
		}
	}
	_, err := dec.Token()
	return set, err
}

const defaultTTL = 5 * lifecycle.Minute

// Limits of the claim iat, in seconds. Callers backdate it to allow for a verifier's clock, usually by
// a minute.
const (
	maxIATAge   = 300
	maxIATAhead = 60
)

// completeClaims sets iat, exp and iss if they are missing, checks the times and aud, and
// returns when the token expires. Times may have a fraction (RFC 7519 section 2). The
// caller's values are signed unchanged.
func completeClaims(k *lifecycle.Key, set map[string]any, now int64, ttl lifecycle.Milliseconds) (expires lifecycle.Instant, err error) {
	p := k.Policy
	bad := func(format string, args ...any) error {
		return authority.Refuse(state.ClaimsRefused, "chancery key policy get "+string(k.ID), format, args...)
	}
	iat, err := claimTime(set, "iat", now)
	if err != nil || iat > float64(now+maxIATAhead) || iat < float64(now-maxIATAge) {
		return 0, bad("iat must be a number of seconds from %d s before to %d s after the node's time, which is %d; omit it to use that time", maxIATAge, maxIATAhead, now)
	}
	most := p.LongestTTL()
	if ttl == 0 {
		ttl = min(defaultTTL, most)
	}
	exp, err := claimTime(set, "exp", int64(iat)+int64(ttl/lifecycle.Second))
	switch {
	case err != nil:
		return 0, bad("exp must be a number of seconds since 1970")
	case exp <= float64(now):
		return 0, bad("exp lies in the past")
	case exp-iat > float64(most/lifecycle.Second):
		return 0, bad("the token would live %.0f s, the policy allows %s", exp-iat, most)
	}
	if nbf, err := claimTime(set, "nbf", int64(iat)); err != nil || nbf >= exp {
		return 0, bad("nbf must be a number of seconds before exp")
	}
	if p.Issuer != "" {
		if iss, ok := set["iss"]; ok && iss != p.Issuer {
			return 0, bad("iss must be %q", p.Issuer)
		}
		set["iss"] = p.Issuer
	}
	return lifecycle.Instant(exp * 1000), checkAudience(p, set, bad)
}

func checkAudience(p lifecycle.Policy, set map[string]any, bad func(string, ...any) error) error {
	if len(p.Audiences) == 0 {
		return nil
	}
	var all []any
	switch aud := set["aud"].(type) {
	case string:
		all = []any{aud}
	case []any:
		all = aud
	}
	if len(all) == 0 {
		return bad("aud is missing: the policy allows %v", p.Audiences)
	}
	for _, a := range all {
		if s, ok := a.(string); !ok || !slices.Contains(p.Audiences, s) {
			return bad("aud %v is not among %v", a, p.Audiences)
		}
	}
	return nil
}

// claimTime returns a NumericDate, which may have a fraction. It sets one that is missing.
func claimTime(set map[string]any, name string, missing int64) (float64, error) {
	v, ok := set[name]
	if !ok && name != "nbf" {
		set[name] = json.Number(strconv.FormatInt(missing, 10))
	}
	if !ok {
		return float64(missing), nil
	}
	n, ok := v.(json.Number)
	if !ok {
		return 0, fmt.Errorf("%s is not a number", name)
	}
	return n.Float64()
}

// signingInput returns header and claims, each in base64url, with a dot between them.
func signingInput(j *job, kid, typ string, payload []byte) ([]byte, error) {
	header, err := json.Marshal(struct {
		Alg string `json:"alg"`
		KID string `json:"kid"`
		Typ string `json:"typ"`
		publish.CertificateThumbprints
	}{string(j.alg()), kid, typ, publish.X5T(j.right.Key, j.right.Version)})
	if err != nil {
		return nil, fmt.Errorf("encode the token header: %w", err)
	}
	b := base64.RawURLEncoding.AppendEncode(nil, header)
	b = append(b, '.')
	return base64.RawURLEncoding.AppendEncode(b, payload), nil
}
