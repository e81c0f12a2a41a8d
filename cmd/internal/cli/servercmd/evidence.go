//go:build !clientonly && !windows

package servercmd

import (
	"errors"
	"io/fs"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/state"
)

// evidence returns a reader for --evidence and the node's backup directory, or nil if neither is
// set. A problem with the backup directory is reported in the plan and does not stop the recovery.
func evidence(s *cmdutil.Session, backupDir string) func(*state.View) (*backup.Evidence, error) {
	dir := s.String("evidence")
	if dir == "" && backupDir == "" {
		return nil
	}
	return func(v *state.View) (*backup.Evidence, error) {
		e := new(backup.Evidence)
		if dir != "" {
			identity, err := s.Identity()
			if err != nil {
				return nil, err
			}
			if err := e.AddDir(dir, identity, v); err != nil && identity == nil {
				return nil, cmdutil.Usagef("--evidence: %v", err)
			} else if err != nil {
				return nil, err
			}
		}
		if backupDir != "" {
			identity, err := s.Identity()
			if err != nil {
				return nil, err
			}
			if err := e.AddDir(backupDir, identity, v); err != nil && !errors.Is(err, fs.ErrNotExist) {
				e.Refused = append(e.Refused, backup.Refused{File: "[backup] dir", Why: err.Error()})
			}
		}
		return e, nil
	}
}
