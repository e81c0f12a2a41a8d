package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// steps are what a simulation chooses from. A step that is not possible at the moment does nothing.
var steps = []struct {
	weight int
	run    func(*simulation)
}{
	{10, (*simulation).writeSome},
	{8, (*simulation).snapshotSome},
	{4, (*simulation).awaitElection},
	{3, (*simulation).strandLeader},
	{2, (*simulation).replaceStrandedLog},
	{1, (*simulation).snapshotDuringInstall},
	{3, (*simulation).partition},
	{1, (*simulation).fillDisk},
	{5, (*simulation).heal},
	{3, (*simulation).crashOne},
	{2, (*simulation).crashDuringInstall},
	{1, (*simulation).crashDuringVote},
	{5, (*simulation).restartOne},
	{4, (*simulation).transfer},
	{2, (*simulation).joinOne},
	{2, (*simulation).changeVote},
	{2, (*simulation).changeQuarantine},
	{2, (*simulation).loseLeader},
	{2, (*simulation).slowDisk},
	{1, (*simulation).slowDownLeader},
	{1, (*simulation).lieAboutDisk},
}

// proposeAt proposes a command, with the admin's signature if the cluster requires one.
func (s *simulation) proposeAt(m *member, n *Node, body command.Body) (state.Outcome, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
	defer cancel()
	if !s.signed {
		return m.proposeAt(ctx, n, body)
	}
	cmd, err := m.signAsAdmin(n.View(), body)
	if err != nil {
		return state.Outcome{}, err
	}
	return n.Propose(ctx, cmd)
}

func (s *simulation) tryCommit(leader *member, body command.Body) bool {
	o, err := s.proposeAt(leader, leader.node.Load(), body)
	return err == nil && o.OK()
}

// writeAt proposes a write and reports whether it was acknowledged.
func (s *simulation) writeAt(m *member, token *command.AddJoinToken) bool {
	return s.startWrite(m, token)()
}

// startWrite records a write in the history, and returns the function that proposes it. That function
// may run in another goroutine.
func (s *simulation) startWrite(m *member, token *command.AddJoinToken) func() (acknowledged bool) {
	n := m.node.Load()
	s.history.proposed(token.ID)
	return func() bool {
		o, err := s.proposeAt(m, n, token)
		s.history.finished(token.ID, o, err)
		return err == nil
	}
}

// startWrites leaves proposals in flight.
func (s *simulation) startWrites(m *member, count int) {
	s.logf("propose %d writes at %s", count, m.name)
	for range count {
		propose := s.startWrite(m, s.joinToken())
		s.proposals.Go(func() { propose() })
	}
}

func (s *simulation) writeSome() {
	if leader := s.readyLeader(); leader != nil {
		s.startWrites(leader, 1+s.random.IntN(6))
	}
}

func (s *simulation) awaitElection() {
	s.logf("wait for an election")
	s.wait(time.Duration(s.random.Int64N(int64(2 * time.Second))))
	s.waitFor(3*time.Second, func() bool { return s.readyLeader() != nil })
}

// strandLeader leaves the leader with a tail of entries that it cannot commit.
func (s *simulation) strandLeader() {
	leader := s.readyLeader()
	if leader == nil {
		return
	}
	s.logf("isolate the leader %s", leader.name)
	s.network.isolate(leader, true)
	s.startWrites(leader, 1+s.random.IntN(20))
	s.waitFor(pick(s, []time.Duration{0, 4 * time.Second, 4 * time.Second}), func() bool { next := s.readyLeader(); return next != nil && next != leader })
}

// replaceStrandedLog makes a deposed leader catch up by snapshot and lead again, which independent
// steps rarely achieve.
func (s *simulation) replaceStrandedLog() {
	deposed := s.readyLeader()
	s.strandLeader()
	if deposed == nil || deposed == s.readyLeader() {
		return
	}
	s.writeSome()
	s.wait(20 * time.Millisecond)
	s.snapshotSome()
	if s.random.IntN(2) == 0 {
		s.armCrash(deposed)
	}
	s.heal()
	s.waitFor(5*time.Second, func() bool {
		n := deposed.node.Load()
		return n == nil || n.View().Position().Index >= s.history.lastIndex()
	})
	if deposed.node.Load() == nil {
		s.restart(deposed)
		s.wait(time.Second)
	}
	s.transferTo(deposed)
}

// snapshotSome takes snapshots that keep almost no entries, so that a node that is behind needs one.
func (s *simulation) snapshotSome() {
	members, trailing := s.running(), 1+s.random.Uint64N(4)
	if len(members) > 0 && s.random.IntN(3) == 0 {
		members = []*member{pick(s, members)}
	}
	s.logf("snapshot %s, keeping %d entries", namesOf(members), trailing)
	if s.signed {
		s.snapshotSigned(members, trailing)
		return
	}
	for _, m := range members {
		n := m.node.Load()
		config := n.raft.ReloadableConfig()
		config.TrailingLogs = trailing
		if err := n.raft.ReloadConfig(config); err != nil {
			s.t.Fatal(err)
		}
		if err := n.Snapshot(); err != nil { // it is replaying its log, or the membership is changing
			s.logf("%s: %v", m.name, err)
		}
	}
}

