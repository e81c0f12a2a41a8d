package cluster

import (
	"context"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// linkTo returns the link that a member reports, without sending a request.
func (m *member) linkTo(peer *member) LinkReport {
	for _, k := range m.node.Load().networkReport().Links {
		if k.Peer == peer.id {
			return k
		}
	}
	return LinkReport{}
}

func reportOf(s Status, m *member) Report {
	if i := slices.IndexFunc(s.Reports, func(r Report) bool { return r.Node == m.id }); i >= 0 {
		return s.Reports[i]
	}
	return Report{}
}

func TestLinksFollowTheNetwork(t *testing.T) { simulate(t, testLinksFollowTheNetwork) }

func testLinksFollowTheNetwork(t *testing.T) {
	l := newCluster(t, 3)
	followers := l.others(l.leader())
	a, b := followers[0], followers[1]
	time.Sleep(5 * time.Second)
	for flaps := 1; flaps <= 2; flaps++ {
		l.network.cut(peerPath, a, b)
		time.Sleep(20 * time.Second)
		if k := a.linkTo(b); k.State != LinkTimeout || !k.Confirmed {
			t.Errorf("20 s after the cut: %+v", k)
		}
		if k := b.linkTo(a); k.State != LinkUp {
			t.Errorf("the opposite direction: %+v", k)
		}
		l.network.heal()
		time.Sleep(4 * time.Second)
		if k := a.linkTo(b); k.State != LinkUp || k.Flaps != flaps {
			t.Errorf("4 s after repair %d: %+v", flaps, k)
		}
	}
	b.stop()
	time.Sleep(20 * time.Second)
	if k := a.linkTo(b); k.State != LinkRefused || k.Incoming {
		t.Errorf("a stopped peer: %+v", k)
	}
	b.start()
	time.Sleep(4 * time.Second)
	if k := a.linkTo(b); k.State != LinkUp || k.Flaps != 2 {
		t.Errorf("a restart is no flap: %+v", k)
	}
}

func TestSurveyRelaysReports(t *testing.T) { simulate(t, testSurveyRelaysReports) }

func testSurveyRelaysReports(t *testing.T) {
	l := newCluster(t, 3)
	leader := l.leader()
	far, bridge := l.others(leader)[0], l.others(leader)[1]
	l.network.split([]*member{leader}, []*member{far})
	time.Sleep(8 * time.Second)

	began := time.Now()
	s := far.node.Load().Survey(t.Context())
	if took := time.Since(began); took > roundTimeout {
		t.Errorf("the survey took %s", took)
	}
	if r := reportOf(s, leader).Network; !s.Silent[leader.id] || !s.Relayed[leader.id] || r == nil || r.Leader != leader.id {
		t.Errorf("silent %v, relayed %v, the leader's report %+v", s.Silent, s.Relayed, r)
	}
	s = bridge.node.Load().Survey(t.Context())
	if len(s.Silent)+len(s.Relayed) > 0 || len(s.LeaderLost) != 1 || !s.LeaderLost[far.id] {
		t.Errorf("the third node: silent %v, relayed %v, lost by the leader %v", s.Silent, s.Relayed, s.LeaderLost)
	}
	for _, r := range bridge.node.Load().Status().Reports {
		if r.Network != nil {
			t.Errorf("the read path carries the links of %s", r.Node.Short())
		}
	}
	far.stop()
	if s := leader.node.Load().Survey(t.Context()); !s.Silent[far.id] || s.Relayed[far.id] {
		t.Errorf("a node that has just stopped: silent %v, relayed %v", s.Silent, s.Relayed)
	}
}

// TestManyOpenConfirmationsAreNoLinkFailure: under load, rounds follow each other faster than a far voter responds.
func TestManyOpenConfirmationsAreNoLinkFailure(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		leader := l.leader()
		n, far := leader.node.Load(), l.others(leader)[0]
		for range maxOpen {
			n.peers.ask(far.id)
		}
		time.Sleep(warmEvery + time.Second)
		if k := leader.linkTo(far); k.State != LinkUp {
			t.Errorf("got %+v, want a link that is up", k)
		}
	})
}

