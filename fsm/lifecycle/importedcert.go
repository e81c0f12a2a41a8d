package lifecycle

// ImportedCertificate records that an imported CA issued a certificate outside the cluster. The
// certificate stays untracked: it has no requester, and its revocation is an UntrackedRevocation.
// From Format 5 on.
type ImportedCertificate struct {
	DER      []byte  `cbor:"1,keyasint"`
	NotAfter Instant `cbor:"2,keyasint"`
	Index    uint64  `cbor:"3,keyasint"`           // the entry that imported it
	Warned   bool    `cbor:"4,keyasint,omitempty"` // its expiry was reported; from Format 6 on
}
