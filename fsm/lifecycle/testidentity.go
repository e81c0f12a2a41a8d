package lifecycle

// A TestIdentity is the name under which a consumer's probe logs in. The cluster issues its certificates
// and JWTs without a request by a person. From Format 9 on.
type TestIdentity struct {
	Name     string   `cbor:"1,keyasint"`           // a common name, an SSH login, or the subject of a JWT
	DNS      []string `cbor:"2,keyasint,omitempty"` // further names in X.509 certificates
	URIs     []string `cbor:"3,keyasint,omitempty"`
	Audience string   `cbor:"4,keyasint,omitempty"` // of JWTs
	Issuer   string   `cbor:"5,keyasint,omitempty"` // the iss claim of JWTs; "" = the key's default

	// PublicKey is the SubjectPublicKeyInfo of the probe's key. If it is empty, X.509 certificates are for
	// keys that nobody has, as SSH certificates always are.
	PublicKey []byte `cbor:"6,keyasint,omitempty"`

	// Index is the entry that last changed the names or the key. Older certificates have ended.
	Index uint64 `cbor:"7,keyasint"`
}
