package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/cluster/lease"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// roundTimeout limits one round of confirmation, or one exchange with the leader, between
// nodes that are near each other; see pace.
const roundTimeout = time.Second

// errSender refuses a question in the name of another node.
var errSender = errors.New("the sender is not who the question says")

// readPoint is a proof: a node that has applied index sees everything that was acknowledged
// before begun.
type readPoint struct {
	begun   time.Duration // lease clock, before the first message was sent
	wall    time.Time     // wall clock at the same moment
	offset  time.Duration // wall minus the leader's clock, at most a round too large; for a leader, minus the median of the voters
	index   uint64
	reports []Report
}

// newReadPoint gets a read point from the voters if this node leads, otherwise from the leader.
// A request for a lease travels with it.
func (n *Node) newReadPoint(ctx context.Context) (p readPoint, err error) {
	ctx, cancel := context.WithTimeout(ctx, n.pace().round)
	defer cancel()
	p.begun, p.wall = n.Elapsed(), n.Wall()
	lead := n.Leadership()
	switch {
	case lead.Self && lead.Ready:
		asked := n.recordLease(n.ID, lead.Term, n.askLease(lead))
		if p.index, err = n.confirmedIndex(ctx, lead.Term); err == nil {
			n.endConflict() // a majority has accepted this node's log
			grant, refused := n.grant(asked, lead.Term)
			n.takeLease(n.ID, grant, refused)
		}
		p.offset = -n.peers.clockOffset(n.ID, n.voters(), p.begun, p.wall)
		return p, err
	case lead.Self || lead.Leader == "":
		return p, ledger.ErrNotLeader
	case n.Conflict() != nil: // the leader's indexes refer to other entries
		return p, fmt.Errorf("%w: %w", ledger.ErrStale, errConflict)
	}
	req := ReadIndexReq{Nonce: rand.Text(), Report: n.report(), Lease: n.askLease(lead)}
	if c := n.View().Cluster(); c != nil {
		req.Cluster, req.Epoch = c.ID, c.Epoch
	}
	ctx, done := ledger.UnderLeader(ctx, n, lead.Leader)
	defer done()
	sent := n.Clock()
	resp, err := n.Peers.ReadIndex(ctx, lead.Leader, req)
	if err != nil {
		return p, fmt.Errorf("ask the leader for a read index: %w", err)
	}
	if resp.Nonce != req.Nonce || resp.Leader != lead.Leader || resp.Term < lead.Term {
		return p, fmt.Errorf("ask the leader for a read index: %w: the answer is not for this question", ledger.ErrStale)
	}
	took := n.Elapsed() - p.begun
	n.takeLease(lead.Leader, resp.Grant, resp.Refused)
	v := n.View()
	for i := range resp.Reports {
		r := &resp.Reports[i]
		if v.Node(r.Node) != nil { // the next leader has no report of a node that fails before its term
			n.peers.noted(r.Node, p.begun-time.Duration(max(r.AgeMS, 0))*time.Millisecond)
		}
		if r.Node == lead.Leader {
			n.compareRates(r, sent)
			// Not what the leader says: it has measured another reading of this clock, which may
			// have been set in between.
			p.offset = p.wall.Add(took).Sub(time.UnixMilli(r.WallMS))
		}
	}
	p.index, p.reports = resp.Index, resp.Reports
	return p, nil
}

// confirmedIndex returns the index that a reader must have applied in order to see
// everything that was acknowledged or shown before the call: the last command committed at
// that time. It then confirms with a round of the voters that this node led in the term in
// which it became Ready, and waits until this leader has applied the index. Entries of
// earlier leaders were applied here before this one became Ready.
//
// The term matters. A node may lose and regain leadership between two checks of
// watchLeadership. It still counts as Ready for its old term, and may not have applied what
// others acknowledged meanwhile.
func (n *Node) confirmedIndex(ctx context.Context, term uint64) (uint64, error) {
	index, err := n.committedCommand()
	if err != nil {
		return 0, err
	}
	confirmed, err := n.confirm.call(ctx)
	if err == nil && confirmed != term {
		err = fmt.Errorf("%w: it leads term %d and is not ready in it", ledger.ErrNotLeader, confirmed)
	}
	if err != nil {
		return index, err
	}
	return index, n.reach(ctx, index)
}

