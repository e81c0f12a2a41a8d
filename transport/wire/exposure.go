package wire

// NodeExposure lists what an attacker who controlled a node could have used or seen. Items leave
// the list as they are revoked or rotated.
type NodeExposure struct {
	Node       Node               `json:"node"`
	Keys       []ExposedKey       `json:"keys"`
	Responders []ExposedResponder `json:"responders"`
	Tokens     []ExposedToken     `json:"tokens"`
	GossipKey  bool               `json:"gossip_key"`  // a gossip key that the node had is still the newest
	ACMESecret bool               `json:"acme_secret"` // an ACME secret that the node may have had is still accepted
	VoterCAs   string             `json:"voter_cas"`   // PEM, the CA certificates of all other members
	Steps      []ManualStep       `json:"steps"`       // what Chancery cannot do for the operator
	Position   Position           `json:"position"`

	// Renewable is set until the node is revoked as a source after its removal. Until then,
	// certificates whose keys it certified can renew themselves on other nodes.
	Renewable bool `json:"renewable,omitempty"`
}

// ExposedKey is a key of which the node held private keys. Its lists contain version numbers.
type ExposedKey struct {
	Key       string   `json:"key"`
	KeyPairs  []uint64 `json:"key_pairs"` // the node had its own key pair
	Shared    []uint64 `json:"shared"`    // the node had a copy of a shared key that is still trusted
	Unrevoked []uint64 `json:"unrevoked"` // the node's key pair or copy is not revoked yet
	Active    uint64   `json:"active"`    // the key's active version; 0 = none
	Issuer    bool     `json:"issuer"`    // the key belongs to an X.509 CA
	Root      bool     `json:"root"`      // the key belongs to a root CA
}

// ExposedResponder is a valid certificate for one of the node's OCSP signing keys.
type ExposedResponder struct {
	Issuer string `json:"issuer"`
	Serial string `json:"serial"`
}

// ExposedToken is a valid API token that existed while the node was a member.
type ExposedToken struct {
	ID        string `json:"id"`
	Principal string `json:"principal"`
	Own       bool   `json:"own"` // it authenticated this request

	// SourceOfOwn is set if the token that authenticated this request was derived from this one.
	SourceOfOwn bool `json:"source_of_own,omitempty"`
}

// ManualStep is a part of an incident response that the operator must perform.
type ManualStep struct {
	Description string  `json:"description"`
	Command     string  `json:"command,omitempty"`
	Urgency     Urgency `json:"urgency,omitempty"`
}

// Urgency orders the steps of an incident response. The lowest value comes first.
type Urgency int

// Values of Urgency.
const (
	StopSigning    Urgency = iota + 1 // the attacker can still sign
	StopAccess                        // the attacker can still use credentials, or impersonate a node
	RestoreService                    // something legitimate does not work, or has lost redundancy
	Review                            // find out what the attacker did
)
