package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
)

const (
	// surveyKept is how long the answers of a survey are reused, because many may ask at
	// the same time.
	surveyKept = 250 * time.Millisecond
	// slowFor is how recently a node must have been heard to count as slow, and not as
	// down, if it does not answer. A stopped process is detected at once, because it
	// refuses the connection.
	slowFor = 2 * time.Second
	// lostAfter is how long a leader must not have heard a node for Status.LeaderLost.
	lostAfter = 5 * time.Second
)

// surveyor caches the last survey. It is safe for concurrent use.
type surveyor struct {
	mu      sync.Mutex // held while nodes are asked, so that simultaneous callers share the answers
	done    bool
	at      time.Duration
	answers map[lifecycle.NodeID]answer
}

// answer is a node's report about itself, or the reason why it sent none.
type answer struct {
	report  Report
	at      time.Duration // when the report arrived
	err     error
	relayed bool // err is set, but another node has fetched the report
}

// Survey asks every member for its status and returns Status. Other reports only travel
// between the leader and the followers, so without a survey a node knows little about
// others, and a node that has just stopped looks healthy. It takes a round at most.
func (n *Node) Survey(ctx context.Context) Status {
	span := requesttime.Begin(ctx, requesttime.OtherNode) // also while another caller's survey is running
	answers := n.survey.ask(ctx, n)
	span.End()
	s, now := n.Status(), n.Elapsed()
	s.Silent, s.Relayed, s.LeaderLost = map[lifecycle.NodeID]bool{}, map[lifecycle.NodeID]bool{}, lostByLeader(s)
	known := map[lifecycle.NodeID]int{}
	for i := range s.Reports {
		r := &s.Reports[i]
		known[r.Node] = i
		if r.Node == n.ID {
			r.Network = n.networkReport()
			continue
		}
		r.Network = nil // it has not been validated
		// A forwarded report may be older than this node's own information.
		r.AgeMS = (now - n.peers.noted(r.Node, now-time.Duration(r.AgeMS)*time.Millisecond)).Milliseconds()
	}
	for id, a := range answers {
		i, heard := known[id]
		slow := heard && errors.Is(a.err, context.DeadlineExceeded) && s.Reports[i].AgeMS < slowFor.Milliseconds()
		if a.err != nil && !slow {
			s.Silent[id] = true
		}
		if a.err != nil && !a.relayed {
			if at, ok := n.peers.lastSeen(id); ok && !heard { // reports are deleted when a term ends
				s.Reports = append(s.Reports, Report{Node: id, AgeMS: (now - at).Milliseconds(), StalenessMS: -1})
			}
			continue
		}
		if a.report.Network != nil {
			network := *a.report.Network // other callers share the answer
			network.Age = now - a.at
			a.report.Network = &network
		}
		if heard {
			a.report.OffsetMS = s.Reports[i].OffsetMS // as the leader has measured it
			s.Reports[i] = a.report
		} else {
			a.report.OffsetMS = a.report.WallMS - n.Wall().Add(a.at-now).UnixMilli()
			s.Reports = append(s.Reports, a.report)
		}
		if a.relayed {
			s.Relayed[id] = true
		} else {
			n.peers.noted(id, now)
		}
	}
	return s
}

// lostByLeader returns Status.LeaderLost, given the reports that the leader has forwarded.
func lostByLeader(s Status) map[lifecycle.NodeID]bool {
	lost := map[lifecycle.NodeID]bool{}
	i := slices.IndexFunc(s.Reports, func(r Report) bool { return r.Node == s.Leader })
	if i < 0 || s.Reports[i].AgeMS > slowFor.Milliseconds() {
		return lost
	}
	for _, r := range s.Reports {
		if r.AgeMS-s.Reports[i].AgeMS > lostAfter.Milliseconds() {
			lost[r.Node] = true
		}
	}
	return lost
}

func (s *surveyor) ask(ctx context.Context, n *Node) map[lifecycle.NodeID]answer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done && n.Elapsed()-s.at < surveyKept {
		return s.answers
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.pace().round) // others share the answers
	defer cancel()
	s.answers = n.askMembers(ctx)
	s.done, s.at = true, n.Elapsed()
	return s.answers
}

// askMembers returns an answer for every other member.
func (n *Node) askMembers(ctx context.Context) map[lifecycle.NodeID]answer {
	type result struct {
		id lifecycle.NodeID
		answer
	}
	members := n.otherMembers()
	results := make(chan result, len(members))
	for _, m := range members {
		go func() {
			report, err := n.probe(ctx, m.ID, true)
			results <- result{m.ID, answer{report: report, at: n.Elapsed(), err: err}}
		}()
	}
	answers := map[lifecycle.NodeID]answer{}
	collect := func(until <-chan time.Time) {
		for len(answers) < len(members) {
			select {
			case r := <-results:
				answers[r.id] = r.answer
			case <-until:
				return
			}
		}
	}
	collect(time.After(n.relayAfter()))
	relays, missing := n.chooseRelays(members, answers)
	relayed := n.askRelays(ctx, relays, missing)
	collect(nil)
	for id, a := range relayed {
		if err := answers[id].err; err != nil {
			a.err, a.relayed = err, true
			answers[id] = a
		}
	}
	return answers
}

func (n *Node) otherMembers() (members []*lifecycle.Node) {
	for _, m := range n.View().Nodes() {
		if m.ID != n.ID && m.Status != lifecycle.Removed {
			members = append(members, m)
		}
	}
	return members
}

// askReport asks one node for its report, without its links.
func (n *Node) askReport(ctx context.Context, id lifecycle.NodeID) (Report, error) {
	return n.probe(ctx, id, false)
}

// probe asks one node for its report, and records the result as the state of the link. ctx must
// allow a whole round.
func (n *Node) probe(ctx context.Context, id lifecycle.NodeID, network bool) (Report, error) {
	began := n.Elapsed()
	resp, err := n.askPeer(ctx, id, ConfirmReq{Network: network})
	n.measured(ctx, id, began, resp.Report, err)
	return resp.Report, err
}

// askPeer sends a ConfirmReq that has no term. Its callers limit their own concurrency. They do not
// share maxOpen with confirmations, which reach that limit whenever a busy leader has a far voter.
func (n *Node) askPeer(ctx context.Context, id lifecycle.NodeID, req ConfirmReq) (ConfirmResp, error) {
	req.Nonce, req.Leader = rand.Text(), n.ID
	req.Leaderless = n.Leadership().Leader == "" && n.links.isServing()
	resp, err := n.Peers.Confirm(ctx, id, req)
	if err != nil && ctx.Err() == nil { // the connection may belong to an earlier process
		resp, err = n.Peers.Confirm(ctx, id, req)
	}
	switch {
	case ctx.Err() != nil:
		return ConfirmResp{}, context.DeadlineExceeded
	case err != nil:
		return ConfirmResp{}, err
	case resp.Nonce != req.Nonce || resp.Report.Node != id:
		return ConfirmResp{}, errSender
	}
	resp.Report.Network = n.validNetwork(id, resp.Report.Network)
	return resp, nil
}
