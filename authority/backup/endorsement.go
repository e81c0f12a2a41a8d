package backup

import (
	"crypto"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/sshsign"
)

const (
	endorsementNamespace = "chancery-endorsement"

	// maxEndorsements keeps a lineage within the size limit of a join response. A lineage grows by one
	// with each generation of nodes, and not with each node.
	maxEndorsements = 200
)

// An Endorsement is a signed statement that a node joined a cluster. The signer is the leader that
// admitted the node or, for a cluster's first node, the key derived from the bootstrap secret.
type Endorsement struct {
	Node      lifecycle.NodeID  `json:"node"`
	Joined    lifecycle.Instant `json:"joined"`
	Signature string            `json:"signature"` // an armored SSH signature, which contains the signer's key
}

func (e Endorsement) statement(cluster string) []byte {
	return fmt.Appendf(nil, "chancery-endorsement/1\ncluster: %s\nnode: %s\njoined: %d\n", cluster, e.Node, e.Joined)
}

// A Lineage is a chain of endorsements, oldest first, in which each endorsed node has signed the next.
// A node puts its lineage in its backups, so that a kit can verify a node that it has never seen.
type Lineage []Endorsement

// Extend returns the lineage of a new node. key belongs to the owner of l, which is not modified.
func (l Lineage) Extend(key crypto.Signer, cluster string, node lifecycle.NodeID, joined lifecycle.Instant) (Lineage, error) {
	e := Endorsement{Node: node, Joined: joined}
	signature, err := sshsign.SignWith(key, endorsementNamespace, e.statement(cluster))
	if err != nil {
		return nil, fmt.Errorf("endorse node %s: %w", node.Short(), err)
	}
	e.Signature = string(signature)
	newest := l[max(0, len(l)-maxEndorsements+1):]
	return slices.Concat(newest, Lineage{e}), nil
}

// Proves reports whether node is one of the trusted keys, or descends from one through nodes that all
// joined after since. An older endorsement proves nothing, because its node may have been removed.
func (l Lineage) Proves(cluster string, node lifecycle.NodeID, trusted []lifecycle.NodeID, since lifecycle.Instant) bool {
	for _, e := range slices.Backward(l) {
		if slices.Contains(trusted, node) {
			return true
		}
		if e.Node != node || e.Joined <= since {
			return false
		}
		key, err := sshsig.Signer(endorsementNamespace, e.statement(cluster), []byte(e.Signature))
		if err != nil || key.SPKIHash() == "" {
			return false
		}
		node = lifecycle.NodeID(key.SPKIHash())
	}
	return slices.Contains(trusted, node)
}
