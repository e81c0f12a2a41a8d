package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// Node is a member of the cluster.
type Node struct {
	Name         string               `json:"node"`
	ID           string               `json:"id"`
	Incarnation  string               `json:"incarnation"`
	Status       lifecycle.NodeStatus `json:"status"`
	Roles        []string             `json:"roles"` // voter, signer
	Leader       bool                 `json:"leader"`
	Addrs        lifecycle.Addrs      `json:"addrs"`
	Region       string               `json:"region,omitempty"`
	Version      string               `json:"version"`
	Driver       string               `json:"driver"`
	Algorithms   []string             `json:"algorithms,omitempty"` // algorithms of its key store; missing = unknown
	MaxFormat    uint64               `json:"max_format"`
	Joined       Origin               `json:"joined"`
	DrainedUntil Time                 `json:"drained_until,omitempty"` // when its quarantine ends by itself
	RemovedAt    Time                 `json:"removed_at"`
	Compromised  bool                 `json:"compromised,omitempty"` // it was removed because an attacker controlled it
	Seals        []Seal               `json:"seals,omitempty"`
	Fence        *Reached             `json:"fence,omitempty"`        // of its quarantine: since when it has certainly stopped signing
	KeyPairs     int                  `json:"key_pairs,omitempty"`    // it has; only in the answer about one node
	ToTakeOver   int                  `json:"to_take_over,omitempty"` // key pairs of the node before it that it has not bound yet; likewise
	Position     *Position            `json:"position,omitempty"`

	// Readiness is set only when a node describes itself, and not in lists.
	Readiness *Readiness `json:"readiness,omitempty"`
}

// CreateJoinToken asks for a token with which one node can join.
type CreateJoinToken struct {
	TTL     lifecycle.Milliseconds `json:"ttl,omitempty"`     // 0 = 10 min
	Replace string                 `json:"replace,omitempty"` // a node whose roles the new one gets, and which is then removed
	Adopt   string                 `json:"adopt,omitempty"`   // likewise, if the new node also has its HSM: the key pairs keep their kids
	Voter   bool                   `json:"voter,omitempty"`   // the new node gets a vote once it has caught up
	Signer  bool                   `json:"signer,omitempty"`  // it holds instances and signs
	Spare   bool                   `json:"spare,omitempty"`   // it gets the vote of a voter that does not answer for 15 minutes
}

// JoinToken contains the secret, which is shown only once.
type JoinToken struct {
	ID        string   `json:"id"`
	Token     string   `json:"token"`   // contains the CA's hash and addresses; empty for a repeated request
	Command   string   `json:"command"` // to run on the new machine; without the token
	ExpiresAt Time     `json:"expires_at"`
	RequestID string   `json:"request_id"`
	Position  Position `json:"position"`

	// Approval is set if the token needs approval. It works once that operation's proposal is executed, and
	// then expires later by the time that it has waited.
	Approval *Operation `json:"approval,omitempty"`
}

// Promote gives roles to a node. A false field changes nothing.
type Promote struct {
	Voter  bool `json:"voter,omitempty"`
	Signer bool `json:"signer,omitempty"`
}

// Demote takes a node's vote away. The node stays a member, and a signer if it is one.
type Demote struct{}

// Quarantine stops a node from signing. With release, it ends the quarantine.
type Quarantine struct {
	Reason  string `json:"reason,omitempty"`
	Release bool   `json:"release,omitempty"`
	// Drain ends the quarantine after this time. The node does not lead meanwhile.
	Drain lifecycle.Milliseconds `json:"drain,omitempty"`
}

// Seal is an order, given on a node's own machine, not to sign.
type Seal struct {
	ID       string `json:"id"`
	Key      string `json:"key,omitempty"` // "" = every key
	Reason   string `json:"reason"`
	At       Time   `json:"at"`
	By       string `json:"by"`
	LiftedAt Time   `json:"lifted_at"` // null = it is in force
	LiftedBy string `json:"lifted_by,omitempty"`
}

// Unseal allows a sealed node to sign again.
type Unseal struct {
	ID     string `json:"id,omitempty"` // "" = the only one
	Reason string `json:"reason"`
}

// RemoveNode removes a quarantined node from the cluster. lost says that its key store is
// lost too.
type RemoveNode struct {
	Lost   bool   `json:"lost,omitempty"`
	Reason string `json:"reason,omitempty"`

	// Compromised takes the node's CA out of the bundle at once, even if the node was removed earlier.
	// It revokes nothing: see NodeExposure.
	Compromised bool `json:"compromised,omitempty"`
}

// Rebuild allows a node with an empty data directory to return as a new incarnation.
type Rebuild struct {
	Reason string `json:"reason,omitempty"`
}

// TransferLeader makes another node the leader. Without a target, Raft chooses one.
type TransferLeader struct {
	Target string `json:"target,omitempty"`
}

// Cluster has the settings that are the same on all nodes. Its ETag is the revision in
// quotes.
type Cluster struct {
	ID       string             `json:"id"`
	Name     string             `json:"name"`
	Epoch    uint64             `json:"epoch"`
	Format   uint64             `json:"format"`
	Revision uint64             `json:"revision"`
	Settings lifecycle.Settings `json:"settings"`
	CABundle string             `json:"ca_bundle"` // PEM, the CA instances of all members; the file for --ca
	Created  Origin             `json:"created"`
	Gossip   *GossipKey         `json:"gossip_key,omitempty"`  // nil = the first one
	ACME     *GossipKey         `json:"acme_secret,omitempty"` // nil = no issuer has used ACME yet
	Position Position           `json:"position"`

	// JoinPending is set while a join token is neither used nor expired.
	JoinPending bool `json:"join_pending,omitempty"`

	Kit *lifecycle.Kit `json:"kit,omitempty"` // nil = no offline kit has been recorded

	// FormerKitKeys has the backup recipient and the hash of the recovery key of each replaced kit.
	FormerKitKeys []string `json:"former_kit_keys,omitempty"`

	// SharedByDefault lists the algorithms with which a new key that verifiers pin is shared by default.
	SharedByDefault []lifecycle.Algorithm `json:"shared_by_default,omitempty"`
}

// GossipKey identifies a secret that the members share: the gossip key, or that of ACME
// clients.
type GossipKey struct {
	Generation uint64 `json:"generation"` // rotations so far
	Digest     []byte `json:"digest"`
	Rotated    Origin `json:"rotated"`
}

// ConfirmRecovery says that no right was withdrawn that the cluster lost with most of its
// nodes. Keys sign again.
type ConfirmRecovery struct {
	Comment string `json:"comment,omitempty"`
}

// RotateGossipKey makes the leader choose a new gossip key.
type RotateGossipKey struct{}

// RaiseFormat allows the cluster to write log entries that older versions cannot read.
type RaiseFormat struct{}

// SetCluster replaces the settings. It needs If-Match.
type SetCluster struct {
	Settings lifecycle.Settings `json:"settings"`
	Comment  string             `json:"comment,omitempty"` // the reason, for those who approve the change
	Kit      *lifecycle.Kit     `json:"kit,omitempty"`     // records the offline kit; nil = keep the current record
}
