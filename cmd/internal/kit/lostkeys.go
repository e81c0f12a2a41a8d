package kit

import (
	"fmt"
	"io"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// lostKeys finds the key versions that verifiers pin, and that a backup cannot bring back.
type lostKeys struct {
	pinned   map[lifecycle.KeyID]bool
	failures []string // one sentence for each version
}

// LostKeys reads a decrypted backup, and describes each key version that verifiers pin and that has no
// escrow copy in it. CheckBackup includes them in its failures.
func LostKeys(r io.Reader) ([]string, error) {
	in, err := snapshot.NewReader(r)
	if err != nil {
		return nil, err
	}
	lost := lostKeys{pinned: map[lifecycle.KeyID]bool{}}
	err = in.Rows(func(t state.Table, _ string, row []byte) error { return lost.addRow(t, row) })
	return lost.failures, err
}

// addRow relies on the order of a snapshot, which has keys before versions.
func (l *lostKeys) addRow(t state.Table, row []byte) error {
	switch t {
	case state.TableKeys:
		var k lifecycle.Key
		if err := command.Unmarshal(row, &k); err != nil {
			return err
		}
		l.pinned[k.ID] = k.Purpose.IsPinned(k.Issuer)
	case state.TableVersions:
		var v lifecycle.Version
		if err := command.Unmarshal(row, &v); err != nil {
			return err
		}
		if l.pinned[v.Key] && isLostWithTheNodes(&v) {
			l.failures = append(l.failures, fmt.Sprintf("%s version %d has no escrow copy, so a restore loses it (chancery key rotate %[1]s --custody shared creates a version with one)", v.Key, v.Number))
		}
	}
	return nil
}

// isLostWithTheNodes reports whether a version signs or is about to, and only the nodes' key stores have
// its private key. An imported or adopted key also exists outside the cluster.
func isLostWithTheNodes(v *lifecycle.Version) bool {
	current := v.State
	if current == lifecycle.Suspended {
		current = v.SuspendedFrom
	}
	inUse := current == lifecycle.Active || (current == lifecycle.PreActivation && v.PublishedAt != 0)
	escrowed := v.Shared != nil && v.Shared.Escrow != nil
	return inUse && !escrowed && !v.Provenance().External()
}
