package cluster

import (
	"crypto"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/state"
)

// A Survivor is the stopped node that shall go on without most of the voters. Its log gets
// two more entries in one write: a Raft configuration with this node alone, and BeginEpoch.
// When it starts it elects itself, and so commits both, together with every entry before
// them.
//
// It becomes a new incarnation. The former voters do not take its entries for those of the
// server that they knew, and so no log ever holds two histories.
type Survivor struct {
	ID      lifecycle.NodeID
	Address string // advertised node address
	Dir     *disk.Dir
	View    *state.View // with every entry of the log; the state file may lack the last ones
	Last    uint64      // newest entry of the log
	LastAt  time.Time   // when its leader made it
	Begun   bool        // the log ends with a new epoch, and the node has not started since: nothing is left to do

	logs    *LogStore
	machine *fsm.FSM
	base    entryID // the last entry of the newest snapshot
}

var errNoLog = errors.New("the data directory holds no state from which to go on")

// OpenSurvivor opens the stores of a stopped node. It fails for a damaged log, and for one
// that its rollback guard knows to be old, unless config.WithoutGuard is set.
func OpenSurvivor(config Config) (s *Survivor, err error) {
	config.defaults()
	n := &Node{Config: config}
	failed := func(reason error) { config.Logger.Error("the node's data cannot be used", "reason", reason) }
	s = &Survivor{ID: config.ID, Address: config.Address, Dir: config.Dir}
	elsewhere := fmt.Errorf("this node cannot go on alone. Recover from another one, or restore a backup, and let it read what is left here: --evidence %s", shell.Quote(config.Dir.Root()))
	if s.logs, err = OpenLogStore(config.Dir.RaftLog(), LogStoreOptions{Fatal: func(error) {}, Next: elsewhere}); err != nil { // later calls return the reason
		return nil, fmt.Errorf("open the raft log: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := finishRecovery(config.Dir, s.logs, config.ID); err != nil {
		return s, err
	}
	files, err := openSnapshots(config.Dir.Snapshots(), raftLogger(config.Logger))
	if err != nil {
		return s, err
	}
	if s.machine, err = fsm.Start(fsm.Options{Dir: config.Dir.State(), Unclean: config.Dir.Unclean(), Snapshots: files, Log: s.logs, Logger: config.Logger, Stop: failed}); err != nil {
		return s, err
	}
	if s.base, err = checkLog(s.logs, s.machine); err != nil {
		return s, err
	}
	if err := config.Dir.Rebuilt(); err != nil {
		return s, err
	}
	if why, err := n.checkGuard(s.logs, s.machine, s.base.index); err != nil || why != "" {
		return s, errors.Join(err, errOlderDisk(why))
	}
	if !config.WithoutGuard {
		if err := s.checkCommitted(); err != nil {
			return s, err
		}
	}
	if err := s.readEnd(); err != nil {
		return s, err
	}
	if err := s.replay(); err != nil {
		return s, err
	}
	c := s.View.Cluster()
	if c == nil {
		return s, errNoLog
	}
	at, err := lastRecovery(s.logs, serverID(config.ID, config.Dir.Incarnation()))
	s.Begun = at != 0 && c.Recovery != nil && c.Recovery.Began.Index == at+1
	return s, err
}

// applied returns the last entry that the state file accounts for. A snapshot may end with entries that
// never reach the state, and that the log lacks.
func (s *Survivor) applied() uint64 { return max(s.machine.Position().Index, s.base.index) }

// replay applies what the log has beyond the state file, in memory. These entries become
// committed with the first ones of the new epoch. After a power cut they may be the whole log.
func (s *Survivor) replay() error {
	t, err := state.NewTrial(s.machine.View())
	if err != nil {
		return err
	}
	for i := s.applied() + 1; i <= s.Last; i++ {
		var l raft.Log
		if err := s.logs.GetLog(i, &l); err != nil {
			return fmt.Errorf("read entry %d of the raft log: %w", i, err)
		}
		if l.Type != raft.LogCommand {
			l.Data = nil
		}
		if err := t.Entry(i, l.Term, l.Data); err != nil {
			return fmt.Errorf("apply the raft log: %w", err)
		}
	}
	s.View = t.View()
	return nil
}

func errOlderDisk(why string) error {
	if why == "" {
		return nil
	}
	return fmt.Errorf("%s: what it lacks may be a revocation. Recover from the disk of another node; if there is none: --without-guard", why)
}

func (s *Survivor) readEnd() (err error) {
	if s.Last, err = s.logs.LastIndex(); err != nil {
		return fmt.Errorf("read the end of the raft log: %w", err)
	}
	var l raft.Log
	switch err := s.logs.GetLog(s.Last, &l); {
	case err == raft.ErrLogNotFound: // only a snapshot is left
		s.Last, s.LastAt = s.applied(), time.UnixMilli(int64(s.machine.View().Clock()))
		return nil
	case err != nil:
		return err
	}
	s.LastAt = l.AppendedAt
	return nil
}

// Close closes the stores.
func (s *Survivor) Close() error {
	var errs []error
	if s.machine != nil {
		errs = append(errs, s.machine.Close())
	}
	return errors.Join(append(errs, s.logs.Close())...)
}

// Head returns the header of the commands with which the new epoch begins.
func (s *Survivor) Head(actor string, now time.Time) command.Header {
	return command.Header{At: acceptedTime(s.View, now), Actor: actor, Node: s.ID}
}

// Try begins the new epoch in memory only, to find out which commands it accepts then. The trial
// does not check signatures, so that a plan needs no key.
func (s *Survivor) Try(head command.Header, body *command.BeginEpoch) (*state.Trial, error) {
	t, err := s.newTrial()
	if err != nil {
		return nil, err
	}
	t.SkipSignatures()
	return t, tryBegin(t, head, body)
}

// newTrial returns a trial in which the next command has the index that Begin gives to BeginEpoch.
func (s *Survivor) newTrial() (*state.Trial, error) {
	t, err := state.NewTrial(s.View)
	if err != nil {
		return nil, err
	}
	return t, t.Entry(s.Last+1, 0, nil) // Raft's configuration
}

func tryBegin(t *state.Trial, head command.Header, body *command.BeginEpoch) error {
	o, err := t.Do(&command.Command{Header: head, Body: body})
	if err = errors.Join(err, o.Err()); err != nil {
		return fmt.Errorf("begin epoch %d: %w", body.Epoch, err)
	}
	return nil
}

// Begin writes the entries with which the new epoch begins. After an error or a crash, the
// next start of the node, or the next recovery, finds either all of them or none. more are
// commands that the new epoch applies first. Those that require a caller's signature are signed
// with key, which must belong to head.Actor.
func (s *Survivor) Begin(key crypto.Signer, head command.Header, body *command.BeginEpoch, more ...command.Body) error {
	entries, err := s.signedEntries(key, head, body, more)
	if err != nil {
		return err
	}
	term, err := s.newTerm()
	if err != nil {
		return err
	}
	// The new epoch commits exactly this log, whatever an earlier leader had.
	if err := errors.Join(os.RemoveAll(s.Dir.CommitIndex()), os.RemoveAll(s.Dir.Conflict())); err != nil {
		return err
	}
	if err := s.Dir.PlanRecovery(body.Incarnation); err != nil {
		return err
	}
	alone := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: serverID(s.ID, body.Incarnation), Address: raft.ServerAddress(s.Address)}}}
	now := time.Now()
	logs := []*raft.Log{{Index: s.Last + 1, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(alone), AppendedAt: now}}
	for i, data := range entries {
		logs = append(logs, &raft.Log{Index: s.Last + 2 + uint64(i), Term: term, Type: raft.LogCommand, Data: data, AppendedAt: now})
	}
	if err := s.logs.StoreLogs(logs); err != nil {
		return fmt.Errorf("write the first entries of epoch %d: %w", body.Epoch, err)
	}
	return s.Dir.FinishRecovery(body.Incarnation)
}

