package bootstrap

// State says whether a node belongs to a cluster.
type State string

// The states of a node.
const (
	// Blank means that the node has no trace of any cluster.
	Blank State = "blank"
	// Joining means that the node is creating or joining a cluster, or has not received its state yet.
	Joining State = "joining"
	// Used means that the node is not a member, but has keys, backups or data of a cluster.
	Used State = "used"
	// Member means that the node runs as a member of a cluster.
	Member State = "member"
)

// Config is the configuration on which all peers must agree before a cluster is created.
type Config struct {
	Name     string `json:"name"`
	Peers    Peers  `json:"peers"`
	AdminKey string `json:"admin_key"` // SHA-256 of the first admin's SubjectPublicKeyInfo

	Kit string `json:"kit,omitempty"` // fingerprint of the public kit file; empty if the node has none
}

// Request asks a node for its Status.
type Request struct {
	// From is the address of the node that asks. It is empty for an admin.
	From Address `json:"from,omitempty"`
	// Resume is the ID of the join token that the node was using when it was interrupted.
	Resume string `json:"resume,omitempty"`
}

// Status is a node's response to a Request.
type Status struct {
	State    State   `json:"state"`
	NodeName string  `json:"node_name"`
	Address  Address `json:"address"`

	// Set by nodes that are not members.
	Process string `json:"process,omitempty"` // random, so that a node can recognize its own response
	Config  Config `json:"config,omitzero"`
	Reason  string `json:"reason,omitempty"` // why the node is waiting

	// Set by members.
	ClusterID string `json:"cluster_id,omitempty"`
	// Invitation is the join token of Request.From without its secret, if that token is still usable.
	Invitation string  `json:"invitation,omitempty"`
	Voters     []Voter `json:"voters,omitempty"`
	CABundle   string  `json:"ca_bundle,omitempty"`
	// Nonvoters are the members that have no vote and wait for none, for example after a demotion.
	Nonvoters []Address `json:"nonvoters,omitempty"`
}

// Voter is a member that votes and signs.
type Voter struct {
	Address Address `json:"address"`
	API     string  `json:"api"`
}

// Response is the outcome of asking one peer.
type Response struct {
	Peer   Address
	Status Status // valid if Err is nil
	Err    error
}
