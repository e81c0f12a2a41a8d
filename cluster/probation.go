package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/ledger"
)

// A node whose data directory may be an older copy starts on probation: it gives no votes, asks for
// none, and does not confirm a leader. It may lack entries that were committed because it had
// them, and votes that it gave. The rollback guard shows that a copy is older: a record, kept
// outside the data directory, of how far the log had come (package guard).
//
// Probation ends when the node has applied everything that a leader had committed after the node's
// start. That leader has a majority without this node, and so all committed entries. A former
// leader that only this node still answers must not count. So the node waits until such a leader has
// stepped down before it answers anybody, and a leader needs the confirmation of others. A leader
// that was stalled has not stepped down, so it acknowledges no write without that confirmation either.
//
// If the guard cannot be read at the start, for instance because its token starts later than the
// node, the node tries again. If the log that it had at the start contains what the guard knows,
// probation ends at once: the node has not voted meanwhile.
type probation struct {
	why atomic.Pointer[string] // nil = the node votes
}

func (p *probation) begin(why string) { p.why.Store(&why) }

func (p *probation) end() (was string) {
	if why := p.why.Swap(nil); why != nil {
		return *why
	}
	return ""
}

// reason returns why this node does not vote, "" if it does.
func (p *probation) reason() string {
	if why := p.why.Load(); why != nil {
		return *why
	}
	return ""
}

// probationWait is how long a node on probation responds to no leader after its start.
func (n *Node) probationWait() time.Duration { return 2 * n.RaftTimeout }

// confirmedTerm is the last round in which a majority of the voters knew of no later term.
type confirmedTerm struct {
	term  uint64
	begun time.Duration // Elapsed time
}

// checkCommit returns an error if an entry that Raft reports as committed in term may have reached
// its majority through a node on probation that has forgotten a later term.
//
// Any later leader was elected after the last confirmed round began, and a node that took part in
// that election and lost its disk responds no sooner than probationWait afterwards. Rounds run
// several times a second, so only a leader that was stalled or cut off needs another one.
func (n *Node) checkCommit(ctx context.Context, term uint64) error {
	recent := n.probationWait() * 3 / 4 // the clocks of two nodes may run at different rates
	if last := n.confirmed.Load(); last != nil && last.term == term && n.Elapsed()-last.begun < recent {
		return nil
	}
	confirmed, err := n.confirm.call(ctx)
	if err != nil {
		// The cause is not wrapped, because ErrNotLeader would mean that the entry was not stored.
		return fmt.Errorf("%w: the voters have not confirmed this leader: %s", ledger.ErrIndeterminate, err.Error())
	}
	if confirmed != term {
		return fmt.Errorf("%w: term %d has ended", ledger.ErrIndeterminate, term)
	}
	return nil
}

// votes reports whether this node may take part in elections.
func (n *Node) votes() bool { return n.epochs.asked.Load() && n.probation.reason() == "" }

// errNoVote is the answer to a question for voters.
var errNoVote = errors.New("this node does not vote until it is up to date again")

// errAlone is the reason when no other node can bring this one up to date.
var errAlone = errors.New("this node is the only voter, so nobody can bring it up to date. Bring the guard back; or, if this data directory is the newest that you have, start once with: chancery server --without-guard")

// ErrGuardUnread is returned by Start for an only voter that can start once its guard is readable.
var ErrGuardUnread = errors.New("the rollback guard is unreadable")

// guardMissing is the reason for probation if the guard was lost, or was moved and not yet written.
// All voters can have it at once, so Probation adds guardMissingAdvice.
const (
	guardMissing       = "its rollback guard is missing"
	guardMissingAdvice = ". If no node votes and no disk was restored from a copy, stop a majority of the voters and start each once with: chancery server --without-guard"
)

