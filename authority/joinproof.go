package authority

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// JoinMACKey derives the key of a join token from its secret. From format 5 on it is an Ed25519
// seed, and the state stores only the public key. Earlier formats store the key itself, so anyone
// who can read their state can use an open token.
func JoinMACKey(secret [16]byte) [32]byte { return compose.JoinSeed(secret) }

// JoinProof proves possession of a join token, and binds it to everything that the new node says
// about itself. It is an HMAC, for tokens of earlier formats, followed by an SSH signature of
// command.JoinStatement, which Apply verifies too.
func JoinProof(macKey [32]byte, clusterID string, n command.NodeRecord) []byte {
	signature, err := sshsign.SignWith(ed25519.NewKeyFromSeed(macKey[:]), command.NodeNamespace, command.JoinStatement(clusterID, n))
	if err != nil {
		panic(fmt.Errorf("sign the join request: %w", err)) // an Ed25519 key in memory cannot fail
	}
	return append(joinMAC(macKey[:], joinMessage(clusterID, n)), signature...)
}

// Proof returns the proof with which node n joins.
func (t JoinToken) Proof(n command.NodeRecord) []byte {
	return JoinProof(JoinMACKey([16]byte(t.Secret)), t.Cluster, n)
}

func joinMessage(clusterID string, n command.NodeRecord) []byte {
	return slices.Concat(binary.BigEndian.AppendUint64(nil, uint64(len(clusterID))), []byte(clusterID), command.Marshal(n))
}

func joinMAC(key, message []byte) []byte {
	m := hmac.New(sha256.New, key)
	m.Write(message)
	return m.Sum(nil)
}

// validJoinProof reports whether proof was created for n with the secret of t.
func validJoinProof(t *lifecycle.JoinToken, clusterID string, n command.NodeRecord, proof []byte) bool {
	if len(proof) < sha256.Size {
		return false
	}
	if len(t.PublicKey) > 0 {
		return state.JoinSigned(t, clusterID, n, proof[sha256.Size:])
	}
	return len(t.MACKey) == sha256.Size && hmac.Equal(joinMAC(t.MACKey, joinMessage(clusterID, n)), proof[:sha256.Size])
}

// proposedJoinToken returns the open proposal that would create a join token, or nil. It checks the
// proof, because the caller is not authenticated otherwise.
func proposedJoinToken(v *state.View, tokenID string, n command.NodeRecord, proof []byte) *lifecycle.Proposal {
	for _, p := range v.Proposals() {
		if command.Kind(p.PlanKind) != command.KindAddJoinToken {
			continue
		}
		body, _ := PlanOf(p) // Apply has opened it
		plan, ok := body.(*command.AddJoinToken)
		if ok && plan.ID == tokenID && validJoinProof(&lifecycle.JoinToken{ID: plan.ID, PublicKey: plan.PublicKey}, v.Cluster().ID, n, proof) {
			return p
		}
	}
	return nil
}

// joinSignatures returns the Header.Signatures of JoinNode for a valid proof.
func joinSignatures(t *lifecycle.JoinToken, proof []byte) [][]byte {
	if len(t.PublicKey) == 0 {
		return nil
	}
	return [][]byte{proof[sha256.Size:]}
}
