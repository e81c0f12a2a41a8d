package daemon

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/store"
)

// addRemains adds to the evidence what data directories of other nodes show: dir itself, or
// those below it. They may be damaged, and copies may be old, so no such node counts as a voter.
// It returns a line about each.
func addRemains(s *cluster.Survivor, dir string, e *backup.Evidence) (lines []string, err error) {
	if dir == "" {
		return nil, nil
	}
	dirs, err := backup.FindDataDirs(dir)
	if err != nil {
		return nil, err
	}
	own, err := os.Stat(s.Dir.Root())
	if err != nil {
		return nil, err
	}
	for _, d := range dirs {
		if i, err := os.Stat(d); err == nil && os.SameFile(i, own) {
			continue
		}
		line, err := addRemainsOf(s, d, e)
		if err != nil {
			e.Refused = append(e.Refused, backup.Refused{File: d, Why: err.Error()})
			continue
		}
		lines = append(lines, line)
	}
	return lines, nil
}

func addRemainsOf(s *cluster.Survivor, dir string, e *backup.Evidence) (string, error) {
	var m membership
	if b, err := os.ReadFile(filepath.Join(dir, "identity", membershipFile)); err == nil {
		if json.Unmarshal(b, &m) == nil && m.ClusterID != s.View.Cluster().ID {
			return "", fmt.Errorf("it is of cluster %s (%s)", m.ClusterID, m.ClusterName)
		}
	}
	// Whoever has the key of a node can sign what it withdraws, so the directory proves as much.
	var id lifecycle.NodeID
	name := "a node that has lost its identity"
	if key, err := identity.NewStore(filepath.Join(dir, "identity")).LoadKey(); err == nil {
		id, name = key.NodeID(), "a node that joined later"
		if n := s.View.Node(id); n != nil {
			name = n.Name
		}
	} else if errors.Is(err, identity.ErrEncrypted) {
		name = "a node whose identity is encrypted"
	}
	// The state file may have withdrawals whose log entries are damaged. If it cannot be opened, only
	// the Raft log is read.
	opened := false
	err := store.Inspect(filepath.Join(dir, "state"), func(v *state.View) error {
		if opened = v.Cluster() != nil; !opened {
			return nil
		}
		return e.AddState(s.View, v, dir, id)
	})
	if opened && err != nil {
		return "", err
	}
	r, err := s.Remains(dir, func(v *state.View) error { return e.AddState(s.View, v, dir, id) })
	switch {
	case err != nil:
		return "", err
	case !r.Damaged:
		return fmt.Sprintf("%s: the log of %s, which is whole up to entry %d. If that node can start, perhaps nothing has to be recovered", dir, name, r.Last), nil
	case r.Unread > 0:
		return fmt.Sprintf("%s: the log of %s, which is damaged, up to entry %d; entries before that are lost: %d", dir, name, r.Last, r.Unread), nil
	}
	return fmt.Sprintf("%s: the log of %s, which is damaged, up to entry %d", dir, name, r.Last), nil
}