// CheckSigned returns the error with which Begin would reject its arguments. It writes nothing.
func (s *Survivor) CheckSigned(key crypto.Signer, head command.Header, body *command.BeginEpoch, more ...command.Body) error {
	_, err := s.signedEntries(key, head, body, more)
	return err
}

func (s *Survivor) signedEntries(key crypto.Signer, head command.Header, body *command.BeginEpoch, more []command.Body) ([][]byte, error) {
	t, err := s.newTrial()
	if err != nil {
		return nil, err
	}
	if err := tryBegin(t, head, body); err != nil {
		return nil, err
	}
	commands := []*command.Command{{Header: head, Body: body}}
	for _, b := range more {
		commands = append(commands, &command.Command{Header: head, Body: b})
	}
	if s.View.Cluster().Settings.RequiresSignatures() {
		if err := signChanges(t, key, commands[1:]); err != nil {
			return nil, fmt.Errorf("begin epoch %d: %w", body.Epoch, err)
		}
	}
	entries := make([][]byte, len(commands))
	for i, cmd := range commands {
		if entries[i], err = cmd.Encode(); err != nil {
			return nil, fmt.Errorf("begin epoch %d: %w", body.Epoch, err)
		}
	}
	return entries, nil
}

// currentTermKey is Raft's own key in the stable store.
var currentTermKey = []byte("CurrentTerm")

