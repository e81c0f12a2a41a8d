package lifecycle

// NodeStatus is the status of a node in the cluster. Its membership in Raft is in the Raft
// configuration.
type NodeStatus string

const (
	Member      NodeStatus = "member"
	Quarantined NodeStatus = "quarantined" // may not sign; required before it is removed
	Removed     NodeStatus = "removed"
)

// Addrs are the addresses (host:port) of a node's listeners.
type Addrs struct {
	Node   string `cbor:"1,keyasint" json:"node"`
	API    string `cbor:"2,keyasint" json:"api"`
	Public string `cbor:"3,keyasint" json:"public"`
	Gossip string `cbor:"4,keyasint,omitempty" json:"gossip,omitempty"`
}

// Place is what a join token gives to the new node in addition to its membership.
type Place struct {
	Replaces NodeID `cbor:"1,keyasint,omitempty"` // the node that it replaces, which is then removed; "" = none
	Adopts   bool   `cbor:"2,keyasint,omitempty"` // the new node has the key store of the old one
	Signer   bool   `cbor:"3,keyasint,omitempty"`
	Vote     Vote   `cbor:"4,keyasint,omitempty"`
}

// Vote says when a node without a vote gets one.
type Vote string

const (
	VoteSoon  Vote = "soon"  // once it has caught up
	VoteSpare Vote = "spare" // when another voter does not answer for long
)

// Node is a member of the cluster.
type Node struct {
	Rev         uint64     `cbor:"1,keyasint"`
	ID          NodeID     `cbor:"2,keyasint"`
	Name        string     `cbor:"3,keyasint"` // node_name, unique among the members
	Incarnation string     `cbor:"4,keyasint"` // of its data directory; the ServerID of Raft is ID.Incarnation
	Addrs       Addrs      `cbor:"5,keyasint"`
	CACert      []byte     `cbor:"6,keyasint"` // DER, the CA certificate of this node's instance
	Voter       bool       `cbor:"7,keyasint,omitempty"`
	Signer      bool       `cbor:"8,keyasint,omitempty"`
	Status      NodeStatus `cbor:"9,keyasint"`
	MaxFormat   uint64     `cbor:"10,keyasint"` // newest Format its binary supports
	Version     string     `cbor:"11,keyasint,omitempty"`
	Driver      string     `cbor:"12,keyasint,omitempty"`
	Joined      Origin     `cbor:"13,keyasint"`
	RemovedAt   Instant    `cbor:"14,keyasint,omitempty"`

	// QuarantineIndex is the fence of its quarantine, 0 if it is not quarantined. The node is
	// removed only after this fence is complete, so that later fences need not wait for a
	// lease of a removed node.
	QuarantineIndex uint64  `cbor:"15,keyasint,omitempty"`
	Seals           []Seal  `cbor:"16,keyasint,omitempty"` // oldest first, including lifted ones
	Predecessor     NodeID  `cbor:"17,keyasint,omitempty"` // the node whose key store it has taken over, with its key pairs
	Vote            Vote    `cbor:"18,keyasint,omitempty"` // which it waits for
	DrainedUntil    Instant `cbor:"19,keyasint,omitempty"` // when its quarantine ends by itself; 0 = never
	Region          string  `cbor:"20,keyasint,omitempty"` // where it is; "" = unknown
	Compromised     bool    `cbor:"30,keyasint,omitempty"` // an attacker controlled this removed node; from Format 5 on
	ResponderKey    []byte  `cbor:"40,keyasint,omitempty"` // DER SubjectPublicKeyInfo of the key for OCSP answers; nil = none yet
	IdentityKey     []byte  `cbor:"41,keyasint,omitempty"` // DER SubjectPublicKeyInfo whose hash is ID; nil until Settings.TLSIssuer is set
}

// ServerID identifies the node in the Raft configuration. A node with an empty data directory
// has a new incarnation and so is a new server. It must not act as the old voter, whose votes
// it has lost.
func (n *Node) ServerID() string { return string(n.ID) + "." + n.Incarnation }

// Signs reports whether the node should hold instances and may use them.
func (n *Node) Signs() bool { return n.Signer && n.Status == Member }
