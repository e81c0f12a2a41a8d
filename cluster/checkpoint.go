package cluster

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// keepCheckpoints compares the states of the voters. The leader marks an index, collects
// the voters' digests at that index, and records the digest that a majority including
// itself has. A node with another digest stops when it applies the record. A leader in the
// minority stops itself. The record carries those voters' signatures.
func (n *Node) keepCheckpoints(ctx context.Context) {
	for {
		every := lifecycle.DefaultSettings().CheckpointEvery
		if c := n.View().Cluster(); c != nil {
			every = c.Settings.CheckpointEvery
		}
		t := time.NewTimer(time.Duration(every) * time.Millisecond)
		select {
		case <-ctx.Done():
			t.Stop()
			return
		case <-t.C:
		}
		if l := n.Leadership(); l.Self && l.Ready && n.View().Cluster() != nil {
			n.checkpoint(ctx)
		}
	}
}

func (n *Node) checkpoint(ctx context.Context) {
	if v := n.View(); n.differs.Swap(false) || v.Confirmed().Index == 0 || v.Position().Index > v.Confirmed().Index+1 {
		// If the only entry after the confirmed mark is its record, nothing has changed, except
		// in a state that was altered.
		n.proposeSystem(&command.MarkCheckpoint{})
	}
	mark := n.View().Mark()
	if mark.Index == n.View().Confirmed().Index {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*n.pace().round)
	defer cancel()
	for range 20 {
		if _, err := n.confirm.call(ctx); err != nil {
			return
		}
		if n.compare(ctx, mark) {
			return
		}
		select {
		case <-ctx.Done():
			return // too few voters have come to the mark; the next tick marks again
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// compare counts the voters with each digest at the mark. done is true if there is nothing
// to wait for.
func (n *Node) compare(ctx context.Context, mark state.Mark) (done bool) {
	voters := n.voters()
	agree, differ := []lifecycle.NodeID{n.ID}, map[string]int{}
	for _, r := range n.peers.reports(n.Elapsed(), n.Wall()) {
		if r.Node == n.ID || r.Mark.Index != mark.Index || !slices.Contains(voters, r.Node) {
			continue
		}
		if r.Mark.LogSize == mark.LogSize && bytes.Equal(r.Mark.Root, mark.Root) && bytes.Equal(r.Mark.Digest, mark.Digest) {
			agree = append(agree, r.Node)
			continue
		}
		n.Logger.Error("a node's state differs from this leader's", "node", r.Node.Short(), "index", mark.Index)
		differ[fmt.Sprintf("%d %x %x", r.Mark.LogSize, r.Mark.Root, r.Mark.Digest)]++
	}
	for other, count := range differ {
		if 2*count > len(voters) {
			n.outvoted(mark, other)
			return true
		}
	}
	record := checkpointAt(mark)
	record.Voters = agree
	var signatures [][]byte
	if c := n.View().Cluster(); 2*len(agree) > len(voters) && n.Key != nil {
		signatures = n.signCheckpoint(ctx, c, record)
	}
	if 2*len(record.Voters) <= len(voters) {
		return false
	}
	n.proposeSystem(record, signatures...)
	return true
}

// outvoted stops a leader whose state differs from that of the majority.
func (n *Node) outvoted(mark state.Mark, others string) {
	if err := n.transferToAny(); err != nil {
		n.Logger.Warn("hand leadership over before stopping", "err", err)
	}
	n.Fatal(&state.Divergence{Index: mark.Index, What: "state", Mine: fmt.Sprintf("%d %x %x", mark.LogSize, mark.Root, mark.Digest), Ours: others})
}
