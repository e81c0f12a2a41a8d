package state

import (
	"encoding/hex"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// MaxClockStep is how far one ordinary command may move Clock forward. So a node whose wall
// clock is a year ahead is refused, and does not make everything expire.
const MaxClockStep = lifecycle.Day

// Root is a published state: immutable, and shared by all readers.
type Root struct {
	hot  *hot
	Meta Meta

	lastWithdrawal uint64
}

// Machine applies entries in index order. It belongs to one goroutine.
type Machine struct {
	hot  *hot
	meta Meta
	edge edge    // right edge of the lifecycle log
	room changes // memory of the previous entry's changes, to use again
	part chunk   // memory for the digest of rows, likewise

	// remembered is the time of the oldest remembered operation or earlier, 0 = not looked up
	// yet. Until that operation is old enough to be forgotten, no entry looks for it.
	remembered lifecycle.Instant

	lastWithdrawal uint64 // see View.LastWithdrawal; not replicated

	preview bool // see Trial.SkipSignatures
}

// NewMachine starts from an empty state.
func NewMachine() *Machine { return &Machine{hot: new(hot)} }

// LoadMachine decodes the hot tables and the meta row out of a transaction.
func LoadMachine(r Reader) (*Machine, error) {
	m := NewMachine()
	meta, ok, err := loadMeta(r)
	if err != nil {
		return nil, fmt.Errorf("load the state: %w", err)
	}
	if !ok {
		return m, nil
	}
	m.meta, m.lastWithdrawal = meta, meta.Index
	if m.edge, err = loadEdge(r, meta.LogSize); err != nil {
		return nil, fmt.Errorf("load the state: %w", err)
	}
	hotRows := hotTx{rows: rows{m.hot}}
	for _, t := range Tables {
		if !t.Hot() {
			continue
		}
		r.Ascend(t, "", func(key string, b []byte) bool {
			row := rowTypes[t].make()
			if err = command.Unmarshal(b, row); err != nil {
				err = fmt.Errorf("load row %s/%q: %w", t, key, err)
				return false
			}
			hotRows.put(t, hotRows.share(key, row), row)
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	m.hot = hotRows.freeze()
	return m, nil
}

// Root returns the current state.
func (m *Machine) Root() *Root {
	return &Root{hot: m.hot, Meta: m.meta, lastWithdrawal: m.lastWithdrawal}
}

// Index is the last entry that was handled.
func (m *Machine) Index() uint64 { return m.meta.Index }

// Skip handles an entry without a command, such as a Raft configuration: only the index
// changes.
func (m *Machine) Skip(index uint64) { m.meta.Index = index }

// Apply applies one entry. term is the term in which a leader stored it, 0 if there are no
// leaders. It returns the outcome, or panics with *Corruption or *Divergence.
func (m *Machine) Apply(b Backend, index, term uint64, entry []byte) Outcome {
	cmd, err := command.Decode(entry)
	if err != nil {
		panic(&Corruption{Index: index, Err: err})
	}
	return m.ApplyCommand(b, index, term, cmd)
}

// ApplyCommand is Apply for a decoded entry. The command must not be changed afterwards.
func (m *Machine) ApplyCommand(b Backend, index, term uint64, cmd *command.Command) Outcome {
	if index <= m.meta.Index {
		panic(&Corruption{Index: index, Err: fmt.Errorf("entry %d was taken in already", m.meta.Index)})
	}
	x := &tx{cold: b, hotTx: hotTx{rows: rows{m.hot}}, clock: m.meta.Clock, index: index, term: term, head: &cmd.Header, hash: hex.EncodeToString(cmd.Digest[:]), changes: m.room.empty(), remembered: &m.remembered, preview: m.preview}
	m.meta.Index = index
	o := m.step(x, b, cmd)
	m.room = x.changes
	if !o.Replayed {
		o.Index = index // a repeat gets the index of the first execution, because the fence is there
	}
	return o
}

// step executes the entry. If it refuses the entry, it changes nothing except the record of
// the refusal.
func (m *Machine) step(x *tx, b Backend, cmd *command.Command) Outcome {
	if o := m.admit(x, cmd); !o.OK() {
		return o
	}
	m.meta.Clock = x.clock
	if o, done := x.replay(); done {
		return o
	}
	o := execute(x, cmd)
	if o.Code == SignatureRequired {
		rejected := &tx{cold: x.cold, hotTx: hotTx{rows: rows{m.hot}}, clock: x.clock, index: x.index, term: x.term, head: x.head, hash: x.hash}
		rejected.recordRejection(cmd.Body.Kind())
		m.flush(rejected, b)
	}
	if o.plannedAgain() {
		return o
	}
	if !o.OK() {
		refused := &tx{cold: x.cold, hotTx: hotTx{rows: rows{m.hot}}, clock: x.clock, index: x.index, head: x.head, remembered: x.remembered}
		o.Index = x.index
		refused.remember(cmd.Body.Kind(), o)
		m.flush(refused, b)
		return o
	}
	o.Index = x.index
	if x.recordWithdrawals() {
		m.lastWithdrawal = x.index
	}
	x.remember(cmd.Body.Kind(), o)
	m.flush(x, b)
	m.checkpoint(cmd)
	m.updateClockLimit(x, cmd.Body)
	return o
}

// admit checks what depends on no key: the limits, the cluster's format, and whether the
// entry's time can be trusted. It sets the clock of the tx. A refusal here is not remembered
// under the request id: a repeat would be refused again.
func (m *Machine) admit(x *tx, cmd *command.Command) Outcome {
	if err := cmd.Check(); err != nil {
		return refuse(Invalid, "", "%v", err)
	}
	c := x.Cluster()
	_, isInit := cmd.Body.(*command.Init)
	if c == nil && !isInit {
		return refuse(NotInitialised, "", "the cluster has no genesis entry")
	}
	if need := command.FormatOf(cmd.Body); c != nil && need > c.Format && !declared(cmd.Body).appliesInAnyFormat() {
		return refuse(FormatTooLow, cmd.Body.Kind().String(), "needs format %d, the cluster is at %d: it rises by itself a day after the last node was upgraded", need, c.Format)
	}
	if cmd.Header.Person != "" && c != nil && c.Format < command.Format6 {
		return x.requiresFormat(command.Format6, "", "single sign-on")
	}
	if cmd.Header.PersonSub != "" && c != nil && c.Format < command.Format7 {
		return x.requiresFormat(command.Format7, "", "a person's sub")
	}
	at := cmd.Header.At
	if adv, ok := cmd.Body.(*command.AdvanceClock); ok {
		median, o := x.median(adv)
		if !o.OK() {
			return o
		}
		if x.requiresSignatures() && !x.checkClockSignatures(adv).OK() {
			return Outcome{} // the clock stays, and execute rejects the entry
		}
		at = median
	} else if c != nil && at > x.clock.Add(MaxClockStep) {
		return refuse(ClockAhead, "", "the proposer's clock says %s, the cluster's %s: more than %s ahead; set the clock of that node", at, x.clock, MaxClockStep)
	} else {
		at = m.limitClock(x, cmd)
	}
	x.clock = max(x.clock, at)
	return Outcome{}
}

// execute runs the checks and the handler of a command.
func execute(x *tx, cmd *command.Command) Outcome {
	if row, moved := x.conflicts(cmd.Header.Reads); moved {
		return refuse(Conflict, row, "the row has changed since the command was planned")
	}
	if !x.preview {
		if o := x.checkClass(cmd.Body); !o.OK() {
			return o
		}
	}
	if o := x.checkApprovalRules(cmd.Body); !o.OK() {
		return o
	}
	x.recordSigning(cmd.Body)
	before := rows{x.freeze()}
	o := declared(cmd.Body).handle(x, cmd.Body)
	if !o.OK() {
		return o
	}
	if o := x.checkVotersRemain(cmd.Body); !o.OK() {
		return o
	}
	if o := x.checkSigningAdminRemains(cmd.Body); !o.OK() {
		return o
	}
	if o := x.checkAdminCanLogIn(before, cmd.Body); !o.OK() {
		return o
	}
	if o := x.checkAdminTokenKeyRemains(before, cmd.Body); !o.OK() {
		return o
	}
	x.followReports()
	x.notePersonName(cmd.Header.Person, cmd.Header.PersonSub)
	x.fenceUnstored()
	x.fenceTimestamps()
	x.storeStatement()
	return o
}

// flush adds the changes of the tx to the state.
func (m *Machine) flush(x *tx, b Backend) {
	for i := range x.writes {
		w := &x.writes[i]
		w.encode()
		if w.old == nil && w.new == nil {
			continue // created and deleted by the same entry
		}
		m.meta.account(w, &m.part)
		if w.new == nil {
			b.Delete(w.table, w.key)
		} else {
			b.Put(w.table, w.key, w.new)
		}
	}
	for i := range x.leaves {
		record := x.leaves[i].Encode()
		b.Put(TableLog, number(m.meta.LogSize), record)
		m.edge.append(b, m.meta.LogSize, record)
		m.meta.LogSize++
	}
	m.hot = x.freeze()
	if c := x.Cluster(); c != nil {
		m.meta.Epoch = c.Epoch
	}
}

// FinishBatch computes the log root, stores the meta row, and returns the Root to publish after
// the transaction has been committed.
func (m *Machine) FinishBatch(b Backend) *Root {
	m.refreshRoot()
	b.Put(TableMeta, metaKey, m.meta.encode())
	return m.Root()
}

func (m *Machine) refreshRoot() {
	if m.meta.LogSize > 0 {
		m.meta.LogRoot = m.edge.root()
	}
}