// newTerm raises the term, so that the new entries belong to none in which somebody else led.
func (s *Survivor) newTerm() (uint64, error) {
	term, err := s.logs.GetUint64(currentTermKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) { // of a directory that was made from a snapshot
		term, err = firstTerm, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read the raft term: %w", err)
	}
	if err := s.logs.SetUint64(currentTermKey, term+1); err != nil {
		return 0, fmt.Errorf("raise the raft term: %w", err)
	}
	return term + 1, nil
}

// finishRecovery completes a recovery that was interrupted after it had written the log.
func finishRecovery(dir *disk.Dir, logs *LogStore, id lifecycle.NodeID) error {
	planned, err := dir.PlannedRecovery()
	if err != nil || planned == "" || planned == dir.Incarnation() {
		return err
	}
	if at, err := lastRecovery(logs, serverID(id, planned)); err != nil || at == 0 {
		return err
	}
	return dir.FinishRecovery(planned)
}

// lastRecovery returns the first of the entries that Begin wrote for a server, 0 if the log does
// not end with them. They are in a term of their own, and only such a term begins with a
// configuration.
func lastRecovery(logs *LogStore, server raft.ServerID) (uint64, error) {
	last, err := logs.LastIndex()
	if err != nil {
		return 0, fmt.Errorf("read the end of the raft log: %w", err)
	}
	var first raft.Log // of the last term
	for i := last; i > 0; i-- {
		var l raft.Log
		err := logs.GetLog(i, &l)
		if errors.Is(err, raft.ErrLogNotFound) || err == nil && first.Term != 0 && l.Term != first.Term {
			break
		}
		if err != nil {
			return 0, fmt.Errorf("read entry %d of the raft log: %w", i, err)
		}
		first = l
	}
	if first.Type != raft.LogConfiguration || !slices.ContainsFunc(raft.DecodeConfiguration(first.Data).Servers, func(s raft.Server) bool { return s.ID == server }) {
		return 0, nil
	}
	return first.Index, nil
}

// recovered reports whether this data directory began the present epoch. Its rollback guard
// still names the incarnation before.
func recovered(dir *disk.Dir) bool {
	planned, err := dir.PlannedRecovery()
	return err == nil && planned != "" && planned == dir.Incarnation()
}
