package client

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/transport/wire"
)

// VerifyTransportKey checks that the node with the ID t.NodeID has signed t.TransportKey for this
// transfer. Call it before you wrap a private key. If nodes is not empty, the node must be one of
// them, by name or ID.
//
// The server says which ID belongs to a name, so only a complete ID protects against a compromised
// server that presents itself as the node.
func VerifyTransportKey(t *wire.Transfer, nodes ...string) error {
	if len(nodes) > 0 && !slices.ContainsFunc(nodes, func(node string) bool { return isNode(node, t.Node, t.NodeID) }) {
		return fmt.Errorf("the server asks for %s version %d to be sent to node %s (%s), which you did not select: check chancery status", t.Key, t.Version, t.Node, t.NodeID)
	}
	if !transportKeySigned(t) {
		return fmt.Errorf("node %s has not signed its transport key for %s version %d, so the request was modified or a node is compromised: "+
			"check chancery status, then cancel the request and create a new one", t.Node, t.Key, t.Version)
	}
	return nil
}

func transportKeySigned(t *wire.Transfer) bool {
	a := t.Announcement
	id, err := hex.DecodeString(t.ID)
	if a == nil || err != nil || len(id) != len(lifecycle.CKAID{}) || len(a.Digest) != sha256.Size {
		return false
	}
	base := lifecycle.StatementBase{Epoch: a.Epoch, Revision: a.Revision, Digest: [sha256.Size]byte(a.Digest)}
	ref := command.TransferRef{Key: lifecycle.KeyID(t.Key), Version: t.Version, Node: lifecycle.NodeID(t.NodeID), ID: lifecycle.CKAID(id)}
	statement := command.NodeStatement(a.Cluster, base, &command.AnnounceTransportKey{TransferRef: ref, SPKI: t.TransportKey})
	key, err := sshsig.Signer(command.NodeNamespace, statement, []byte(a.Signature))
	return err == nil && t.NodeID != "" && key.SPKIHash() == t.NodeID
}

// isNode reports whether a user's selector is a node's name or a prefix of its ID. A complete ID
// never matches a name.
func isNode(selector, name, id string) bool {
	return selector == name && lifecycle.CheckNodeID(lifecycle.NodeID(selector)) != nil || len(selector) >= 8 && strings.HasPrefix(id, selector)
}
