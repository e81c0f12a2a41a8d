package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/lease"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// checkLeaseEvery is how often a node checks whether it must give up its lease.
const checkLeaseEvery = 100 * time.Millisecond

// leaseTiming returns the time limits of leases under the settings of a View. Leases are granted for the
// current duration, but a leader waits for the longest one that may still be held.
func leaseTiming(v *state.View) lease.Timing {
	c := v.Cluster()
	if c == nil {
		return lease.DefaultTiming()
	}
	duration, age := c.Settings.SigningTerms()
	longest, oldest := c.LongestTerms()
	t := lease.TimingOf(lasting(duration), lasting(age)).Under(lasting(longest))
	t.AgeWait = lease.TimingOf(lasting(longest), lasting(oldest)).AgeWait
	return t
}

func lasting(ms lifecycle.Milliseconds) time.Duration { return time.Duration(ms) * time.Millisecond }

// applied returns the index up to which a View has applied the log. Raft's applied index is
// what it has queued for the state machine.
func (n *Node) applied(v *state.View) uint64 { return v.Position().Index }

// Usable implements ledger.Lease.
func (n *Node) Usable(v *state.View) error { return n.holder.Usable(n.applied(v)) }

// GiveUpLease ends this node's right to release signatures until it restarts. why completes
// "this node holds no signing lease: ".
func (n *Node) GiveUpLease(why string) {
	n.leaving.CompareAndSwap(nil, &why)
	n.holder.Drop(why)
}

// tendLease gives up the lease if there is a reason, and otherwise records it for a recovery.
// keepFresh requests the next one.
func (n *Node) tendLease(ctx context.Context) {
	noted := n.Elapsed()
	for {
		if why := n.whyNoOwnLease(); why != "" {
			n.holder.Drop(why)
		}
		if now := n.Elapsed(); now-noted >= leaseNoteEvery {
			noted = now
			n.noteLease()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(clock.UntilTick(checkLeaseEvery)):
		}
	}
}

// leaseNoteEvery is how often a node records its lease for a recovery.
const leaseNoteEvery = time.Second

// noteLease records when this node asked for the lease that it holds, and when that ends. Its
// log has every change that was acknowledged before it asked: a lease is usable only when all of
// them are applied. A fence that is complete before the lease ends has waited for this node.
func (n *Node) noteLease() {
	v := n.View()
	s := n.holder.Status(n.applied(v))
	if !s.Usable || n.CheckClock() != nil {
		return // a wrong clock would promise too much
	}
	ends := n.Wall().Add(s.ExpiresIn)
	if err := n.Dir.NoteComplete(disk.Complete{Before: ends.Add(-longestLease(v)), Fenced: ends}); err != nil {
		n.Logger.Debug("record up to when the log is complete", "err", err)
	}
}

// longestLease returns the longest lease that a node may hold.
func longestLease(v *state.View) time.Duration {
	c := v.Cluster()
	if c == nil {
		return leaseTiming(v).Duration
	}
	longest, _ := c.LongestTerms()
	return lasting(longest)
}

// whyNoOwnLease returns why this node must not hold a lease, "" if it may.
func (n *Node) whyNoOwnLease() string {
	if why := n.leaving.Load(); why != nil {
		return *why
	}
	if n.Conflict() != nil {
		return errConflict.Error()
	}
	if err := n.fsm.Err(); err != nil {
		return err.Error()
	}
	if err := n.checkFormat(n.View()); err != nil {
		return err.Error()
	}
	select {
	case <-n.fsm.Verified():
	default:
		return "its state file is still being verified after the start"
	}
	if why := n.Hold(); why != "" {
		return why
	}
	if ok, why := n.HSM(); !ok {
		return "its key store does not work: " + why
	}
	if why := whyNotSigner(n.View(), n.ID); why != "" {
		return why
	}
	return n.wrongRate()
}

// whyNotSigner returns why a node may hold no lease according to the state.
func whyNotSigner(v *state.View, id lifecycle.NodeID) string {
	switch row := v.Node(id); {
	case heldWhole(v):
		return "the cluster was recovered, and no admin has confirmed yet that no revocation was lost with the other nodes: chancery cluster confirm-recovery"
	case row == nil:
		return "it is not a member yet"
	case row.Status != lifecycle.Member:
		return fmt.Sprintf("node %s is %s", row.Name, row.Status)
	case !row.Signer:
		return fmt.Sprintf("node %s has not got the role signer", row.Name)
	}
	return ""
}

// heldWhole reports whether every key waits for the confirmation of a recovery.
func heldWhole(v *state.View) bool {
	if !v.AwaitsConfirmation() {
		return false
	}
	held, all := v.HeldKeys()
	return held == all
}

// wrongRate returns why this node's clock cannot measure leases correctly.
func (n *Node) wrongRate() string {
	lead := n.Leadership()
	switch {
	case lead.Self:
		return n.rates.Outvoted(n.voters())
	case lead.Leader != "":
		return n.rates.Against(lead.Leader)
	}
	return ""
}

// askLease returns the request for a lease that is sent with the next question to the
// leader, nil if none is due or there is a reason to hold none.
func (n *Node) askLease(lead ledger.Leadership) *lease.Request {
	v := n.View()
	c := v.Cluster()
	if c == nil || !n.leaseDue.Swap(false) || n.whyNoOwnLease() != "" {
		return nil
	}
	ok, _ := n.HSM()
	at, digest := n.fsm.Digest()
	r := n.holder.Ask(lease.Observed{Cluster: c.ID, Epoch: c.Epoch, Term: lead.Term, Applied: at.Index, LogSize: at.LogSize,
		Root: at.LogRoot[:], Digest: digest[:], HSMOK: ok})
	return &r
}

// takeLease handles the leader's answer to a request.
func (n *Node) takeLease(from lifecycle.NodeID, grant *lease.Grant, refused string) {
	switch {
	case grant != nil:
		if err := n.holder.Accept(from, *grant, n.applied(n.View())); err != nil {
			n.Logger.Debug("take a lease", "node", n.ID.Short(), "leader", from.Short(), "err", err)
		}
	case refused != "":
		n.holder.Drop("the leader grants none: " + refused)
	}
}

// compareRates records the readings of another node's clock between question and answer.
func (n *Node) compareRates(r *Report, sent lease.Reading) {
	n.rates.Add(r.Node, lease.Sample{Boot: r.Lease.Boot, Sent: sent, Theirs: r.Lease.Clock, Received: n.Clock()})
}

func (n *Node) leaseReport(applied uint64) LeaseReport {
	s := n.holder.Status(applied)
	return LeaseReport{Usable: s.Usable, Why: s.Why, ExpiresInMS: s.ExpiresIn.Milliseconds(), MinIndex: s.MinIndex, Boot: s.Boot, Fenced: s.Fenced, Clock: s.Clock}
}
