package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"filippo.io/age"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Withdrawal is a withdrawal record and its source.
type Withdrawal struct {
	*state.Leaf // summarizes Record; read only if Record is nil
	Epoch       uint64
	File        string // in which it was found
	By          string // name of the node that signed the file

	Certificates []Certificate // that Leaf is about

	Record *lifecycle.Withdrawal
	Signer lifecycle.NodeID // ID of the node By
}

// Evidence is what a directory says about withdrawals that a state does not know of. Both
// lists are in the order of the log.
type Evidence struct {
	Proven    []Withdrawal // signed by a member that the state knows, each withdrawal once
	Unproven  []Withdrawal // signed by somebody else, such as a node that joined later: enough to suspend, not to revoke
	Refused   []Refused    // files that are not believed at all
	Contained int          // files whose entries the state has already
	Files     int          // withdrawal files that were read and verified

	provenEpoch, unprovenEpoch uint64 // the highest of any source

	pending []state.PendingReport // of proposals that only another state has

	visited map[string]bool // real paths of the directories that were searched
}

// Refused is a file that is not believed, and why.
type Refused struct{ File, Why string }

// AddDir reads the withdrawals in a directory tree and verifies them against a state, such
// as that of an older backup. identity is as for Open, and not needed if the directory has no
// such file. Of a backup, only the epoch is read. It skips directories that e has already searched.
func (e *Evidence) AddDir(dir string, identity io.Reader, v *state.View) error {
	if v.Cluster() == nil {
		return errors.New("read withdrawals: the state has no cluster")
	}
	if e.visited == nil {
		e.visited = map[string]bool{}
	}
	found := search{root: dir, visited: e.visited}
	if err := found.walk(""); err != nil {
		return fmt.Errorf("read withdrawals: %w", err)
	}
	e.Refused = append(e.Refused, found.unreadable...)
	for _, name := range found.backups {
		// The header is unauthenticated. A backup without a readable one is not evidence.
		if note, err := noteOf(found.path(name)); err == nil && note.Cluster == v.Cluster().ID {
			e.noteEpoch(v, note.Epoch, "")
		}
	}
	if len(found.files) == 0 {
		return nil
	}
	if identity == nil {
		return fmt.Errorf("%s: %w", found.path(found.files[0]), errNoIdentity)
	}
	identities, err := readIdentities(identity)
	if err != nil {
		return err
	}
	for _, name := range found.files {
		if err := e.addFile(found.path(name), name, identities, v); err != nil {
			e.Refused = append(e.Refused, Refused{name, err.Error()})
		} else {
			e.Files++
		}
	}
	e.sort()
	return nil
}

// AddHistory adds what another history of the cluster withdraws after an entry, and a state does
// not know of. file says where it was found. node is the one that had it; "" = nobody knows.
func (e *Evidence) AddHistory(v, other *state.View, after uint64, file string, node lifecycle.NodeID) error {
	e.noteEpoch(v, other.Position().Epoch, node)
	var records []lifecycle.Withdrawal
	err := other.Withdrawals(after, func(_ uint64, w *lifecycle.Withdrawal) bool {
		records = append(records, *w)
		return true
	})
	return errors.Join(err, e.AddRecords(v, records, file, node))
}

// AddRecords adds the records that a state lacks. The caller has verified that they come from node.
func (e *Evidence) AddRecords(v *state.View, records []lifecycle.Withdrawal, file string, node lifecycle.NodeID) error {
	defer e.sort()
	return e.take(v, records, file, node)
}

func (e *Evidence) addFile(path, name string, identities []age.Identity, v *state.View) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close() // read only
	_, r, err := decrypt(f, identities)
	if err != nil {
		return err
	}
	s, err := readStatement(r)
	if err != nil {
		return err
	}
	c := v.Cluster()
	if s.Cluster != c.ID {
		return fmt.Errorf("it is of cluster %s, and the state is of %s (%s)", s.Cluster, c.ID, c.Name)
	}
	e.noteEpoch(v, s.Epoch, s.Node)
	return e.take(v, s.Records, name, s.Node)
}

// take adds the records that a state lacks. An invalid record does not hide the others.
func (e *Evidence) take(v *state.View, records []lifecycle.Withdrawal, file string, node lifecycle.NodeID) (invalid error) {
	by, list := node.Short(), &e.Unproven
	if n := v.Node(node); n != nil {
		if by = n.Name; n.Trusted() {
			list = &e.Proven
		}
	}
	before := len(*list)
	for i := range records {
		if err := command.CheckWithdrawal(&records[i]); err != nil {
			invalid = fmt.Errorf("%w: record %d: %w", errFormat, i+1, err)
			continue
		}
		e.noteEpoch(v, records[i].Epoch, node)
		known, err := v.HasWithdrawal(&records[i])
		if err != nil {
			return err
		}
		if !known {
			w := newWithdrawal(&records[i], file, by)
			w.Signer = node
			*list = append(*list, w)
		}
	}
	if len(*list) == before && invalid == nil {
		e.Contained++
	}
	return invalid
}

// sort orders both lists and removes duplicates. Unproven records are merged only per signer, so
// that a forged copy cannot displace a real one.
func (e *Evidence) sort() {
	proven := map[string]int{}
	e.Proven = unique(e.Proven, proven, func(w Withdrawal) string { return w.Record.ID() })
	e.Unproven = slices.DeleteFunc(e.Unproven, func(w Withdrawal) bool {
		_, found := proven[w.Record.ID()]
		return found
	})
	e.Unproven = unique(e.Unproven, map[string]int{}, func(w Withdrawal) string { return string(w.Signer) + w.Record.ID() })
}

// unique returns one withdrawal per key in log order, preferring full records to partial ones, and
// a node's removal as compromised to any other copy. It adds the keys to seen.
func unique(list []Withdrawal, seen map[string]int, key func(Withdrawal) string) (out []Withdrawal) {
	for _, w := range list {
		k := key(w)
		if i, found := seen[k]; !found {
			seen[k], out = len(out), append(out, w)
		} else if out[i].Record.Partial && !w.Record.Partial || isCompromisedNode(w) && !isCompromisedNode(out[i]) {
			out[i] = w
		}
	}
	slices.SortStableFunc(out, func(a, b Withdrawal) int {
		return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Record.Index, b.Record.Index))
	})
	return out
}
