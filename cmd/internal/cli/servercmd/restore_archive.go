//go:build !clientonly && !windows

package servercmd

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/sudo"
	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// restoreArchives copies the archive files that the data directory lacks, or for a plan, only looks
// for them. backupFile is empty for a recovery. It warns instead of failing, because the cluster works without its history.
func restoreArchives(s *cmdutil.Session, conf daemon.Config, backupFile string, plan daemon.RecoveryPlan) {
	dir, failed := archive.NewDir(filepath.Join(conf.DataDir, archive.DirName)), 0
	plan.Archives = slices.DeleteFunc(plan.Archives, func(a *lifecycle.Archive) bool {
		_, err := os.Stat(dir.Path(a))
		return err == nil && !s.Bool("rehearse") // a rehearsal must not rely on a running node's files
	})
	if len(plan.Archives) == 0 {
		return
	}
	copies := backup.ArchiveCopies{}
	err := sudo.AsCaller(func() (err error) {
		dirs := []string{conf.Backup.Dir, s.String("evidence")}
		if backupFile != "" {
			err = copies.AddDir(filepath.Dir(backupFile), false)
			dirs = append(dirs, backup.SavedArchiveDir(backupFile))
		}
		for _, dir := range dirs {
			if _, missing := os.Stat(dir); !errors.Is(missing, fs.ErrNotExist) {
				err = errors.Join(err, copies.AddDir(dir, true))
			}
		}
		return err
	})
	if err != nil {
		s.Notef("warning: searching for archive files: %v", err)
	}
	progress := s.StartProgress("restoring archive files")
	progress.SetTotal(int64(len(plan.Archives)))
	var first error
	for _, a := range plan.Archives {
		progress.Advance(1)
		if !plan.Done && len(copies[a.FileName()]) > 0 {
			continue
		}
		if err := copies.Restore(dir, a, func(path string) (io.ReadCloser, error) { return openArchiveCopy(s, path) }); err != nil {
			if failed++; first == nil {
				first = errors.New(a.FileName() + ": " + err.Error())
			}
		}
	}
	progress.Stop()
	if failed > 0 {
		s.Notef("warning: %d archive files cannot be restored (%v). The cluster works without them, but cannot show their events or certificates. "+
			"To add them later, run chancery backup decrypt on their archive-*.age copies, move the results to %s, and make the service user their owner.",
			failed, first, filepath.Join(conf.DataDir, archive.DirName))
	}
}

func openArchiveCopy(s *cmdutil.Session, path string) (r io.ReadCloser, err error) {
	err = sudo.AsCaller(func() error {
		if strings.EqualFold(filepath.Ext(path), lifecycle.ArchiveSuffix) {
			r, err = os.Open(path)
			return err
		}
		identity, err := s.Identity()
		if err == nil {
			_, r, err = backup.Decrypt(path, identity)
		}
		return err
	})
	return r, err
}
