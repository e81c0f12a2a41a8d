package diff

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

const newNode = "a node that was removed joins as a new one"

func (c *comparison) node(was, is *lifecycle.Node) {
	ch := Change{}
	acts := func(kinds ...string) []Act { return c.is.acts(string(is.ID), kinds...) }
	switch {
	case is == nil:
		ch = Change{Subject: "node " + was.Name, What: gone, Next: typed("node", "token", "--print-command"), Note: newNode}
	case was == nil && is.Status == lifecycle.Removed:
		ch = Change{What: "joined and was removed again", Acts: origin(is.Joined)}
	case was == nil:
		ch = Change{What: "joined", Acts: origin(is.Joined), Next: typed("node", "remove", is.Name), Note: newNode}
	case is.Status == lifecycle.Removed && was.Status != lifecycle.Removed:
		ch = Change{What: "was removed", Acts: acts(state.EventNodeRemoved), Next: typed("node", "token", "--print-command"), Note: newNode}
	case is.Status == lifecycle.Quarantined && was.Status == lifecycle.Member && c.givenUp(is.ID):
		ch = Change{What: "was given up by a recovery", Acts: c.is.acts("", state.EventEpochChanged), Next: typed("node", "remove", is.Name, "--lost", "--plan")}
	case is.Status == lifecycle.Quarantined && was.Status == lifecycle.Member && is.DrainedUntil != 0:
		ch = Change{What: "was drained until " + is.DrainedUntil.String(), Acts: acts(state.EventNodeQuarantined), Undo: typed("node", "resume", is.Name)}
	case is.Status == lifecycle.Quarantined && was.Status == lifecycle.Member:
		ch = Change{What: "was quarantined", Acts: acts(state.EventNodeQuarantined), Undo: typed("node", "quarantine", is.Name, "--release")}
	case is.Status == lifecycle.Member && was.Status == lifecycle.Quarantined:
		ch = Change{What: "is not quarantined any more", Acts: acts(state.EventNodeReadmitted), Undo: typed("node", "quarantine", is.Name)}
	}
	if ch.What != "" {
		if ch.Subject == "" {
			ch.Subject = "node " + is.Name
		}
		c.add(ch)
	}
	if was != nil && is != nil && is.Status != lifecycle.Removed {
		c.roles(was, is)
		c.seals(was, is)
	}
}

// givenUp reports whether the present epoch began without the node.
func (c *comparison) givenUp(id lifecycle.NodeID) bool {
	r := c.is.cluster.Recovery
	return r != nil && slices.Contains(r.Gone, id)
}

func (c *comparison) roles(was, is *lifecycle.Node) {
	for _, r := range []struct {
		role    string
		was, is bool
	}{{"voter", was.Voter, is.Voter}, {"signer", was.Signer, is.Signer}} {
		ch := Change{Subject: "node " + is.Name, Acts: c.is.acts(string(is.ID), state.EventNodeRolesChanged)}
		switch {
		case r.is && !r.was && r.role == "voter":
			ch.What, ch.Note = "became a voter", "chancery node demote takes the vote away"
		case r.is && !r.was:
			ch.What, ch.Note = "became a "+r.role, "only chancery node remove ends that"
		case r.was && !r.is && !c.givenUp(is.ID):
			ch.What, ch.Undo = "is no "+r.role+" any more", typed("node", "promote", is.Name, "--"+r.role)
		default:
			continue
		}
		c.add(ch)
	}
}

func (c *comparison) seals(was, is *lifecycle.Node) {
	for _, s := range is.Seals {
		old := was.Seal(s.ID)
		switch {
		case s.LiftedAt == 0 && old == nil:
			c.add(Change{Subject: "node " + is.Name, What: "was sealed on its own machine: " + s.Reason, Acts: []Act{{At: wire.Time(s.At), By: s.By}},
				Next: typed("unseal", is.Name, "--id", s.ID, "--reason", "the machine was looked at")})
		case s.LiftedAt != 0 && old != nil && old.LiftedAt == 0:
			c.add(Change{Subject: "node " + is.Name, What: "was unsealed", Acts: []Act{{At: wire.Time(s.LiftedAt), By: s.LiftedBy}}, Undo: typed("node", "quarantine", is.Name)})
		}
	}
}
