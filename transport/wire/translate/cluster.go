package translate

import (
	"cmp"
	"crypto/rand"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	register(wire.PathCluster, (*builder).setCluster)
	register(wire.PathConfirmRecovery, (*builder).confirmRecovery)
	register(wire.PathJoinTokens, (*builder).createJoinToken)
	register(wire.PathPromote, (*builder).promote)
	register(wire.PathDemote, (*builder).demote)
	register(wire.PathQuarantine, (*builder).releaseNode)
	register(wire.PathRemoveNode, (*builder).removeNode)
	register(wire.PathUnseal, (*builder).unseal)
	register(wire.PathAcknowledgeLoss, (*builder).acknowledgeLoss)
}

func (b *builder) setCluster() command.Body {
	in := request[wire.SetCluster](b)
	return &command.SetSettings{Settings: in.Settings, Kit: in.Kit}
}

func (b *builder) confirmRecovery() command.Body {
	return &command.ConfirmRecovery{Epoch: b.inputs.Epoch, Comment: request[wire.ConfirmRecovery](b).Comment}
}

func (b *builder) createJoinToken() command.Body {
	in := request[wire.CreateJoinToken](b)
	secret := new([16]byte)
	rand.Read(secret[:])
	c := &command.AddJoinToken{ID: compose.NewTokenID(), PublicKey: compose.JoinPublicKey(compose.JoinSeed(*secret)), Place: lifecycle.Place{Signer: in.Signer},
		ExpiresAt: b.expiry(planned[command.AddJoinToken](b).ExpiresAt, cmp.Or(in.TTL, compose.JoinTokenTTL))}
	switch {
	case in.Voter:
		c.Place.Vote = lifecycle.VoteSoon
	case in.Spare:
		c.Place.Vote = lifecycle.VoteSpare
	}
	if name := cmp.Or(in.Replace, in.Adopt); name != "" {
		c.Place = compose.Replacing(c.Place, b.node(name), *base[command.NodeBase](b), in.Adopt != "")
	}
	b.out.JoinSecret, b.out.Signature.TokenID, b.out.Signature.Verifier = secret, c.ID, c.PublicKey
	return c
}

func (b *builder) promote() command.Body {
	in, old := request[wire.Promote](b), base[command.NodeBase](b)
	return &command.SetNodeRoles{ID: b.node(b.name), Voter: old.Voter || in.Voter, Signer: old.Signer || in.Signer}
}

func (b *builder) demote() command.Body {
	return &command.SetNodeRoles{ID: b.node(b.name), Signer: base[command.NodeBase](b).Signer}
}

// releaseNode is the only request to the quarantine route that needs a signature.
func (b *builder) releaseNode() command.Body {
	in := request[wire.Quarantine](b)
	b.require(in.Release)
	return &command.SetNodeStatus{ID: b.node(b.name), Status: lifecycle.Member, Reason: in.Reason}
}

func (b *builder) removeNode() command.Body {
	in := request[wire.RemoveNode](b)
	return &command.SetNodeStatus{ID: b.node(b.name), Status: lifecycle.Removed, Reason: in.Reason, Lost: in.Lost, Compromised: in.Compromised}
}

func (b *builder) unseal() command.Body {
	in, plan := request[wire.Unseal](b), planned[command.LiftSeal](b)
	if in.ID == "" {
		b.selects(func(s *command.Selection) bool { return slices.Equal(s.Names, []string{plan.ID}) })
	}
	return &command.LiftSeal{Node: b.node(b.name), ID: cmp.Or(in.ID, plan.ID), Reason: in.Reason}
}

func (b *builder) acknowledgeLoss() command.Body {
	return &command.AcknowledgeJournalLoss{Node: b.node(b.name), Comment: request[wire.AcknowledgeJournalLoss](b).Comment}
}
