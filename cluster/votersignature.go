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
// large step of the clock. A voter signs only what it has observed itself.

// VoterSignatureReq requests a signed reading of a voter's clock.
type VoterSignatureReq struct{}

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
func (n *Node) signAsVoter() VoterSignature {
	v := n.View()
	if n.Key == nil || v.Cluster() == nil {
		return VoterSignature{}
	}
	reading := command.ClockReading{Node: n.ID, At: lifecycle.Instant(n.Wall().UnixMilli())}
	signature, err := sshsign.SignWith(n.Key, command.NodeNamespace, reading.Statement(v.Cluster()))
	if err != nil {
		n.Logger.Error("sign as a voter", "err", err)
	}
	return VoterSignature{At: reading.At, Signature: signature}
}

func (n *Node) requestVoterSignature(ctx context.Context, id lifecycle.NodeID) VoterSignature {
	if id == n.ID {
		return n.signAsVoter()
	}
	resp, err := n.Peers.Confirm(ctx, id, ConfirmReq{Nonce: rand.Text(), Leader: n.ID, SignAsVoter: new(VoterSignatureReq)})
	if err != nil {
		return VoterSignature{}
	}
	return resp.Voter
}

var errTooFewSignatures = errors.New("too few voters agree")

// collectMajority queries the voters of v concurrently, and returns when a majority has signed. It
// ignores responses with a time before earliest.
func (n *Node) collectMajority(ctx context.Context, v *state.View, earliest lifecycle.Instant) (signed []signedReading, err error) {
	ctx, cancel := context.WithTimeout(ctx, n.pace().round)
	defer cancel()
	voters := v.Voters()
	responses := make(chan *signedReading, len(voters))
	for _, voter := range voters {
		go func() {
			resp := n.requestVoterSignature(ctx, voter.ID)
			reading := command.ClockReading{Node: voter.ID, At: resp.At}
			if resp.At < earliest || resp.At > command.MaxInstant || !signedBy(voter.ID, reading.Statement(v.Cluster()), resp.Signature) {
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
	signed, err := n.collectMajority(context.Background(), v, wall.Add(-lifecycle.Hour))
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