// checkGuard compares the data directory with its rollback guard before Raft starts. It
// returns why the node must begin on probation, "" if it need not.
func (n *Node) checkGuard(logs *LogStore, machine *fsm.FSM, snapshot uint64) (why string, err error) {
	if n.Guard == nil || n.WithoutGuard {
		return "", nil
	}
	last, err := logs.LastIndex()
	if err != nil {
		return "", fmt.Errorf("read the end of the raft log: %w", err)
	}
	held := guard.Log{Node: n.ID, Incarnation: n.Dir.Incarnation(), Last: max(last, snapshot), Digest: logs.digestAt}
	if c := machine.View().Cluster(); c != nil {
		held.Cluster = c.ID
	}
	ctx, cancel := context.WithTimeout(context.Background(), guardTimeout)
	defer cancel()
	record, err := loadGuard(ctx, n.Guard)
	switch {
	case errors.Is(err, guard.ErrNone) && !n.Dir.Guarded():
		return "", nil
	case errors.Is(err, guard.ErrNone):
		n.unread = &held // an empty mount point looks the same until its volume arrives
		return guardMissing, nil
	case err != nil:
		n.unread = &held
		return err.Error(), nil
	}
	err = n.compareGuard(record, held)
	if errors.Is(err, guard.ErrOlder) || errors.Is(err, guard.ErrForeign) {
		return err.Error(), nil
	}
	if errors.Is(err, guard.ErrDiverged) {
		err = fmt.Errorf("%w: %w", err, errRebuild)
	}
	return "", err
}

func (n *Node) compareGuard(record guard.Record, held guard.Log) error {
	if record.Incarnation != held.Incarnation && recovered(n.Dir) {
		return nil // the guard was written before
	}
	err := record.Check(held)
	if errors.Is(err, guard.ErrForeign) && !n.Dir.Guarded() {
		return nil // a new node that has the token of another one
	}
	if errors.Is(err, guard.ErrOlder) {
		n.recordRollback(err.Error())
	}
	if err == nil && record.Incarnation == held.Incarnation { // the state may be behind the guard, which must not move back
		n.guardWriter.mu.Lock()
		defer n.guardWriter.mu.Unlock()
		n.guardWriter.floor = record.Index
	}
	return err
}

// readGuardAgain ends the probation of a node whose guard could not be read at the start, if its
// log had all that the guard knows of.
func (n *Node) readGuardAgain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()
	record, err := loadGuard(ctx, n.Guard)
	if err != nil {
		return
	}
	held := *n.unread
	n.unread = nil
	if err := n.compareGuard(record, held); err != nil {
		n.Logger.Error("the rollback guard can be read, and this node goes on without a vote", "node", n.ID.Short(), "reason", err)
		return
	}
	n.endProbation()
}

func loadGuard(ctx context.Context, s guard.Store) (guard.Record, error) {
	b, err := s.Load(ctx)
	if err != nil {
		return guard.Record{}, err
	}
	return guard.Decode(b)
}

// digestAt returns the digest of an entry, nil if a snapshot has replaced it.
func (s *LogStore) digestAt(index uint64) ([]byte, error) {
	var l raft.Log
	switch err := s.GetLog(index, &l); {
	case err == raft.ErrLogNotFound:
		return nil, nil
	case err != nil:
		return nil, err
	}
	return bytes.Clone(l.Extensions), nil
}

// refuseAlone stops a node on probation that would elect itself.
func (n *Node) refuseAlone(why string) error {
	if voters := n.voterServers(); why == "" || len(voters) != 1 || voters[0] != n.serverID {
		return nil
	}
	if n.unread != nil && why != guardMissing {
		return fmt.Errorf("%w: %s: %w", ErrGuardUnread, why, errAlone)
	}
	return fmt.Errorf("%s: %w", why, errAlone)
}

// endProbation lets the node vote. It lacks nothing that it had before its start.
func (n *Node) endProbation() {
	if was := n.probation.end(); was != "" {
		n.Logger.Info("this node is up to date and votes again", "node", n.ID.Short(), "reason_before", was)
		n.guardWriter.wake()
	}
}

// Probation returns why this node does not vote, "" if it does.
func (n *Node) Probation() string {
	why := n.probation.reason()
	if why == guardMissing {
		return why + guardMissingAdvice
	}
	return why
}
