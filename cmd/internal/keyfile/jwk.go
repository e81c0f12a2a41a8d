package keyfile

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"

	"filippo.io/mldsa"
	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// isJSON reports whether a file starts with a JSON object, or with a list of objects.
func isJSON(name string, data []byte) bool {
	text, err := userinput.Normalize(name, data)
	return err == nil && bytes.HasPrefix(bytes.TrimLeft(text, "[ \t\n"), []byte("{"))
}

// parseJWK reads the only private key in a JWK, a JWK Set or a list of JWKs (RFC 7517).
func parseJWK(name string, data []byte) (File, error) {
	members, err := findPrivateJWK(name, data)
	if err != nil {
		return File{}, err
	}
	if members["use"] == "enc" {
		return File{}, &userinput.Error{Name: name, Cause: "contains an encryption key", Remedy: `a signing key has "use": "sig"`}
	}
	toBase64URL := strings.NewReplacer("+", "-", "/", "_", "=", "")
	for _, member := range []string{"n", "e", "d", "p", "q", "dp", "dq", "qi", "x", "y", "pub", "priv"} {
		if value, ok := members[member].(string); ok {
			members[member] = toBase64URL.Replace(value)
		}
	}
	if members["kty"] == "AKP" {
		return parseAKP(name, members)
	}
	var jwk jose.JSONWebKey
	text, err := json.Marshal(members)
	defer clear(text)
	if err == nil {
		err = jwk.UnmarshalJSON(text)
	}
	if err != nil {
		return File{}, &userinput.Error{Name: name, Cause: "is not a valid JWK", Remedy: strings.TrimPrefix(err.Error(), "go-jose/go-jose: ")}
	}
	key, ok := jwk.Key.(crypto.Signer)
	if !ok || !isKeyPair(key) {
		return File{}, damaged(name)
	}
	return File{Key: key, Certificates: jwk.Certificates}, nil
}

// parseAKP reads an ML-DSA key (RFC 9964), which go-jose does not know.
func parseAKP(name string, members map[string]any) (File, error) {
	alg, _ := members["alg"].(string)
	params, ok := userinput.MLDSAParameters(alg)
	if !ok {
		return File{}, &userinput.Error{Name: name, Cause: "contains an unsupported key", Remedy: `the "alg" of an AKP key must be ML-DSA-44, ML-DSA-65 or ML-DSA-87`}
	}
	private, _ := members["priv"].(string)
	seed, err := base64.RawURLEncoding.DecodeString(private)
	defer clear(seed)
	if err != nil || len(seed) != mldsa.PrivateKeySize {
		return File{}, &userinput.Error{Name: name, Cause: "is not a valid JWK", Remedy: `"priv" must be a seed of 32 bytes`}
	}
	key, err := mldsa.NewPrivateKey(params, seed)
	if err != nil || members["pub"] != base64.RawURLEncoding.EncodeToString(key.PublicKey().Bytes()) {
		return File{}, damaged(name)
	}
	return File{Key: key}, nil
}

// JOSEHeader has the parameters by which verifiers of JWTs know a key.
type JOSEHeader struct{ KID, Alg string }

// HeaderOf returns the parameters of the private JWK in data, or none if data has another format.
func HeaderOf(data []byte) (h JOSEHeader) {
	members, _ := findPrivateJWK("", data) // Parse reports the errors
	h.KID, _ = members["kid"].(string)
	h.Alg, _ = members["alg"].(string)
	return h
}

// findPrivateJWK returns the members of the only JWK in data that has a private key.
func findPrivateJWK(name string, data []byte) (map[string]any, error) {
	var root any
	if err := userinput.JSON(name, data, &root); err != nil {
		return nil, err
	}
	keys, _ := root.([]any)
	object, isObject := root.(map[string]any)
	if isObject {
		if keys, _ = object["keys"].([]any); keys == nil {
			keys = []any{object}
		}
	}
	keys = slices.DeleteFunc(keys, func(key any) bool {
		members, _ := key.(map[string]any)
		return members["d"] == nil && members["priv"] == nil
	})
	switch {
	case len(keys) == 1:
		return keys[0].(map[string]any), nil
	case len(keys) > 1:
		return nil, &userinput.Error{Name: name, Cause: "contains more than one private key", Remedy: "put each key in its own file"}
	case object["ciphertext"] != nil:
		return nil, &userinput.Error{Name: name, Cause: "is an encrypted JWK", Remedy: "decrypt it with `step crypto jwe decrypt`"}
	case object["kty"] == "oct":
		return nil, &userinput.Error{Name: name, Cause: "contains a shared secret", Remedy: "only RSA, ECDSA and Ed25519 keys are supported"}
	}
	return nil, &userinput.Error{Name: name, Cause: "contains no private key", Remedy: `a private JWK has the member "d"`}
}

// isKeyPair reports whether the public half of a JWK belongs to its private half. Parsing PKCS#8
// derives the public key again.
func isKeyPair(key crypto.Signer) bool {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return false
	}
	defer clear(der)
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	signer, ok := parsed.(crypto.Signer)
	return err == nil && ok && SameKey(signer.Public(), key.Public())
}