func TestRelaySharesRequests(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		followers := l.others(l.leader())
		relay, asker, target := followers[0], followers[1], l.join()
		token, _ := l.write()
		l.awaitRow(token, relay, target)
		before := l.network.questions(relay)
		var surveys sync.WaitGroup
		for range 2 * maxOpen {
			surveys.Go(func() {
				resp, err := relay.node.Load().HandleConfirm(t.Context(), asker.id, ConfirmReq{Leader: asker.id, Relay: &[]lifecycle.NodeID{target.id}})
				if err != nil || resp.Term != 0 || len(resp.Relayed) != 1 {
					t.Errorf("got term %d and %d reports: %v", resp.Term, len(resp.Relayed), err)
				}
			})
		}
		surveys.Wait()
		if sent := l.network.questions(relay) - before; sent > maxOpen/4 { // it also sends its own requests
			t.Errorf("the relay sent %d requests", sent)
		}
		target.stop()
		time.Sleep(relay.node.Load().relayAfter())
		if got := relay.node.Load().relayReports(t.Context(), []lifecycle.NodeID{target.id}); len(got) > 0 {
			t.Error("the report of a stopped node is still relayed")
		}
	})
}

// TestLeaderForwardsNoLinks: links do not travel on the read path.
func TestLeaderForwardsNoLinks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l, leader := newDiskLab(t, 3)
		liar := l.others(leader)[0]
		liar.editReport.Store(new(func(r *Report) {
			r.Network = &NetworkReport{}
		}))
		time.Sleep(3 * l.refresh)
		r := reportOf(l.others(leader)[1].node.Load().Status(), liar)
		if r.Node != liar.id || r.Network != nil {
			t.Errorf("the leader forwarded %+v", r)
		}
	})
}

func TestPeerThatAcceptsNoConnections(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newCluster(t, 3)
		leader := l.leader()
		deaf := l.others(leader)[0]
		// A node that has never served a request counts as starting, and is reported later.
		l.eventually("the leader has measured the link", func() bool { return leader.linkTo(deaf).State == LinkUp })
		time.Sleep(3 * time.Second)
		for _, m := range l.others(deaf) {
			l.network.cut(bothPaths, m, deaf)
		}
		time.Sleep(14 * time.Second)
		if k := leader.linkTo(deaf); !k.Confirmed || !k.Incoming {
			t.Errorf("got %+v, want a link that is down while the peer calls", k)
		}
	})
}

func TestReportedLinksAreValidated(t *testing.T) {
	simulate(t, func(t *testing.T) {
		all := newCluster(t, 3).all()
		from, peer := all[1].id, all[2].id
		got := all[0].node.Load().validNetwork(from, &NetworkReport{Leader: "stranger", Serving: -1, Links: []LinkReport{
			{Peer: "stranger", State: LinkUp},
			{Peer: from, State: LinkUp},
			{Peer: all[0].id, State: "\x1b[2J"},
			{Peer: peer, State: LinkTimeout, For: 1 << 62, Checked: -1, Flaps: 1 << 30},
			{Peer: peer, State: LinkUp},
		}})
		want := []LinkReport{{Peer: peer, State: LinkTimeout, For: maxLinkAge, Flaps: maxFlaps}}
		if got.Leader != "" || got.Serving != 0 || !slices.Equal(got.Links, want) {
			t.Errorf("got %+v", got)
		}
	})
}

func TestStallsAndStartsAreNotLinkFailures(t *testing.T) {
	const peer, s = lifecycle.NodeID("peer"), time.Second
	l := newLinks()
	l.failed(peer, 1*s, 2*s, context.DeadlineExceeded)
	l.failed(peer, 1*s+1, 2*s+1, context.DeadlineExceeded)
	if l.report(3 * s).Links[0].Confirmed {
		t.Error("two concurrent requests confirm a failure")
	}
	l.called("other", 3*s, false)
	l.noticePause(3*s, s)
	l.noticePause(9*s, s)
	l.failed(peer, 3*s, 9*s, context.DeadlineExceeded)
	if r := l.report(10 * s); r.Links[0].Confirmed || r.Serving != s {
		t.Errorf("after a pause of this process: %+v", r)
	}
	l.failed(peer, 10*s, 10*s, syscall.ECONNREFUSED)
	l.called(peer, 11*s, false)
	l.called(peer, 15*s, false)
	if k := l.report(15 * s).Links[0]; !k.Confirmed || k.Incoming {
		t.Errorf("a peer that may be starting: %+v", k)
	}
	l.called(peer, 22*s, false)
	if !l.report(22 * s).Links[0].Incoming {
		t.Error("a peer that keeps calling is not reported")
	}
	if l.report(22*s + callsKept).Links[0].Incoming {
		t.Error("a peer that no longer calls is still reported")
	}
}
