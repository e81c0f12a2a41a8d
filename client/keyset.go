package client

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"
	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// ErrSignature is returned when no key of the set verifies the signature.
var ErrSignature = errors.New("the signature is by no key of this set")

// KeySet is a trust set, as a verifier loads it from /keys/{name}/jwks.json. It verifies
// signatures without a server. It does not learn of later revocations, so load it again as
// often as its Cache-Control header says.
type KeySet struct{ keys []trusted }

type trusted struct {
	kid        string
	thumbprint string // equals kid, unless the key was imported with its own
	alg        lifecycle.Algorithm
	public     crypto.PublicKey
}

// maxKeySet bounds a JWK Set in bytes.
const maxKeySet = lifecycle.MaxTrustSetBytes

// lastKeySet caches the last valid JWK Set. A verifier parses the same text several times in each poll,
// and after years of rotation it has thousands of keys.
var lastKeySet atomic.Pointer[parsedKeySet]

type parsedKeySet struct {
	text string
	keys []trusted // never modified
}

// ParseKeySet reads a JWK Set (RFC 7517). Every key must name its algorithm, and have a kid of
// its own: its thumbprint (RFC 7638), or an imported kid that cannot be another key's thumbprint.
func ParseKeySet(b []byte) (*KeySet, error) {
	if len(b) > maxKeySet {
		return nil, fmt.Errorf("a JWK Set of %d bytes: at most %d are read", len(b), maxKeySet)
	}
	if last := lastKeySet.Load(); last != nil && last.text == string(b) {
		return &KeySet{keys: last.keys}, nil
	}
	keys, err := decodeKeySet(b)
	if err != nil {
		return nil, fmt.Errorf("read the JWK Set: %w", err)
	}
	thumbprints := make(map[string]string, len(keys))
	for _, t := range keys {
		if err := cmp.Or(t.check(), t.checkKID(thumbprints)); err != nil {
			return nil, fmt.Errorf("read the JWK Set: key %q: %w", t.kid, err)
		}
		thumbprints[t.kid] = t.thumbprint
	}
	lastKeySet.Store(&parsedKeySet{string(b), keys})
	return &KeySet{keys: keys}, nil
}

// checkKID refuses a new key whose kid could identify another key. thumbprints has the earlier keys, by kid.
func (t trusted) checkKID(thumbprints map[string]string) error {
	if other, taken := thumbprints[t.kid]; taken && other != t.thumbprint {
		return errors.New("another key has the same kid")
	}
	if t.kid == t.thumbprint {
		return nil
	}
	spki, err := pqx509.MarshalPKIXPublicKey(t.public)
	if err != nil {
		return err
	}
	return lifecycle.CheckImportedKID(t.kid, spki)
}

// decodeKeySet reads a set, or a single key as a set of one. An object without the field
// `keys` is an error, not an empty set.
func decodeKeySet(b []byte) (set []trusted, err error) {
	var whole json.RawMessage
	if err := userinput.JSON("the text", b, &whole); err != nil {
		return set, err
	}
	var names struct {
		Keys *[]json.RawMessage `json:"keys"`
		Type string             `json:"kty"`
	}
	if err := json.Unmarshal(whole, &names); err != nil || names.Keys == nil && names.Type == "" {
		return set, errors.New(`it has no list "keys"`)
	}
	if names.Keys == nil {
		names.Keys = &[]json.RawMessage{whole}
	}
	set = make([]trusted, len(*names.Keys))
	for i, key := range *names.Keys {
		if set[i], err = decodeKey(key); err != nil {
			return set, fmt.Errorf("key %d of it cannot be read: %s", i+1, strings.TrimPrefix(err.Error(), "go-jose/go-jose: "))
		}
	}
	return set, nil
}

func decodeKey(b []byte) (trusted, error) {
	var akp akpKey
	if json.Unmarshal(b, &akp) == nil && akp.Type == "AKP" {
		return akp.parse()
	}
	var k jose.JSONWebKey
	if err := json.Unmarshal(b, &k); err != nil {
		return trusted{}, err
	}
	thumb, err := k.Thumbprint(crypto.SHA256)
	return trusted{kid: k.KeyID, thumbprint: base64.RawURLEncoding.EncodeToString(thumb), alg: lifecycle.Algorithm(k.Algorithm), public: k.Key}, err
}

// check refuses private keys, and keys that do not match their algorithm.
func (t trusted) check() error {
	ok := false
	switch k := t.public.(type) {
	case *ecdsa.PublicKey:
		ok = t.alg == lifecycle.ES256 && k.Curve.Params().BitSize == 256 || t.alg == lifecycle.ES384 && k.Curve.Params().BitSize == 384
	case *rsa.PublicKey:
		ok = t.alg.IsRSA() && k.N.BitLen() >= lifecycle.MinRSABits
	case ed25519.PublicKey:
		ok = t.alg == lifecycle.EdDSA
	case *mldsa.PublicKey:
		ok = string(t.alg) == k.Parameters().String()
	}
	if !ok {
		return fmt.Errorf("%T does not go with algorithm %q", t.public, t.alg)
	}
	return nil
}

