package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// Paths for shared keys.
const (
	PathShare     = "/v1/keys/{name}/share"
	PathTransfers = "/v1/keys/{name}/transfers"
	PathEnvelopes = "/v1/keys/{name}/envelopes"
	PathEscrow    = "/v1/keys/{name}/escrow"
)

// Sharing requests shared custody for a new key, issuer or version. Without public_key, a node
// generates the key, which is escrowed to the cluster's kit unless escrow_key or no_escrow is set. With
// public_key the key is imported: the client then delivers an envelope for each transfer. With object as
// well, it is adopted.
type Sharing struct {
	Nodes       []string `json:"nodes,omitempty"`      // the holders; empty = every signer
	EscrowKey   []byte   `json:"escrow_key,omitempty"` // RSA, as DER SubjectPublicKeyInfo
	NoEscrow    bool     `json:"no_escrow,omitempty"`
	PublicKey   []byte   `json:"public_key,omitempty"`   // DER SubjectPublicKeyInfo; determines alg and bits if they are omitted
	Object      string   `json:"object,omitempty"`       // PKCS#11 URI
	Chain       [][]byte `json:"chain,omitempty"`        // DER certificates of the key, its own first
	ThroughHost bool     `json:"through_host,omitempty"` // a node whose token cannot unwrap the key may open the envelope in memory
	KID         string   `json:"kid,omitempty"`          // the kid that an imported or adopted JWT key keeps; "" = its thumbprint
}

// NewCustody is the custody that a new key or issuer gets.
type NewCustody struct {
	Mode            lifecycle.Custody `json:"mode"`
	Node            string            `json:"node,omitempty"`              // of a singleton key
	EscrowKeySHA256 string            `json:"escrow_key_sha256,omitempty"` // "" = no escrow
}

// SharedVersion describes a version whose instances are copies of one key pair.
type SharedVersion struct {
	KID             Text     `json:"kid"`                         // null until the key is dealt
	EscrowKeySHA256 string   `json:"escrow_key_sha256,omitempty"` // hex, of the DER SubjectPublicKeyInfo
	Object          string   `json:"object,omitempty"`            // of an adopted key
	Holders         []string `json:"holders"`                     // signers that have the key now
	PastHolders     []string `json:"past_holders"`                // other nodes that ever had it, or were sent an envelope
	Exposed         []string `json:"exposed,omitempty"`           // holders whose key store was reported as compromised

	EscrowKey []byte `json:"escrow_key,omitempty"` // the public key, as DER SubjectPublicKeyInfo

	ImportedKID string `json:"imported_kid,omitempty"` // replaces kid in key sets and JWTs
}

// ShareKey opens a transfer of a shared version to a node, or cancels it.
type ShareKey struct {
	Node        string `json:"node"`
	Version     uint64 `json:"version,omitempty"` // 0 = the active one, or else the newest
	Cancel      bool   `json:"cancel,omitempty"`
	ThroughHost bool   `json:"through_host,omitempty"`
	Comment     string `json:"comment,omitempty"` // the reason, for approvers
}

// TransferState is the next step of a transfer.
type TransferState string

const (
	TransferRequested TransferState = "requested" // the node creates a transport key, or looks for an adopted key
	TransferAnnounced TransferState = "announced" // it waits for an envelope
	TransferDelivered TransferState = "delivered" // the node unwraps the envelope
	TransferClosed    TransferState = "closed"    // it failed, expired or was cancelled
)

// Transfer is the delivery of a shared key to one node. It disappears when the node holds the key.
type Transfer struct {
	ID           string               `json:"id"`
	Key          string               `json:"key"`
	Version      uint64               `json:"version"`
	Node         string               `json:"node"`
	NodeID       string               `json:"node_id"`
	Initial      bool                 `json:"initial,omitempty"` // it was opened when the version was created
	State        TransferState        `json:"state"`
	Provenance   lifecycle.Provenance `json:"provenance,omitempty"`
	KID          string               `json:"kid,omitempty"`
	PublicKey    []byte               `json:"public_key,omitempty"`    // of the shared key; DER SubjectPublicKeyInfo, like the next two
	TransportKey []byte               `json:"transport_key,omitempty"` // wrap the envelope for this key
	EscrowKey    []byte               `json:"escrow_key,omitempty"`    // set if the escrow envelope is still missing
	Opened       Origin               `json:"opened"`
	ExpiresAt    Time                 `json:"expires_at,omitzero"`
	Failure      string               `json:"failure,omitempty"`
	Announcement *NodeSignature       `json:"announcement,omitempty"` // the node's signature of TransportKey
	ThroughHost  bool                 `json:"through_host,omitempty"` // as in Sharing
}

// NodeSignature is a node's signature, with the parts of the signed text that depend on the state.
type NodeSignature struct {
	Cluster   string `json:"cluster"`
	Epoch     uint64 `json:"epoch"`
	Revision  uint64 `json:"revision"`
	Digest    []byte `json:"digest"`
	Signature string `json:"signature"` // armored SSH signature
}

// Envelopes delivers a wrapped private key. An import must cover all transfers in one request.
type Envelopes struct {
	Version   uint64     `json:"version"`
	KID       string     `json:"kid"` // of the wrapped key
	Envelopes []Envelope `json:"envelopes"`
	Escrow    []byte     `json:"escrow,omitempty"`
}

// Envelope is a private key wrapped under the transport key of a transfer.
type Envelope struct {
	Transfer string `json:"transfer"` // its id
	Node     string `json:"node"`
	Data     []byte `json:"data"`
}
