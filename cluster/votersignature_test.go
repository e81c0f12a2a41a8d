package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestVotersSignClockReadings(t *testing.T) { simulate(t, testVotersSignClockReadings) }

func testVotersSignClockReadings(t *testing.T) {
	l := newCluster(t, 3)
	l.setSignedChanges(lifecycle.SignaturesRequired, l.all()...)
	want := lifecycle.Instant(time.Now().UnixMilli()).Add(30 * lifecycle.Day)
	for _, m := range l.others(l.others(l.leader())[0]) { // one voter's clock stays behind
		m.offset.Store(int64(30 * 24 * time.Hour))
	}
	l.eventually("the clock to advance", func() bool { return l.leader().node.Load().View().Clock() >= want })
	if rejected := l.leader().node.Load().View().Cluster().Rejected; rejected != nil {
		t.Errorf("an honest leader's entry was rejected: %+v", rejected)
	}
}

func TestVotersSignMoveOnlyAfterOwnSilence(t *testing.T) {
	simulate(t, testVotersSignMoveOnlyAfterOwnSilence)
}

func testVotersSignMoveOnlyAfterOwnSilence(t *testing.T) {
	l := newCluster(t, 3)
	leader := l.leader()
	witness, silent, spare := l.others(leader)[0], l.others(leader)[1], l.join()
	l.must(&command.SetNodeRoles{ID: spare.id, Vote: lifecycle.VoteSpare})
	l.setSignedChanges(lifecycle.SignaturesRequired, l.all()...)
	n := leader.node.Load()
	signMove := func(from *member) ([][]byte, error) { return n.SignVoteMove(t.Context(), n.View(), from.id, spare.id) }

	silent.stop()
	time.Sleep(2 * silenceProbeInterval)
	leader.jump.Add(int64(ledger.MaxVoterSilence))
	if _, err := signMove(silent); !errors.Is(err, errTooFewSignatures) {
		t.Fatalf("only the leader has waited long enough: got %v", err)
	}
	witness.jump.Add(int64(ledger.MaxVoterSilence))
	if _, err := signMove(witness); !errors.Is(err, errTooFewSignatures) {
		t.Fatalf("a voter that responds: got %v", err)
	}
	if signatures, err := signMove(silent); err != nil || len(signatures) != 2 {
		t.Fatalf("got %d signatures, %v; want 2", len(signatures), err)
	}
	silent.start()
	time.Sleep(2 * silenceProbeInterval)
	if _, err := signMove(silent); !errors.Is(err, errTooFewSignatures) {
		t.Errorf("a voter that is back: got %v", err)
	}
}

func TestRecoverySignsItsEntries(t *testing.T) { simulate(t, testRecoverySignsItsEntries) }

func testRecoverySignsItsEntries(t *testing.T) {
	l := newCluster(t, 3)
	l.setSignedChanges(lifecycle.SignaturesRequired, l.all()...)
	m, gone := l.leader(), []lifecycle.NodeID(nil)
	for _, other := range l.others(m) {
		gone = append(gone, other.id)
		other.crash()
	}
	m.crash()
	s := m.survivor()
	begin := &command.BeginEpoch{Epoch: 2, Incarnation: disk.NewIncarnation(), Base: s.Last, Gone: gone}
	head := s.Head("admin", time.Now())
	if err := s.Begin(nil, head, begin); err == nil {
		t.Fatal("an unsigned epoch began")
	}
	if _, err := s.Sign(begin, labAdminKey, time.Now()); err != nil {
		t.Fatal(err)
	}
	profile := &command.SetProfile{Name: "web", Terms: lifecycle.ProfileTerms{Usage: []string{"digitalSignature"}, Keys: []string{"P-256"},
		DefaultValidity: lifecycle.Day, MaxValidity: lifecycle.Day}}
	err := s.Begin(labAdminKey, head, begin, &command.RecordLostVersions{At: head.At}, profile)
	if err := errors.Join(err, s.Close(), m.dir.Close()); err != nil {
		t.Fatal(err)
	}
	m.dir = nil
	m.start()
	if v := l.leaderOf(m).node.Load().View(); v.Cluster().Epoch != 2 || v.Profile("web") == nil || v.Cluster().Rejected != nil {
		t.Errorf("got the cluster %+v and the profile %+v", v.Cluster(), v.Profile("web"))
	}
	former := l.others(m)[0]
	former.start()
	l.eventually("a node of the former epoch to stop", func() bool { return errors.Is(former.why(), errFormerEpoch) })
}
