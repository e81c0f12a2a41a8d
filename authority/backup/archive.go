package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"filippo.io/age"

	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const archivePrefix = "archive-"

// copyStem is how the name of an archive file's copy begins. The node and the cluster follow.
func copyStem(a *lifecycle.Archive) string {
	return archivePrefix + strings.TrimSuffix(a.FileName(), lifecycle.ArchiveSuffix)
}

func (s *Service) archiveCopyPath(a *lifecycle.Archive, c *lifecycle.Cluster) string {
	return filepath.Join(s.Dir, copyStem(a)+tail(s.Node, c.ID))
}

// copyArchives copies the archive files that are not in the directory yet. It runs after the state
// was written, so it covers every file that the state refers to.
func (s *Service) copyArchives(ctx context.Context, c *lifecycle.Cluster, to []age.Recipient) (err error) {
	defer func() {
		if ctx.Err() == nil {
			s.troubles.set(&s.troubles.archive, err)
		}
	}()
	files, err := s.Ledger.View().Archives()
	for _, a := range files {
		path := s.archiveCopyPath(a, c)
		if a.Stage != lifecycle.ArchiveOnDisk || ctx.Err() != nil {
			continue
		}
		if note, err := noteOf(path); err == nil && note.Kind == Archive {
			continue
		}
		switch err := s.copyArchive(ctx, a, c, to); {
		case err == nil:
			s.announce(path)
		case errors.Is(err, state.ErrArchiveUnavailable): // status reports it, and the next backup tries again
			s.Log.Warn("the backup omits an archive file", "err", err)
		default:
			return err
		}
	}
	return errors.Join(err, ctx.Err())
}

// retryArchives copies the files that the last backup could not.
func (s *Service) retryArchives(ctx context.Context) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	c, to, err := s.recipients(s.Ledger.View())
	if err != nil {
		return err
	}
	return s.copyArchives(ctx, c, to)
}

func (s *Service) copyArchive(ctx context.Context, a *lifecycle.Archive, c *lifecycle.Cluster, to []age.Recipient) error {
	note := Note{Kind: Archive, Cluster: c.ID, Node: s.Node, At: lifecycle.Instant(s.Clock().UnixMilli()), ArchiveFile: a.FileName()}
	_, err := s.write(ctx, s.archiveCopyPath(a, c), to, note, func(w io.Writer) error { return s.Archive.Copy(w, a) })
	if err != nil {
		return fmt.Errorf("copy %s to %s: %w", a.FileName(), s.Dir, err)
	}
	return nil
}

// BackUpArchive prepares an archive file for deletion, as BackUpSegments does for the journal.
func (s *Service) BackUpArchive(ctx context.Context, a *lifecycle.Archive) error {
	s.writing.Lock()
	c, to, err := s.recipients(s.Ledger.View())
	if err == nil {
		err = s.copyArchive(ctx, a, c, to)
	}
	s.writing.Unlock()
	if err != nil || len(s.Hook) == 0 {
		return err
	}
	if err := s.upload(ctx, []string{s.archiveCopyPath(a, c)}); err != nil {
		return fmt.Errorf("the backup hook failed: %w", err)
	}
	return nil
}

// ArchiveCopies has the paths of encrypted and plain copies of archive files, by file name.
type ArchiveCopies map[string][]string

// AddDir adds the copies in a directory. If recursive is set, it searches as for evidence.
func (c ArchiveCopies) AddDir(dir string, recursive bool) error {
	dirs := []string{dir}
	if recursive {
		s := search{root: dir, visited: map[string]bool{}}
		if err := s.walk(""); err != nil {
			return err
		}
		dirs = dirs[:0]
		for visited := range s.visited {
			dirs = append(dirs, visited)
		}
	}
	var err error
	for _, dir := range dirs {
		entries, readErr := os.ReadDir(dir)
		err = errors.Join(err, readErr)
		for _, e := range entries {
			path, name := filepath.Join(dir, e.Name()), strings.ToLower(e.Name())
			if strings.HasSuffix(name, lifecycle.ArchiveSuffix) {
				c[name] = append(c[name], path)
			} else if strings.HasPrefix(name, archivePrefix) && strings.HasSuffix(name, suffix) {
				if note, err := noteOf(path); err == nil && note.Kind == Archive {
					c[note.ArchiveFile] = append(c[note.ArchiveFile], path)
				}
			}
		}
	}
	return err
}

// Restore stores the first valid copy of a file in dir. open returns the decrypted content of a copy.
func (c ArchiveCopies) Restore(dir *archive.Dir, a *lifecycle.Archive, open func(path string) (io.ReadCloser, error)) error {
	err := errors.New("no copy was found")
	for _, path := range c[a.FileName()] {
		err = dir.Receive(a, func(w io.Writer) error {
			r, err := open(path)
			if err != nil {
				return err
			}
			defer r.Close()
			_, err = io.Copy(w, io.LimitReader(r, archive.MaxFileBytes(a)))
			return err
		})
		if err == nil {
			break
		}
	}
	return err
}
