package lifecycle

// VaultLoginTTL is how long a login of a Vault client lasts after it was issued or renewed.
const VaultLoginTTL = Hour

// VaultLogin is the row of a login that was renewed or revoked. Other logins have no row.
type VaultLogin struct {
	Rev       uint64 `cbor:"1,keyasint"`
	Principal string `cbor:"2,keyasint"`
	// ID is empty in the row that stands for a principal's evicted revocations. That row revokes each
	// login that has no row, and expires no later than ExpiresAt.
	ID        string  `cbor:"3,keyasint,omitempty"`
	ExpiresAt Instant `cbor:"4,keyasint"`
	Revoked   bool    `cbor:"5,keyasint,omitempty"`
}
