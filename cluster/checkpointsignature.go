package cluster

import (
	"context"
	"crypto/rand"
	"sync"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// MarkSignatureReq requests a node's signature over its own state at a MarkCheckpoint entry. It
// requires format 5.
type MarkSignatureReq struct {
	Index    uint64 `json:"index"`
	Snapshot bool   `json:"snapshot,omitempty"` // sign the snapshot instead of the checkpoint
}

// MarkSignature is the response to a MarkSignatureReq.
type MarkSignature struct {
	Signature []byte `json:"signature,omitempty"` // nil if the node has no values for that mark
	Pending   bool   `json:"pending,omitempty"`   // the node expects to sign the snapshot later
}

// checkpointAt returns the checkpoint for a mark, without voters.
func checkpointAt(mark state.Mark) *command.RecordCheckpoint {
	return &command.RecordCheckpoint{MarkIndex: mark.Index, LogSize: mark.LogSize, Root: mark.Root, Digest: mark.Digest}
}

// signMark signs only values that this node computed itself.
func (n *Node) signMark(req MarkSignatureReq) MarkSignature {
	if req.Snapshot {
		return n.snapshotSignature(req.Index)
	}
	v := n.View()
	if n.Key == nil || v.Cluster() == nil || v.Mark().Index != req.Index {
		return MarkSignature{}
	}
	signature, err := sshsign.SignWith(n.Key, command.NodeNamespace, checkpointAt(v.Mark()).Statement(v.Cluster()))
	if err != nil {
		n.Logger.Error("sign a checkpoint", "index", req.Index, "err", err)
	}
	return MarkSignature{Signature: signature}
}

// collectMarkSignatures queries nodes concurrently, and omits those that do not respond with either
// a valid signature over statement or none.
func (n *Node) collectMarkSignatures(ctx context.Context, nodes []lifecycle.NodeID, req MarkSignatureReq, statement []byte) map[lifecycle.NodeID]MarkSignature {
	ctx, cancel := context.WithTimeout(ctx, n.pace().round)
	defer cancel()
	var (
		wg        sync.WaitGroup
		mu        sync.Mutex // protects responses
		responses = map[lifecycle.NodeID]MarkSignature{}
	)
	for _, id := range nodes {
		wg.Go(func() {
			resp, ok := n.requestMarkSignature(ctx, id, req)
			if !ok || resp.Signature != nil && !signedBy(id, statement, resp.Signature) {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			responses[id] = resp
		})
	}
	wg.Wait()
	return responses
}

func (n *Node) requestMarkSignature(ctx context.Context, id lifecycle.NodeID, req MarkSignatureReq) (MarkSignature, bool) {
	if id == n.ID {
		return n.signMark(req), true
	}
	resp, err := n.Peers.Confirm(ctx, id, ConfirmReq{Nonce: rand.Text(), Leader: n.ID, SignMark: &req})
	return resp.Mark, err == nil
}

func signedBy(id lifecycle.NodeID, statement, signature []byte) bool {
	key, err := sshsig.Signer(command.NodeNamespace, statement, signature)
	return err == nil && lifecycle.NodeID(key.SPKIHash()) == id
}

// signCheckpoint collects the signatures of c.Voters, and removes the voters that did not sign.
func (n *Node) signCheckpoint(ctx context.Context, cluster *lifecycle.Cluster, c *command.RecordCheckpoint) (signatures [][]byte) {
	responses := n.collectMarkSignatures(ctx, c.Voters, MarkSignatureReq{Index: c.MarkIndex}, c.Statement(cluster))
	var signers []lifecycle.NodeID
	for _, id := range c.Voters {
		if signature := responses[id].Signature; signature != nil {
			signers, signatures = append(signers, id), append(signatures, signature)
		}
	}
	c.Voters = signers
	return signatures
}