// KIDs returns the kids of the set in their order.
func (ks *KeySet) KIDs() []string {
	out := make([]string, len(ks.keys))
	for i, k := range ks.keys {
		out[i] = k.kid
	}
	return out
}

// PublicKey returns the public key of a kid, nil if the set does not have it.
func (ks *KeySet) PublicKey(kid string) crypto.PublicKey {
	for _, k := range ks.keys {
		if k.kid == kid {
			return k.public
		}
	}
	return nil
}

// Verify verifies a signature over everything that message yields, and returns the kid of the
// key that made it. format is wire.FormatDER or FormatRaw, "" = DER for ECDSA. kid selects a
// key by its kid or at least 8 characters of its thumbprint; "" tries all keys.
func (ks *KeySet) Verify(message io.Reader, sig []byte, format, kid string) (string, error) {
	return ks.verify(message, sig, kid, format)
}

// VerifyAny is Verify for a signature of unknown format. It tries DER and r||s.
func (ks *KeySet) VerifyAny(message io.Reader, sig []byte, kid string) (string, error) {
	return ks.verify(message, sig, kid, wire.FormatDER, wire.FormatRaw)
}

func (ks *KeySet) verify(message io.Reader, sig []byte, kid string, formats ...string) (string, error) {
	h256, h384 := sha256.New(), sha512.New384()
	whole := &head{max: wire.MaxMessageBytes + 1} // Chancery signs no longer messages
	for _, t := range ks.keys {
		whole.max = max(whole.max, t.alg.MaxMessageBytes()+1)
	}
	if _, err := io.Copy(io.MultiWriter(h256, h384, whole), message); err != nil {
		return "", fmt.Errorf("read the message: %w", err)
	}
	inputs := map[lifecycle.Hash][]byte{
		lifecycle.SHA256: h256.Sum(nil), lifecycle.SHA384: h384.Sum(nil), lifecycle.NoHash: whole.b,
	}
	return ks.try(kid, func(t trusted) bool {
		// Otherwise a signature over the first bytes of a longer message would verify.
		if t.alg.SignsMessages() && len(whole.b) > t.alg.MaxMessageBytes() {
			return false
		}
		return slices.ContainsFunc(formats, func(f string) bool { return t.verify(inputs[t.alg.Hash()], sig, f) })
	})
}

// VerifyDigest is Verify for callers that have the digest.
func (ks *KeySet) VerifyDigest(hash lifecycle.Hash, digest, sig []byte, format, kid string) (string, error) {
	if hash.Size() == 0 || len(digest) != hash.Size() {
		return "", fmt.Errorf("a digest of %d bytes is not a %s", len(digest), hash)
	}
	return ks.try(kid, func(t trusted) bool { return t.alg.Hash() == hash && t.verify(digest, sig, format) })
}

// head keeps the first max bytes of what is written to it.
type head struct {
	b   []byte
	max int
}

func (h *head) Write(p []byte) (int, error) {
	h.b = append(h.b, p[:min(len(p), h.max-len(h.b))]...)
	return len(p), nil
}

const minKIDPrefix = 8

func (ks *KeySet) try(kid string, good func(trusted) bool) (string, error) {
	for _, t := range ks.keys {
		if kid != "" && t.kid != kid && (len(kid) < minKIDPrefix || !strings.HasPrefix(t.thumbprint, kid)) {
			continue
		}
		if good(t) {
			return t.kid, nil
		}
	}
	return "", ErrSignature
}

func (t trusted) verify(input, sig []byte, format string) bool {
	return t.signed(input, sig, format) && !t.isSample(input)
}

func (t trusted) signed(input, sig []byte, format string) bool {
	switch k := t.public.(type) {
	case *ecdsa.PublicKey:
		if format != wire.FormatRaw {
			return ecdsa.VerifyASN1(k, input, sig)
		}
		n := (k.Curve.Params().BitSize + 7) / 8
		if len(sig) != 2*n {
			return false
		}
		return ecdsa.Verify(k, input, new(big.Int).SetBytes(sig[:n]), new(big.Int).SetBytes(sig[n:]))
	case *rsa.PublicKey:
		if t.alg == lifecycle.PS256 {
			return rsa.VerifyPSS(k, crypto.SHA256, input, sig, &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash}) == nil
		}
		return rsa.VerifyPKCS1v15(k, crypto.SHA256, input, sig) == nil
	case ed25519.PublicKey:
		return ed25519.Verify(k, input, sig)
	case *mldsa.PublicKey:
		return mldsa.Verify(k, input, sig, nil) == nil
	}
	return false
}

// Claims are the claims of a verified token.
type Claims struct {
	KID     string
	Type    string
	Payload json.RawMessage
}

