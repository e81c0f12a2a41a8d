//go:build chancery_faults

package cluster

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestSeededRecoveryFaults plays what rollback guards and recoveries are for. Each play finds
// its error if that is switched on, and nothing otherwise.
func TestSeededRecoveryFaults(t *testing.T) {
	for name, play := range map[string]func(*lab) string{
		fault.NoGuardCheck: playOldDisk, fault.NoHold: playUnanswered, fault.CompleteNow: playCutOff, fault.NoEpochQuestion: playFormerVoters,
	} {
		t.Run("without "+name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if wrong := play(newCluster(t, 3)); wrong != "" {
					t.Error(wrong)
				}
			})
		})
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fault.Seed(name, true)
				defer fault.Seed(name, false)
				wrong := play(newCluster(t, 3))
				if wrong == "" {
					t.Fatal("NOT CAUGHT")
				}
				t.Log(wrong)
			})
		})
	}
}

// playOldDisk: a node whose disk is older than an acknowledged change, and one that was down
// during the change, are a majority.
func playOldDisk(l *lab) (wrong string) {
	l.guarded()
	leader := l.leader()
	old, unaware := l.others(leader)[0], l.others(leader)[1]
	old.stop()
	putBack := old.copyAside()
	old.start()
	l.awaitRow(l.joinedRow(), old)
	unaware.stop()
	token, _ := l.writeAmong(leader, old)
	l.awaitRow(token, old)
	leader.crash()
	old.stop()
	putBack()
	old.start()
	unaware.start()
	l.eventually("an election", func() bool {
		for _, m := range []*member{old, unaware} {
			if m.node.Load().Leadership().Ready && !m.has(token) {
				wrong = m.name + " leads without an acknowledged change"
			}
		}
		return wrong != "" || l.refusals() >= 4
	})
	return wrong
}

// crashAll crashes all members, and returns one of them and the ids of the others.
func (l *lab) crashAll() (left *member, gone []lifecycle.NodeID) {
	left = l.leader()
	for _, m := range l.others(left) {
		gone = append(gone, m.id)
		m.crash()
	}
	left.crash()
	return left, gone
}

// playUnanswered: nobody has said whether a right was withdrawn that was lost.
func playUnanswered(l *lab) (wrong string) {
	m, gone := l.crashAll()
	m.beginEpoch(&command.BeginEpoch{Gone: gone, Held: true}, nil)
	m.start()
	l.leaderOf(m)
	l.eventually("a lease, or why there is none", func() bool {
		n := m.node.Load()
		if n.Usable(n.View()) == nil && n.View().AwaitsConfirmation() {
			wrong = "it signs before anybody has answered"
		}
		return wrong != "" || n.View().AwaitsConfirmation() && n.whyNoOwnLease() != ""
	})
	return wrong
}

// playCutOff: a node hears nothing of a change, and says until when it has everything.
func playCutOff(l *lab) (wrong string) {
	leader := l.leader()
	m := l.others(leader)[0]
	l.eventually("a lease", func() bool { return m.usable() == nil && !m.dir.Complete().Before.IsZero() })
	l.network.isolate(m, true)
	token, _ := l.writeAmong(l.others(m)...)
	acknowledged := time.Now()
	l.eventually("the end of the lease", func() bool { return m.usable() != nil })
	if said := m.dir.Complete().Before; said.After(acknowledged) && !m.has(token) {
		wrong = "it has everything up to " + said.String() + ", and lacks what was acknowledged at " + acknowledged.String()
	}
	return wrong
}

// playFormerVoters: the nodes that were given up come back together.
func playFormerVoters(l *lab) (wrong string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		l.t.Fatal(err)
	}
	hash, err := identity.SPKIHash(key.Public())
	if err != nil {
		l.t.Fatal(err)
	}
	l.must(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "root", Kind: lifecycle.Person, Certs: []string{hash}, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}})
	token, _ := l.write()
	l.awaitRow(token, l.all()...)
	m, gone := l.crashAll()
	m.beginEpoch(&command.BeginEpoch{Gone: gone}, key)
	m.start()
	l.leaderOf(m)
	l.eventually("a lease in the new epoch", func() bool { return m.usable() == nil })
	others := l.others(m)
	for _, o := range others {
		o.start()
	}
	l.eventually("the end of one side", func() bool {
		stopped := 0
		for _, o := range others {
			if o.why() != nil {
				stopped++
			} else if o.usable() == nil && m.usable() == nil {
				wrong = o.name + " and " + m.name + " sign in different epochs"
			}
		}
		return wrong != "" || stopped == len(others)
	})
	return wrong
}
