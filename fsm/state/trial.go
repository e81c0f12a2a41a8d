package state

import (
	"fmt"
	"iter"
	"maps"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/tree"
)

// A Trial applies commands to what a View shows, one after the other, as a log would. It stores
// nothing, and the View does not change. DryRun is enough for a single command.
type Trial struct {
	machine Machine
	file    *lazy
	rows    trialRows
	archive ArchiveFiles
}

// NewTrial begins with the state of a View.
func NewTrial(v *View) (*Trial, error) {
	file := &lazy{cold: v.cold}
	t := &Trial{machine: Machine{hot: v.hot, meta: v.root.Meta, lastWithdrawal: v.root.lastWithdrawal}, file: file, rows: trialRows{file, map[Table]tree.Tree[[]byte]{}}, archive: v.files}
	var err error
	if t.machine.edge, err = loadEdge(file, v.root.Meta.LogSize); file.err != nil {
		err = file.err
	}
	if err != nil {
		return nil, fmt.Errorf("begin a trial: %w", err)
	}
	return t, nil
}

// SkipSignatures makes the trial accept commands that are not signed yet.
func (t *Trial) SkipSignatures() { t.machine.preview = true }

// DryRun returns the outcome that Do would have, without changing the trial.
func (t *Trial) DryRun(cmd *command.Command) Outcome {
	o, _ := dryRun(t.View(), cmd, t.machine.preview)
	return o
}

// Do applies a command as the next entry.
func (t *Trial) Do(cmd *command.Command) (Outcome, error) {
	return t.apply(t.machine.Index()+1, func(index uint64) Outcome { return t.machine.ApplyCommand(&t.rows, index, 0, cmd) })
}

// Entry applies an entry of a log. data is nil for an entry without a command.
func (t *Trial) Entry(index, term uint64, data []byte) error {
	_, err := t.apply(index, func(index uint64) Outcome {
		if data == nil {
			t.machine.Skip(index)
			return Outcome{}
		}
		return t.machine.Apply(&t.rows, index, term, data)
	})
	return err
}

// apply returns an error if the entry would stop a node, or if the state file cannot be read.
// The Trial is of no use afterwards.
func (t *Trial) apply(index uint64, fn func(uint64) Outcome) (o Outcome, err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *Corruption:
			err = p
		case *Divergence:
			err = p
		default:
			panic(p)
		}
		if t.file.err != nil {
			err = t.file.err
		}
	}()
	return fn(index), nil
}

// View returns the state so far. Later commands do not change it.
func (t *Trial) View() *View {
	t.machine.refreshRoot()
	rows := trialRows{t.rows.file, maps.Clone(t.rows.above)}
	for _, name := range Tables {
		if above, changed := t.rows.above[name]; changed {
			t.rows.above[name] = above.Fork()
		}
	}
	return NewView(t.machine.Root(), func(read func(Reader) error) error { return read(&rows) }).WithArchive(t.archive)
}

// trialRows are rows in memory over those of a file. nil is a row that was deleted.
type trialRows struct {
	file  Reader
	above map[Table]tree.Tree[[]byte]
}

// Get implements Reader.
func (r *trialRows) Get(t Table, key string) []byte {
	if row, changed := r.above[t].Get(key); changed {
		return row
	}
	return r.file.Get(t, key)
}

// Ascend implements Reader.
func (r *trialRows) Ascend(t Table, from string, fn func(key string, row []byte) bool) {
	next, stop := iter.Pull2(func(yield func(string, []byte) bool) { r.above[t].Ascend(from, yield) })
	defer stop()
	key, row, more := next()
	going := true
	pass := func() {
		if row != nil {
			going = fn(key, row)
		}
		key, row, more = next()
	}
	r.file.Ascend(t, from, func(old string, was []byte) bool {
		for going && more && key < old {
			pass()
		}
		switch {
		case !going:
		case more && key == old:
			pass()
		default:
			going = fn(old, was)
		}
		return going
	})
	for going && more {
		pass()
	}
}

// Put implements Backend.
func (r *trialRows) Put(t Table, key string, row []byte) {
	if row == nil {
		row = []byte{}
	}
	r.set(t, key, row)
}

// Delete implements Backend.
func (r *trialRows) Delete(t Table, key string) { r.set(t, key, nil) }

func (r *trialRows) set(t Table, key string, row []byte) {
	rows := r.above[t]
	rows.Put(key, row)
	r.above[t] = rows
}

// DryRun runs a command on a View without changing anything, so that a command without a
// chance is refused before it costs a log entry. It ignores RequestIDs.
func DryRun(v *View, cmd *command.Command) Outcome {
	o, _ := DryRunFence(v, cmd)
	return o
}

// DryRunFence is DryRun and also returns the fence that the command would open. It is nil
// if the command ends no right to sign or is refused.
func DryRunFence(v *View, cmd *command.Command) (Outcome, *lifecycle.Fence) {
	return dryRun(v, cmd, false)
}

// Preview is DryRunFence for a command that is not signed yet. See View.CheckSignatures.
func Preview(v *View, cmd *command.Command) (Outcome, *lifecycle.Fence) { return dryRun(v, cmd, true) }

func (v *View) dryRunTx(cmd *command.Command) (*tx, *lazy) {
	file := &lazy{cold: v.cold}
	return &tx{cold: file, hotTx: hotTx{rows: rows{v.hot}}, clock: v.root.Meta.Clock, index: v.root.Meta.Index + 1, head: &cmd.Header, dryRun: true}, file
}

func dryRun(v *View, cmd *command.Command, preview bool) (Outcome, *lifecycle.Fence) {
	o, fence, err := tryCommand(v, cmd, preview)
	if err != nil {
		return refuse(Conflict, "", "it cannot be tried: %v", err), nil
	}
	return o, fence
}

// CheckCommand is like DryRun, but returns a *Rejection only if the state refuses the command. Any other
// error means that this node could not read the state.
func CheckCommand(v *View, cmd *command.Command) error {
	o, _, err := tryCommand(v, cmd, false)
	if err != nil {
		return err
	}
	return o.Err()
}

func tryCommand(v *View, cmd *command.Command, preview bool) (Outcome, *lifecycle.Fence, error) {
	m := &Machine{hot: v.hot, meta: v.root.Meta}
	x, file := v.dryRunTx(cmd)
	x.preview = preview
	if o := m.admit(x, cmd); !o.OK() {
		return o, nil, file.err
	}
	o := execute(x, cmd)
	if file.err != nil || !o.OK() {
		return o, nil, file.err
	}
	return o, get[lifecycle.Fence](x.hot, TableFences, fenceKey(fenceOpen, x.index)), nil
}
