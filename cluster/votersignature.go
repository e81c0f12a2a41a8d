package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// Under signed_changes=required, Apply demands the signatures of a majority of the voters for a
// large step of the clock, and for moving a vote to a spare. A voter signs only what it has observed itself.

// VoterSignatureReq requests a voter's signature. With Silent and Spare it is for the move of a
// vote, and without them for a reading of the voter's clock.
type VoterSignatureReq struct {
	Silent lifecycle.NodeID `json:"silent,omitempty"`
	Spare  lifecycle.NodeID `json:"spare,omitempty"`
}

func (req VoterSignatureReq) movesVote() bool { return req != VoterSignatureReq{} }

// statement returns the text that the voter of a reading signs, or nil if v lacks one of the nodes.
func (req VoterSignatureReq) statement(v *state.View, r command.ClockReading) []byte {
	if !req.movesVote() {
		return r.Statement(v.Cluster())
	}
	silent, spare := v.Node(req.Silent), v.Node(req.Spare)
	if silent == nil || spare == nil {
		return nil
	}
	return command.VoteMoveStatement(v.Cluster(), silent, spare)
}

// VoterSignature is the response to a VoterSignatureReq.
type VoterSignature struct {
	At        lifecycle.Instant `json:"at,omitempty"` // the voter's clock
	Signature []byte            `json:"signature,omitempty"`
}

// signedReading is a VoterSignature that has been verified.
type signedReading struct {
	command.ClockReading
	signature []byte
}

// signAsVoter returns the zero value if this node does not agree.
func (n *Node) signAsVoter(req VoterSignatureReq) VoterSignature {
	v := n.View()
	if n.Key == nil || v.Cluster() == nil {
		return VoterSignature{}
	}
	if req.movesVote() && !n.silence.longEnough(req.Silent, n.Elapsed()) {
		return VoterSignature{}
	}
	reading := command.ClockReading{Node: n.ID, At: lifecycle.Instant(n.Wall().UnixMilli())}
	statement := req.statement(v, reading)
	if statement == nil {
		return VoterSignature{}
	}
	signature, err := sshsign.SignWith(n.Key, command.NodeNamespace, statement)
	if err != nil {
		n.Logger.Error("sign as a voter", "err", err)
	}
	return VoterSignature{At: reading.At, Signature: signature}
}

func (n *Node) requestVoterSignature(ctx context.Context, id lifecycle.NodeID, req VoterSignatureReq) VoterSignature {
	if id == n.ID {
		return n.signAsVoter(req)
	}
	resp, err := n.Peers.Confirm(ctx, id, ConfirmReq{Nonce: rand.Text(), Leader: n.ID, SignAsVoter: &req})
	if err != nil {
		return VoterSignature{}
	}
	return resp.Voter
}

var errTooFewSignatures = errors.New("too few voters agree")

// collectMajority queries the voters of v concurrently, and returns when a majority has signed. It
// ignores responses with a time before earliest.
func (n *Node) collectMajority(ctx context.Context, v *state.View, req VoterSignatureReq, earliest lifecycle.Instant) (signed []signedReading, err error) {
	ctx, cancel := context.WithTimeout(ctx, n.pace().round)
	defer cancel()
	voters := v.Voters()
	responses := make(chan *signedReading, len(voters))
	for _, voter := range voters {
		go func() {
			if req.movesVote() && voter.Distrusted() { // Apply would not count its signature
				responses <- nil
				return
			}
			resp := n.requestVoterSignature(ctx, voter.ID, req)
			reading := command.ClockReading{Node: voter.ID, At: resp.At}
			if resp.At < earliest || resp.At > command.MaxInstant || !signedBy(voter.ID, req.statement(v, reading), resp.Signature) {
				responses <- nil
				return
			}
			responses <- &signedReading{reading, resp.Signature}
		}()
	}
	for range voters {
		if r := <-responses; r != nil {
			signed = append(signed, *r)
		}
		if 2*len(signed) > len(voters) {
			return signed, nil
		}
	}
	return nil, fmt.Errorf("%w: %d of %d signed", errTooFewSignatures, len(signed), len(voters))
}

// advanceSignedClock proposes AdvanceClock with signed readings. It leaves out clocks that are far
// behind, because one of them in the smallest majority would decide the median.
func (n *Node) advanceSignedClock(v *state.View, wall lifecycle.Instant) {
	signed, err := n.collectMajority(context.Background(), v, VoterSignatureReq{}, wall.Add(-lifecycle.Hour))
	if err != nil {
		n.Logger.Debug("collect clock readings", "err", err)
		return
	}
	c, signatures := new(command.AdvanceClock), [][]byte(nil)
	for _, r := range signed {
		c.Readings, signatures = append(c.Readings, r.ClockReading), append(signatures, r.signature)
	}
	n.proposeSystem(c, signatures...)
}

// SignVoteMove implements ledger.Membership.
func (n *Node) SignVoteMove(ctx context.Context, v *state.View, silent, spare lifecycle.NodeID) ([][]byte, error) {
	signed, err := n.collectMajority(ctx, v, VoterSignatureReq{Silent: silent, Spare: spare}, 0)
	if err != nil {
		return nil, err
	}
	var signatures [][]byte
	for _, r := range signed {
		signatures = append(signatures, r.signature)
	}
	return signatures, nil
}
