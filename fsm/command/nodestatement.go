package command

import (
	"crypto/sha256"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// NodeStatement returns the text that a node signs, in NodeNamespace, to authorize a command
// about itself. The signature becomes invalid as soon as the base row changes.
func NodeStatement(cluster string, base lifecycle.StatementBase, body Body) []byte {
	return fmt.Appendf(nil, "chancery-node/1\ncluster: %s\nepoch: %d\nkind: %s\nbase: %d %x\nbody-sha256: %x\n",
		cluster, base.Epoch, body.Kind(), base.Revision, base.Digest, sha256.Sum256(Marshal(body)))
}

// JoinStatement returns the text that a new node signs, in NodeNamespace, with the key of its join
// token. It needs no epoch or base, because a token works once and a new epoch deletes all tokens.
func JoinStatement(cluster string, node NodeRecord) []byte {
	return fmt.Appendf(nil, "chancery-join/1\ncluster: %s\nnode-sha256: %x\n", cluster, sha256.Sum256(Marshal(node)))
}