// HandleReadIndex answers a follower, when this node leads.
func (n *Node) HandleReadIndex(ctx context.Context, from lifecycle.NodeID, req ReadIndexReq) (ReadIndexResp, error) {
	lead := n.whenReady(ctx)
	if !lead.Self || !lead.Ready {
		return ReadIndexResp{}, ledger.ErrNotLeader
	}
	if c := n.View().Cluster(); c == nil || req.Cluster != "" && (req.Cluster != c.ID || req.Epoch != c.Epoch) {
		return ReadIndexResp{}, fmt.Errorf("%w: the question is for another cluster or epoch", ledger.ErrEpoch)
	}
	if req.Report.Node != from {
		return ReadIndexResp{}, fmt.Errorf("%w: node %s reports for node %s", errSender, from.Short(), req.Report.Node.Short())
	}
	if req.TransferTo != "" {
		return ReadIndexResp{}, n.transferForLaggard(req.Report, req.TransferTo)
	}
	n.hear(req.Report)
	asked := n.recordLease(from, lead.Term, req.Lease)
	index, err := n.confirmedIndex(ctx, lead.Term)
	if err != nil {
		return ReadIndexResp{}, err
	}
	resp := ReadIndexResp{Nonce: req.Nonce, Term: lead.Term, Leader: n.ID, Index: index, Reports: append(n.peers.reports(n.Elapsed(), n.Wall()), n.report())}
	resp.Grant, resp.Refused = n.grant(asked, lead.Term)
	return resp, nil
}

// hear records a node's report. The time of transmission makes its clock reading slightly
// wrong, by much less than the limits for which it is used.
func (n *Node) hear(r Report) {
	r.Network = nil // the leader forwards the report to all nodes, and links do not travel on the read path
	n.peers.hear(r, n.Elapsed())
	n.noteRejection(r)
}

// confirmRound proves that this node still leads, and in which term: a majority of the
// voters answers a question of this round and knows of no later term. Raft's VerifyLeader
// is not used, because it counts non-voters.
//
// ctx is the node's. A round may be decided before the last voter answers. Its report is
// still useful, so the goroutines end by themselves.
func (n *Node) confirmRound(ctx context.Context) (uint64, error) {
	begun := n.Elapsed()
	term, voters := n.raft.CurrentTerm(), n.voterServers()
	if n.raft.State() != raft.Leader {
		return 0, ledger.ErrNotLeader
	}
	own, quiet := n.confirmTerm()
	if own != term {
		return 0, ledger.ErrNotLeader
	}
	since := n.Clock().After(-quiet) // no lease of an earlier term was asked for after it
	answers := make(chan confirmation, len(voters))
	agreed, asked := 0, 0
	for _, id := range voters {
		if id == n.serverID {
			agreed++
			continue
		}
		asked++
		n.running.Go(func() { answers <- n.confirmWith(ctx, id, term) })
	}
	for ; 2*agreed <= len(voters) && asked > 0; asked-- {
		if a := <-answers; a.agrees {
			agreed++
			since = since.Later(a.since)
		}
	}
	if 2*agreed <= len(voters) || n.raft.State() != raft.Leader || n.raft.CurrentTerm() != term {
		return 0, fmt.Errorf("%w: %d of %d voters confirm term %d", ledger.ErrNotLeader, agreed, len(voters), term)
	}
	n.confirmed.Store(&confirmedTerm{term: term, begun: begun})
	if n.leaseGrants.quiet(term, since) {
		n.fences.wake()
	}
	return term, nil
}

// confirmation is the answer of a voter.
type confirmation struct {
	agrees bool
	since  lease.Reading // this voter has confirmed no earlier term after it
}

// confirmTerm returns the newest term that this node knows, and for how long it has confirmed no
// earlier one, 0 if its clock may be wrong. Every confirmation must pass through it.
func (n *Node) confirmTerm() (term uint64, quiet time.Duration) {
	term, quiet = n.voter.Confirm(func() (uint64, string) { return n.raft.CurrentTerm(), n.electorate() })
	if slices.ContainsFunc(n.voters(), func(id lifecycle.NodeID) bool { return n.rates.Against(id) != "" }) {
		quiet = 0
	}
	return term, quiet
}

// electorate names the voters and the epoch.
func (n *Node) electorate() string {
	epoch := uint64(0)
	if c := n.View().Cluster(); c != nil {
		epoch = c.Epoch
	}
	return fmt.Sprint(epoch, n.voterServers())
}

// confirmWith ends within a round.
func (n *Node) confirmWith(ctx context.Context, server raft.ServerID, term uint64) confirmation {
	node := nodeOf(server)
	if !n.peers.ask(node) {
		return confirmation{} // it has too many unanswered questions
	}
	defer n.peers.asked(node)
	ctx, cancel := context.WithTimeout(ctx, n.pace().round)
	defer cancel()
	req := ConfirmReq{Nonce: rand.Text(), Term: term, Leader: n.ID}
	sent := n.Clock()
	resp, err := n.Peers.Confirm(ctx, node, req)
	if err != nil || resp.Nonce != req.Nonce || resp.Node != node || resp.Server != string(server) || resp.Report.Node != node {
		return confirmation{}
	}
	since := n.Clock().After(-max(0, resp.Quiet))
	n.hear(resp.Report)
	n.compareRates(&resp.Report, sent)
	return confirmation{resp.Term == term, since}
}

