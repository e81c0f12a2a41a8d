package lifecycle

// SignedChangesWait is how long nobody must have made an unsigned change before an upgraded cluster
// switches to signed_changes=required.
const SignedChangesWait = 30 * Day

// SigningHistory records whether a principal signs its changes. It exists only in an upgraded cluster
// whose admins have not chosen a value for signed_changes. From Format 10 on.
type SigningHistory struct {
	Rev        uint64  `cbor:"1,keyasint"`
	Principal  string  `cbor:"2,keyasint"`
	UnsignedAt Instant `cbor:"3,keyasint,omitempty"` // its last unsigned change; 0 = none
	SignedWith string  `cbor:"4,keyasint,omitempty"` // the key of its last signed change, as in authorized_keys; "" = none
}