// snapshotDuringInstall makes a node fall behind, and finish its own snapshot after it has installed
// the leader's. Raft takes no part in signed snapshots.
func (s *simulation) snapshotDuringInstall() {
	leader, m := s.readyLeader(), pick(s, s.running())
	if s.signed || leader == nil || m == leader {
		return
	}
	s.logf("isolate %s", m.name)
	s.network.isolate(m, true)
	s.startWrites(leader, 6)
	s.wait(20 * time.Millisecond)
	s.snapshotSome()
	if m.node.Load() == nil {
		return
	}
	s.logf("start a slow snapshot at %s", m.name)
	done := m.startSlowSnapshot()
	s.heal()
	s.waitFor(settleTimeout, func() bool { return len(done) > 0 })
	if m.node.Load() != nil {
		m.checkLastSnapshot()
	}
}

func (s *simulation) snapshotSigned(members []*member, trailing uint64) {
	leader := s.readyLeader()
	if leader == nil || !leader.node.Load().proposeSystem(&command.MarkCheckpoint{Snapshot: true}) {
		return
	}
	s.wait(3 * signaturePollInterval)
	for _, m := range members {
		n := m.node.Load()
		if n == nil {
			continue
		}
		newest, err := newestSnapshot(n.fsm.Snapshots())
		if err == nil && newest > trailing {
			err = n.logs.DeleteRange(1, newest-trailing)
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *simulation) partition() {
	members := slices.Clone(s.active)
	s.random.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	if s.random.IntN(2) == 0 {
		at := 1 + s.random.IntN(len(members)/2)
		s.logf("split %s from %s", namesOf(members[:at]), namesOf(members[at:]))
		s.network.split(members[:at], members[at:])
		return
	}
	p := pick(s, []path{raftPath, peerPath, entryPath, bothPaths})
	s.logf("cut path %d from %s to %s", p, members[0].name, members[1].name)
	s.network.cut(p, members[0], members[1])
}

func (s *simulation) heal() {
	s.wait(0) // a node that has crashed must stay isolated until it is stopped
	s.logf("heal the network and the disks")
	s.network.heal()
	for _, m := range s.active {
		m.diskFull.Store(false)
		m.delays.set(0, 0)
		m.diskLie.Store(nil)
	}
}

func (s *simulation) fillDisk() {
	m := pick(s, s.active)
	s.logf("fill the disk of %s", m.name)
	m.diskFull.Store(true)
}

var slowSyncs = []time.Duration{100 * time.Millisecond, 400 * time.Millisecond, 1500 * time.Millisecond, 4500 * time.Millisecond}

func (s *simulation) slowDisk() { s.delaySyncs(pick(s, s.active), pick(s, slowSyncs)) }

func (s *simulation) delaySyncs(m *member, delay time.Duration) {
	s.logf("each sync of %s takes %s", m.name, delay)
	m.delays.set(delay, delay)
	if delay >= handOverAt {
		s.slowAt[m] = time.Now()
	}
}

// slowDownLeader gives a slow leader the time to hand over, amid whatever other faults there are.
func (s *simulation) slowDownLeader() {
	leader := s.readyLeader()
	if leader == nil {
		return
	}
	s.delaySyncs(leader, pick(s, slowSyncs))
	s.startWrites(leader, 2)
	s.waitFor(30*time.Second, func() bool { return s.readyLeader() != leader })
}

func (s *simulation) lieAboutDisk() {
	m, lie := pick(s, s.active), pick(s, []DiskReport{{SyncUS: 1}, {SyncUS: 1 << 62, Slow: true, Failing: true}})
	s.logf("%s reports %+v", m.name, lie)
	m.diskLie.Store(&lie)
}

// checkHandOvers requires that only a node whose disk was recently slow hands over, and with pauses.
func (s *simulation) checkHandOvers() {
	for _, m := range s.active {
		if time.Duration(m.delays.log.Load()) >= handOverAt {
			s.slowAt[m] = time.Now()
		}
		for _, at := range m.takeHandOvers() {
			if at.Sub(s.slowAt[m]) > 30*time.Second {
				s.t.Errorf("%s handed over although its disk is healthy", m.name)
			}
			if pause := at.Sub(s.handedOverAt[m]); pause < minHandOverPause {
				s.t.Errorf("%s handed over again after %s", m.name, pause)
			}
			s.logf("%s hands over", m.name)
			s.handedOverAt[m] = at
		}
	}
}

func (s *simulation) crashOne() {
	if m := pick(s, s.running()); m != nil {
		s.crashNow(m)
	}
}

func (s *simulation) crashNow(m *member) {
	s.logf("crash %s", m.name)
	s.network.isolate(m, true)
	s.wait(0)
	if m.node.Load() != nil {
		m.saveCrashImage()
		s.finishCrash(m)
	}
}

// crashDuringVote crashes a node between the writes of a vote. Every other node then requests that vote.
func (s *simulation) crashDuringVote() {
	m := pick(s, s.running())
	if m == nil {
		return
	}
	s.network.isolate(m, true)
	s.wait(0)
	if n := m.node.Load(); n == nil || n.View().Position().Index == 0 {
		return
	}
	term, err := m.tearVote()
	if err != nil {
		s.t.Fatal(err)
	}
	s.logf("tear the vote of %s in term %d", m.name, term)
	m.saveCrashImage()
	s.finishCrash(m)
	m.set(nil) // or else the start would end the isolation
	s.network.isolate(m, true)
	s.restart(m)
	for _, candidate := range s.others(m) {
		m.checkDeniesEmptyLog(candidate, term)
	}
	s.network.isolate(m, false)
}

// crashDuringInstall makes a node crash in its next install, before it has deleted its old log.
func (s *simulation) crashDuringInstall() { s.armCrash(pick(s, s.active)) }

func (s *simulation) armCrash(m *member) {
	point := pick(s, installCrashPoints)
	s.logf("%s will crash at %q", m.name, point)
	m.crashAt.Store(&point)
}

func (s *simulation) finishCrash(m *member) {
	m.anchor = m.node.Load().SnapshotAnchor()
	m.restoreCrashImage()
	if s.random.IntN(2) == 0 {
		s.logf("%s lost power", m.name)
		m.markPowerLoss()
	}
}

func (s *simulation) restartOne() {
	if m := pick(s, s.stopped()); m != nil {
		s.restart(m)
	}
}

func (s *simulation) restart(m *member) {
	s.logf("start %s", m.name)
	m.start()
}

func (s *simulation) transfer() { s.transferTo(pick(s, s.active)) }

func (s *simulation) transferTo(to *member) {
	if leader := s.readyLeader(); leader != nil && to != leader {
		s.logf("transfer leadership from %s to %s: %v", leader.name, to.name, leader.node.Load().startTransfer(to.id))
	}
}

// reconfigure waits a second for a membership change, and then leaves it in flight. It can take forever
// if the followers respond to heartbeats but store no entries.
func (s *simulation) reconfigure(change func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- change(ctx) }() // it ends with the leader's term at the latest
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// joinOne adds a non-voter. If a fault interrupts that, a later step continues it.
func (s *simulation) joinOne() {
	leader := s.readyLeader()
	if leader == nil || len(s.spares) == 0 {
		return
	}
	m, n := s.spares[0], leader.node.Load()
	s.logf("join %s at %s", m.name, leader.name)
	if n.View().Node(m.id) == nil {
		if token := s.joinToken(); !s.writeAt(leader, token) || !s.tryCommit(leader, &command.JoinNode{TokenID: token.ID, Node: m.nodeRecord()}) {
			return
		}
	}
	server := string(serverID(m.id, m.dir.Incarnation()))
	if s.reconfigure(func(ctx context.Context) error { return n.AddNonvoter(ctx, server, m.name) }) != nil {
		return
	}
	m.seeds, m.anchor = n.Members(), n.SnapshotAnchor()
	s.active, s.spares = append(s.active, m), s.spares[1:]
	s.restart(m)
}

// changeVote promotes a non-voter, or demotes a voter if three remain.
func (s *simulation) changeVote() {
	leader, m := s.readyLeader(), pick(s, s.active)
	if leader == nil || m == leader {
		return
	}
	n := leader.node.Load()
	server, vote := n.View().Node(m.id).ServerID(), !slices.Contains(n.voters(), m.id)
	var err error
	switch {
	case vote:
		err = s.reconfigure(func(ctx context.Context) error { return n.AddVoter(ctx, server, m.name) })
	case len(n.voters()) > 3:
		err = s.reconfigure(func(ctx context.Context) error { return n.DemoteVoter(ctx, server) })
	default:
		return
	}
	s.logf("set the vote of %s to %t: %v", m.name, vote, err)
	if err == nil {
		s.tryCommit(leader, &command.SetNodeRoles{ID: m.id, Voter: vote, Signer: true})
	}
}

func (s *simulation) changeQuarantine() {
	leader, m := s.readyLeader(), pick(s, s.active)
	if leader == nil {
		return
	}
	status := lifecycle.Quarantined
	if leader.node.Load().View().Node(m.id).Distrusted() {
		status = lifecycle.Member
	}
	s.logf("set the status of %s to %s: %t", m.name, status, s.tryCommit(leader, &command.SetNodeStatus{ID: m.id, Status: status, Reason: "test"}))
}

// loseLeader crashes the leader of a healthy cluster when its last entry has reached only some
// followers. The remaining majority must recover without it.
func (s *simulation) loseLeader() {
	for _, m := range s.active {
		m.crashAt.Store(nil)
	}
	s.heal()
	for _, m := range s.stopped() {
		s.restart(m)
	}
	s.wantProgress(s.active)
	leader := s.readyLeader()
	if leader == nil {
		return
	}
	behind := pick(s, s.active)
	s.logf("cut Raft from %s to %s", leader.name, behind.name)
	s.network.cut(raftPath, leader, behind)
	s.writeAt(leader, s.joinToken())
	s.crashNow(leader)
	s.heal()
	s.wantProgress(s.running())
}
