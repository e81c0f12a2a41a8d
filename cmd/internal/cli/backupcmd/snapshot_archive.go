package backupcmd

import (
	"cmp"
	"fmt"
	"io"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// savedArchive describes the archive files that `snapshot save` has stored beside a snapshot.
type savedArchive struct {
	Dir     string   `json:"dir"`
	Files   int      `json:"files"`
	Missing []string `json:"missing,omitempty"`
}

// saveArchive downloads the archive files that a snapshot refers to, and verifies them with its hashes.
// It returns nil if there are none. A file that the cluster has lost must not prevent every later
// snapshot, so it only causes a warning.
func saveArchive(s *cmdutil.Session, snapshotFile string, files []*lifecycle.Archive) *savedArchive {
	if len(files) == 0 {
		return nil
	}
	saved := &savedArchive{Dir: backup.SavedArchiveDir(snapshotFile)}
	dir := archive.NewDir(saved.Dir)
	progress := s.StartProgress("downloading the archive")
	progress.SetTotal(int64(len(files)))
	var first error
	for _, a := range files {
		if err := dir.Receive(a, func(w io.Writer) error { return downloadArchiveFile(s, w, a) }); err != nil {
			saved.Missing = append(saved.Missing, a.FileName())
			first = cmp.Or(first, fmt.Errorf("%s: %w", a.FileName(), err))
		} else {
			saved.Files++
		}
		progress.Advance(1)
	}
	progress.Stop()
	if first != nil {
		s.Notef("warning: %d of %d archive files were not saved, so a restore would lack their old events and certificates: %v", len(saved.Missing), len(files), first)
	}
	return saved
}

func downloadArchiveFile(s *cmdutil.Session, w io.Writer, a *lifecycle.Archive) error {
	r, err := cmdutil.Call(s, (*client.Client).Snapshot, client.Query(wire.QueryArchive, a.FileName()))
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.Copy(w, io.LimitReader(r, archive.MaxFileBytes(a)))
	return err
}
