// Package nodesign signs the commands that a node proposes about itself. The signature goes into
// command.Header.Signatures, and Apply verifies it while signed_changes is required.
package nodesign

import (
	"crypto"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// Sign signs a command with a node's identity key. The signature is valid until the row that the
// command changes differs from the one in v. Sign returns nil if the command needs no signature, or
// the cluster's format has none.
func Sign(key crypto.Signer, v *state.View, body command.Body) ([]byte, error) {
	base, _, ok := v.StatementBase(body)
	if !ok {
		return nil, nil
	}
	return SignBase(key, v.Cluster().ID, base, body)
}

// SignBase is Sign for a node that has obtained the base from another node.
func SignBase(key crypto.Signer, cluster string, base lifecycle.StatementBase, body command.Body) ([]byte, error) {
	signature, err := sshsign.SignWith(key, command.NodeNamespace, command.NodeStatement(cluster, base, body))
	if err != nil {
		return nil, fmt.Errorf("sign %s: %w", body.Kind(), err)
	}
	return signature, nil
}
