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
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/sshsign"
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

// ownerProofFile is in the identity directory, and has the node's signature over ownerStatement. Like a
// plaintext identity key, it shows that the data directory is that node's, so it never leaves the disk.
// Unlike that key, it lets no one pose as the node. It covers none of the directory's contents, because a
// crashed node cannot sign its last entries; docs/security.md describes what a copy allows.
const (
	ownerProofFile      = "owner.proof"
	ownerProofNamespace = "chancery-data-dir"
)

func ownerStatement(clusterID string) []byte {
	return fmt.Appendf(nil, "chancery-data-dir/1\ncluster: %s\n", clusterID)
}

// writeOwnerProof writes ownerProofFile, unless it is already valid.
func (p *nodeFiles) writeOwnerProof() error {
	if id, err := readOwnerProof(p.dir.Identity(), p.member.ClusterID); err == nil && id == p.key.NodeID() {
		return nil
	}
	proof, err := sshsign.SignWith(p.key.Signer(), ownerProofNamespace, ownerStatement(p.member.ClusterID))
	if err != nil {
		return err
	}
	return writeOwn(p.path(ownerProofFile), proof)
}

func readOwnerProof(identityDir, clusterID string) (lifecycle.NodeID, error) {
	proof, err := readText(filepath.Join(identityDir, ownerProofFile), maxConfigBytes)
	if err != nil {
		return "", err
	}
	key, err := sshsig.Signer(ownerProofNamespace, ownerStatement(clusterID), []byte(proof))
	if err != nil {
		return "", err
	}
	return lifecycle.NodeID(key.SPKIHash()), nil
}

// dataDirOwner returns the node that an identity directory provably belongs to. The node's certificate is
// public, and so proves nothing.
func dataDirOwner(identityDir, clusterID string) (lifecycle.NodeID, error) {
	if id, err := readOwnerProof(identityDir, clusterID); err == nil {
		return id, nil
	}
	key, err := identity.NewStore(identityDir).LoadKey()
	if err != nil {
		return "", err
	}
	return key.NodeID(), nil
}

func addRemainsOf(s *cluster.Survivor, dir string, e *backup.Evidence) (string, error) {
	var m membership
	if b, err := os.ReadFile(filepath.Join(dir, "identity", membershipFile)); err == nil {
		if json.Unmarshal(b, &m) == nil && m.ClusterID != s.View.Cluster().ID {
			return "", fmt.Errorf("it is of cluster %s (%s)", m.ClusterID, m.ClusterName)
		}
	}
	name := "a node that has lost its identity"
	id, err := dataDirOwner(filepath.Join(dir, "identity"), s.View.Cluster().ID)
	if err == nil {
		name = "a node that joined later"
		if n := s.View.Node(id); n != nil {
			name = n.Name
		}
	} else if errors.Is(err, identity.ErrEncrypted) {
		name = "a node whose identity is encrypted"
	}
	// The state file may have withdrawals whose log entries are damaged. If it cannot be opened, only
	// the Raft log is read.
	opened := false
	err = store.Inspect(filepath.Join(dir, "state"), func(v *state.View) error {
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
