package vault

import (
	"cmp"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var hashNames = map[lifecycle.Hash]string{lifecycle.SHA256: "sha2-256", lifecycle.SHA384: "sha2-384"}

// transitKeyType returns Vault's names for a key's type and for its public keys, or "" if Vault has none.
func transitKeyType(alg lifecycle.Algorithm, bits int) (keyType, name string) {
	switch {
	case alg == lifecycle.ES256:
		return "ecdsa-p256", "P-256"
	case alg == lifecycle.ES384:
		return "ecdsa-p384", "P-384"
	case alg == lifecycle.EdDSA:
		return "ed25519", "ed25519"
	case alg.IsRSA():
		name = "rsa-" + strconv.Itoa(bits)
	}
	return name, name
}

// transitName converts the name of a key, which must match the mount's pattern.
func (c *call) transitName(name string) (string, error) {
	name, err := localName("key", name)
	if err == nil && !lifecycle.MatchGlob(c.target, name) {
		err = wire.Errorf(wire.KeyNotFound, "this mount has no key %s", name)
	}
	return name, err
}

func checkTransitKey(k *lifecycle.Key) error {
	if keyType, _ := transitKeyType(k.Alg, k.Bits); keyType == "" || !k.Purpose.SignsBytes() {
		return invalid("%s is not a transit key: that requires the purpose code or artifact, and ECDSA, Ed25519 or RSA", k.ID)
	}
	if err := k.CheckMountable(); err != nil {
		return invalid("%v", err)
	}
	return nil
}

func (c *call) readKey() error {
	name, err := c.transitName(c.arg)
	if err != nil {
		return err
	}
	var k wire.Key
	if err := c.get(wire.Path(wire.PathKey, name), &k); err != nil {
		return err
	}
	if err := checkTransitKey(&lifecycle.Key{ID: lifecycle.KeyID(name), Purpose: k.Purpose, Custody: k.Custody, Alg: k.Alg, Bits: k.Bits}); err != nil {
		return err
	}
	var latest uint64
	var latestType string
	keys := map[uint64]object{}
	for _, v := range k.Versions {
		// Clients take the highest version for the one that signs.
		public := trustedPEM(v)
		if public == "" || k.ActiveVersion != 0 && v.Version > k.ActiveVersion {
			continue
		}
		keyType, typeName := transitKeyType(cmp.Or(v.Alg, k.Alg), cmp.Or(v.Bits, k.Bits))
		if keyType == "" {
			continue
		}
		keys[v.Version] = object{"name": typeName, "public_key": transitPublicKey(public), "creation_time": v.PublishedAt}
		if v.Version > latest {
			latest, latestType = v.Version, keyType
		}
	}
	if latest == 0 {
		return wire.Errorf(wire.NoActiveVersion, "%s has no trusted version", name).WithHint("chancery key show %s", name)
	}
	return c.respond(object{"name": name, "type": latestType, "latest_version": latest, "keys": keys, "supports_signing": true,
		"supports_encryption": false, "supports_decryption": false, "supports_derivation": false, "derived": false, "exportable": false})
}

// trustedPEM returns a version's public key, or "" unless it has exactly one that is trusted.
func trustedPEM(v wire.Version) (public string) {
	for _, i := range v.Instances {
		switch {
		case !v.InTrustSet, i.PEM == "", i.Revocation != nil:
		case public != "" && public != i.PEM:
			return ""
		default:
			public = i.PEM
		}
	}
	return public
}

// transitPublicKey converts an Ed25519 key to bare base64. Other keys stay in PEM.
func transitPublicKey(text string) string {
	if block, _ := pem.Decode([]byte(text)); block != nil {
		key, _ := x509.ParsePKIXPublicKey(block.Bytes) // nil after an error
		if raw, ok := key.(ed25519.PublicKey); ok {
			return base64.StdEncoding.EncodeToString(raw)
		}
	}
	return text
}

// A signingRequest has what sign and verify share. Its exported fields are the API's request, in which
// an empty message differs from none.
type signingRequest struct {
	Message   []byte `json:"message,omitzero"`
	Digest    []byte `json:"digest,omitzero"`
	Signature []byte `json:"signature,omitzero"`
	Format    string `json:"format,omitempty"`

	key           string
	hash, padding string // Vault's names
	salt          string
	encoding      *base64.Encoding // of the signature
}

// readSigningRequest consumes the remaining fields. verb is the permission that the route requires.
func (c *call) readSigningRequest(f *fields, verb string) (s *signingRequest, err error) {
	name, pathHash, _ := strings.Cut(c.arg, "/")
	f.refuse("batch_input", "signature_context", "hmac", "cmac")
	f.ignore("name", "context") // a context applies only to derived keys
	s = &signingRequest{Message: f.binary("input"), encoding: base64.StdEncoding, salt: f.text("salt_length"),
		hash:    cmp.Or(pathHash, f.text("hash_algorithm"), f.text("algorithm"), "sha2-256"),
		padding: f.choice("signature_algorithm", "pss", "pkcs1v15")}
	if f.flag("prehashed") {
		s.Message, s.Digest = nil, s.Message
	}
	if f.choice("marshaling_algorithm", "asn1", "jws") == "jws" {
		s.Format, s.encoding = wire.FormatRaw, base64.RawURLEncoding
	}
	if s.key, err = c.transitName(name); err != nil {
		return nil, err
	}
	c.permission = wire.CanI{Verb: verb, Key: s.key}
	return s, c.checkFields()
}

// check fails if Vault would have used another signature scheme than alg.
func (s *signingRequest) check(alg lifecycle.Algorithm) error {
	padding := "pss"
	if alg == lifecycle.RS256 {
		padding = "pkcs1v15"
	}
	switch hash := hashNames[alg.Hash()]; {
	case alg.SignsMessages() && s.Digest != nil:
		return invalid("%s is an %s key, which does not sign prehashed input", s.key, alg)
	case !alg.SignsMessages() && s.hash != hash:
		return invalid("%s is an %s key: pass hash_algorithm=%s, not %.20q", s.key, alg, hash, s.hash)
	case alg.IsRSA() && s.padding != padding:
		return invalid("%s is an %s key: pass signature_algorithm=%s", s.key, alg, padding)
	case alg == lifecycle.PS256 && s.salt != "" && s.salt != "hash" && s.salt != "32":
		return invalid("%s uses a salt as long as its hash: pass salt_length=hash", s.key)
	}
	return nil
}

// transitKey returns a key from this node's state, if the transit routes support it.
func (c *call) transitKey(name string) (*lifecycle.Key, error) {
	k := c.view.Key(lifecycle.KeyID(name))
	if k == nil {
		return nil, wire.Errorf(wire.KeyNotFound, "there is no key %s", name)
	}
	return k, checkTransitKey(k)
}

func (c *call) sign() error {
	f := c.readFields()
	version := f.number("key_version")
	s, err := c.readSigningRequest(f, "sign")
	if err != nil {
		return err
	}
	k, err := c.transitKey(s.key)
	if err != nil {
		return err
	}
	check := func(active uint64, alg lifecycle.Algorithm) error {
		if version != 0 && version != active {
			return invalid("version %d of %s is not active: omit key_version", version, s.key)
		}
		return s.check(alg)
	}
	if err := check(k.Active, k.Alg); err != nil {
		return err
	}
	var signed struct {
		Version   uint64              `json:"version"`
		Alg       lifecycle.Algorithm `json:"alg"`
		Signature []byte              `json:"signature"`
	}
	if err := c.post(wire.Path(wire.PathSign, s.key), s, &signed); err != nil {
		return err
	}
	if err := check(signed.Version, signed.Alg); err != nil { // the key may have been rotated meanwhile
		return err
	}
	return c.respond(struct {
		Signature  string `json:"signature"`
		KeyVersion uint64 `json:"key_version"`
	}{fmt.Sprintf("vault:v%d:%s", signed.Version, s.encoding.EncodeToString(signed.Signature)), signed.Version})
}

// verify tries all trusted versions, because cosign labels every signature v1.
func (c *call) verify() error {
	f := c.readFields()
	parts := strings.Split(f.required("signature"), ":")
	s, err := c.readSigningRequest(f, "verify")
	if err != nil {
		return err
	}
	if s.Signature, err = s.encoding.DecodeString(parts[len(parts)-1]); err != nil || len(parts) != 3 || parts[0] != "vault" || !strings.HasPrefix(parts[1], "v") {
		return invalid("signature must have the form vault:v1:BASE64")
	}
	k, err := c.transitKey(s.key)
	if err != nil {
		return err
	}
	var verdict wire.Verification
	if err := c.post(wire.Path(wire.PathVerify, s.key), s, &verdict); err != nil {
		return err
	}
	if verdict.Version != 0 {
		k = k.ForVersion(verdict.Version)
	}
	if err := s.check(k.Alg); err != nil {
		return err
	}
	if !verdict.Valid {
		c.warnings = append(c.warnings, string(verdict.Why))
		if k.Alg == lifecycle.PS256 && verdict.Version == 0 {
			c.warnings = append(c.warnings, "only PSS signatures with salt_length=hash verify here, and Vault's default is a longer salt")
		}
	}
	return c.respond(object{"valid": verdict.Valid})
}