// joseAlgs are the accepted algorithms of tokens: no "none" and no HMAC.
var joseAlgs = []jose.SignatureAlgorithm{jose.ES256, jose.ES384, jose.EdDSA, jose.RS256, jose.PS256,
	jose.SignatureAlgorithm(lifecycle.MLDSA44), jose.SignatureAlgorithm(lifecycle.MLDSA65), jose.SignatureAlgorithm(lifecycle.MLDSA87)}

// maxSkew is the accepted error of the signer's clock.
const maxSkew = time.Minute

// VerifyJWT verifies a JWT: its kid must be in this set, its algorithm must be that of the
// key, and now must be within exp, nbf and iat. The caller checks audience and issuer.
func (ks *KeySet) VerifyJWT(token string, now time.Time) (*Claims, error) {
	t, payload, err := ks.jws(token, nil)
	if err != nil {
		return nil, err
	}
	if err := checkTimes(payload, now); err != nil {
		return nil, err
	}
	return &Claims{KID: t.kid, Type: t.typ, Payload: payload}, nil
}

// VerifyJWS verifies a compact JWS with a detached payload.
func (ks *KeySet) VerifyJWS(token string, message []byte) (kid string, err error) {
	t, payload, err := ks.jws(token, message)
	if err == nil && isSampleToken(payload) {
		return "", ErrSignature
	}
	return t.kid, err
}

type header struct{ kid, typ string }

func (ks *KeySet) jws(token string, detached []byte) (header, []byte, error) {
	if len(token) > wire.MaxCompactJWSBytes {
		return header{}, nil, fmt.Errorf("a token of %d bytes: at most %d are read", len(token), wire.MaxCompactJWSBytes)
	}
	var sig *jose.JSONWebSignature
	var err error
	if detached != nil {
		sig, err = jose.ParseDetached(token, detached, joseAlgs)
	} else {
		sig, err = jose.ParseSignedCompact(token, joseAlgs)
	}
	if err != nil || len(sig.Signatures) != 1 {
		return header{}, nil, fmt.Errorf("read the token: it is no compact JWS with one of the algorithms %v", joseAlgs)
	}
	h := sig.Signatures[0].Protected
	for _, k := range ks.keys {
		if k.kid != h.KeyID || string(k.alg) != h.Algorithm {
			continue
		}
		key := k.public
		if public, ok := key.(*mldsa.PublicKey); ok {
			key = mldsaVerifier{public}
		}
		payload, err := sig.Verify(key)
		if err != nil {
			return header{}, nil, ErrSignature
		}
		typ, _ := h.ExtraHeaders[jose.HeaderType].(string) // without a type, or with one that is not a text, typ is ""
		return header{k.kid, typ}, payload, nil
	}
	return header{}, nil, fmt.Errorf("%w: kid %q with %s is not in it", ErrSignature, h.KeyID, h.Algorithm)
}

// checkTimes looks up the claims by their exact names. Decoding into a struct would also
// accept "EXP", which could override the real claim.
func checkTimes(payload []byte, now time.Time) error {
	var claims map[string]json.RawMessage
	if err := json.Unmarshal(payload, &claims); err != nil {
		return fmt.Errorf("read the claims: %w", err)
	}
	at := map[string]time.Time{}
	for _, name := range []string{"exp", "nbf", "iat"} {
		raw, ok := claims[name]
		if !ok {
			continue
		}
		var sec float64
		if err := json.Unmarshal(raw, &sec); err != nil || sec < 0 || sec > maxSeconds {
			return fmt.Errorf("the claim %s is no time in seconds", name)
		}
		at[name] = time.Unix(int64(sec), 0)
	}
	latest := now.Add(maxSkew)
	switch {
	case at["exp"].IsZero():
		return fmt.Errorf("the token has no exp: it would be valid for ever")
	case !now.Before(at["exp"].Add(maxSkew)):
		return fmt.Errorf("the token expired at %s", wire.AsTime(at["exp"]))
	case latest.Before(at["nbf"]):
		return fmt.Errorf("the token is not valid before %s", wire.AsTime(at["nbf"]))
	case latest.Before(at["iat"]):
		return fmt.Errorf("the token says it was made at %s, which is in the future", wire.AsTime(at["iat"]))
	}
	return nil
}

const maxSeconds = 253402300799 // the end of the year 9999

// FetchKeySet loads a trust set from a public listener, for verifiers without credentials.
// url is the trust_set.url of `key show`. client must trust the cluster's CA.
func FetchKeySet(client *http.Client, url string) (*KeySet, error) {
	resp, err := client.Get(url)
	if err != nil {
		return nil, fmt.Errorf("fetch the JWK Set: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("fetch the JWK Set: %w", wire.ReadError(resp.StatusCode, resp.Body))
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxKeySet+1))
	if err != nil {
		return nil, fmt.Errorf("fetch the JWK Set: %w", err)
	}
	return ParseKeySet(b)
}