// HandleConfirm answers a leader with the newest term that this node knows.
func (n *Node) HandleConfirm(ctx context.Context, from lifecycle.NodeID, req ConfirmReq) (ConfirmResp, error) {
	if n.closed.Load() {
		return ConfirmResp{}, ledger.ErrStopped
	}
	if req.Leader != from {
		return ConfirmResp{}, fmt.Errorf("%w: node %s asks in the name of node %s", errSender, from.Short(), req.Leader.Short())
	}
	if req.Term != 0 && n.probation.reason() != "" {
		return ConfirmResp{}, errNoVote
	}
	resp := ConfirmResp{Nonce: req.Nonce, Node: n.ID, Server: string(n.serverID), Report: n.report()}
	if req.SignAsVoter != nil {
		resp.Voter = n.signAsVoter(*req.SignAsVoter)
	}
	if req.SignMark != nil {
		resp.Mark = n.signMark(*req.SignMark)
	}
	if req.Term == 0 {
		n.links.called(from, n.Elapsed(), req.Leaderless)
		if req.Network {
			resp.Report.Network = n.networkReport()
		}
		if req.Relay != nil {
			resp.Relayed = n.relayReports(ctx, *req.Relay)
		}
		return resp, nil
	}
	resp.Term, resp.Quiet = n.confirmTerm()
	return resp, nil
}

// keepFresh renews the proof of freshness and the lease. While that fails, it looks for
// unknown members.
func (n *Node) keepFresh(ctx context.Context) {
	var failing time.Duration // since when it fails, or since it last asked for members
	for {
		n.followPace()
		n.voter.Watch(n.electorate)
		n.leaseDue.Store(true)
		next := min(n.RefreshEvery, leaseTiming(n.View()).Renew)
		if err := n.renew(ctx); err == nil {
			failing, next = 0, clock.UntilTick(next) // nodes that ask together share a round of confirmations
		} else {
			next = n.RefreshEvery / 4 // the next leader may be Ready soon
			switch now := n.Elapsed(); {
			case failing == 0:
				failing = now
			case now-failing > 4*n.RefreshEvery:
				failing = now
				n.learnMembers(ctx)
				n.stopIfRemoved(ctx)
			}
		}
		n.stopIfLeadingOldCluster()
		n.tendClock()
		n.resignIfQuarantined()
		n.watchDisks()
		changed := n.LeadershipChanged()
		wait := time.NewTimer(next)
		select {
		case <-ctx.Done():
		case <-wait.C:
		case <-changed:
		}
		wait.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// renew gets a read point and publishes it after this node has applied it.
func (n *Node) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*n.pace().round)
	defer cancel()
	p, err := n.refresh.call(ctx)
	if err != nil {
		return err
	}
	n.leaderIndex.Store(p.index)
	if err := n.reach(ctx, p.index); err != nil {
		return err
	}
	n.publish(&p)
	n.endProbation()
	n.peers.dropSeeds() // a state this new contains all members and their incarnations
	n.eligibility.reset()
	n.transport.forgetPreVotes()
	return nil
}

// publish stores the newest read point.
func (n *Node) publish(p *readPoint) {
	for {
		old := n.freshest.Load()
		if old != nil && old.begun >= p.begun {
			return
		}
		if n.freshest.CompareAndSwap(old, p) {
			n.syncedOnce.Do(func() { close(n.synced) })
			return
		}
	}
}

// reach waits until this node's FSM has published index.
func (n *Node) reach(ctx context.Context, index uint64) error {
	for n.fsm.Position().Index < index {
		select {
		case <-n.fsm.Changed(index - 1):
		case <-ctx.Done():
			return ledger.ErrBehind
		}
	}
	return nil
}

// tendClock gives up leadership if this node's clock is wrong, and moves the cluster's clock
// after a long stop.
func (n *Node) tendClock() {
	if lead := n.Leadership(); !lead.Self || !lead.Ready {
		return
	}
	if offset, off := n.clockOff(); off {
		n.Logger.Error("this leader's clock disagrees with the voters: it hands leadership over and proposes nothing; set the clock", "node", n.ID.Short(), "offset_ms", offset.Milliseconds())
		n.handOver()
		return
	}
	if why := n.rates.Outvoted(n.voters()); why != "" {
		n.Logger.Error("this leader cannot tell when a lease ends: it grants none and hands leadership over; look at this machine's clocks", "node", n.ID.Short(), "reason", why)
		n.handOver()
		return
	}
	n.catchUpClock()
}

func (n *Node) handOver() {
	if err := n.transferToAny(); err != nil {
		n.Logger.Warn("hand leadership over", "node", n.ID.Short(), "err", err)
	}
}
