package cmdutil

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// A File is a name with its new content.
type File struct {
	Name string
	Data []byte
}

// ReplacePair replaces two files so that, even after a crash, both names have their old content or
// both have the new one. Each keeps its owner and permissions, as with ReplaceFile. If first does
// not exist, it is created after second is replaced.
//
// No system call renames two files at once. So each name briefly becomes a symbolic link that
// passes through one shared link, and replacing that link switches both:
//
//	cert.pem -> .cert.pem.chancery-switch/current/0
//	key.pem  -> .cert.pem.chancery-switch/current/1
//	current  -> old, then new
//	old/1    -> .key.pem.chancery-old
//	new/1    -> .key.pem.chancery-new
//
// Contents stay in the directory of their file, which may be what protects them. The links are
// relative, so that they also work in a container that mounts the directory elsewhere.
func ReplacePair(first, second File) error {
	if _, err := os.Stat(first.Name); errors.Is(err, fs.ErrNotExist) {
		if err := ReplaceFile(second.Name, second.Data, SecretMode); err != nil {
			return err
		}
		return ReplaceFile(first.Name, first.Data, 0o644)
	}
	return withPair(first, second, func(p *pair) error { return runSteps(p.steps()) })
}

// CheckPair returns the error with which ReplacePair would fail, and changes neither file.
func CheckPair(first, second File) error {
	if _, err := os.Stat(first.Name); errors.Is(err, fs.ErrNotExist) {
		return CheckReplaceable(second.Name)
	}
	return withPair(first, second, (*pair).stage)
}

// FinishPair turns the links of an interrupted ReplacePair back into files. name is its first file.
func FinishPair(name string) error {
	dir := switchDirOf(name)
	if _, err := os.Lstat(string(dir)); err != nil {
		return nil //nolint:nilerr // nothing was interrupted, or reading the file reports the cause
	}
	return dir.locked(dir.finish)
}

// A sibling is the suffix of a hidden file beside one of the pair.
type sibling string

const (
	oldContent  sibling = ".chancery-old"
	newContent  sibling = ".chancery-new"
	pendingLink sibling = ".chancery-link"
	switchName  sibling = ".chancery-switch"
)

func (s sibling) of(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+string(s))
}

// pairPath returns the path that a sibling with content belongs to, and any other path unchanged.
func pairPath(path string) string {
	for _, s := range []sibling{oldContent, newContent} {
		if base, ok := strings.CutSuffix(filepath.Base(path), string(s)); ok && strings.HasPrefix(base, ".") {
			return filepath.Join(filepath.Dir(path), base[1:])
		}
	}
	return path
}

// physicalPath returns an absolute path without symbolic links, from which relative links can be
// computed. The working directory may itself have been reached through a link.
func physicalPath(name string) string {
	if dir, err := os.Getwd(); err == nil && !filepath.IsAbs(name) {
		name = dir + string(filepath.Separator) + name // Join would resolve .. without following links
	}
	return followLinks(name)
}

// A switchDir holds the links of one replacement. It is created first and removed last, so its
// presence shows that there is something to finish.
type switchDir string

func switchDirOf(name string) switchDir {
	return switchDir(switchName.of(pairPath(physicalPath(name))))
}

func (d switchDir) path(names ...string) string {
	return filepath.Join(string(d), filepath.Join(names...))
}

// locked excludes other processes, which would take a running replacement for an interrupted one.
func (d switchDir) locked(do func() error) error {
	parent, err := os.Open(filepath.Dir(string(d)))
	if err != nil {
		return err
	}
	defer parent.Close()
	if err := lockDir(parent); err != nil {
		return fmt.Errorf("lock %s: %w", parent.Name(), err)
	}
	return do()
}

// finish renames the content that each name now leads to over that name, and removes the rest.
func (d switchDir) finish() error {
	for i := range 2 {
		link, err := os.Readlink(d.path("old", strconv.Itoa(i)))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return err
		}
		if err := restoreFile(pairPath(d.path("old", link))); err != nil {
			return err
		}
	}
	return os.RemoveAll(string(d))
}

func restoreFile(path string) error {
	if content := followLinks(path); content != path && pairPath(content) == path {
		if err := renameAndSync(content, path); err != nil {
			return err
		}
	}
	for _, s := range []sibling{oldContent, newContent, pendingLink} {
		if err := os.Remove(s.of(path)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

type pair struct {
	dir   switchDir
	files [2]replacement
	data  [2][]byte
}

func newPair(first, second File) (*pair, error) {
	p := &pair{dir: switchDirOf(first.Name)}
	for i, f := range []File{first, second} {
		r, err := planReplacement(physicalPath(f.Name), len(f.Data))
		if err != nil {
			return nil, err
		}
		if r.old == nil || r.inPlace {
			return nil, fmt.Errorf("cannot replace %s and %s in one step: that needs Linux, and %s must be a file with no other hard link "+
				"that is not a mount point, and that this user can recreate with the same owner", first.Name, second.Name, f.Name)
		}
		p.files[i], p.data[i] = r, f.Data
	}
	return p, nil
}

func withPair(first, second File, do func(*pair) error) error {
	dir := switchDirOf(first.Name)
	return dir.locked(func() error {
		if err := dir.finish(); err != nil {
			return err
		}
		p, err := newPair(first, second)
		if err != nil {
			return err
		}
		return errors.Join(do(p), dir.finish())
	})
}

// steps returns what precedes finish. Each step is durable before the next one begins.
func (p *pair) steps() []func() error {
	redirect := func(r replacement) func() error {
		return func() error { return renameAndSync(pendingLink.of(r.path), r.path) }
	}
	return []func() error{p.stage, redirect(p.files[0]), redirect(p.files[1]),
		func() error { return renameAndSync(p.dir.path("next"), p.dir.path("current")) }}
}

func runSteps(steps []func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// stage creates all links and contents, so that the later steps only rename.
func (p *pair) stage() error {
	dirs := []string{p.dir.path(), p.dir.path("old"), p.dir.path("new")}
	for _, dir := range dirs {
		if err := errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o755)); err != nil { // readers pass through it, whatever the umask
			return err
		}
	}
	if err := errors.Join(os.Symlink("old", p.dir.path("current")), os.Symlink("new", p.dir.path("next"))); err != nil {
		return err
	}
	for i, r := range p.files {
		n := strconv.Itoa(i)
		err := errors.Join(relativeLink(oldContent.of(r.path), p.dir.path("old", n)), relativeLink(newContent.of(r.path), p.dir.path("new", n)))
		if err != nil {
			return err
		}
		err = errors.Join(relativeLink(p.dir.path("current", n), pendingLink.of(r.path)), os.Link(r.path, oldContent.of(r.path)), r.create(newContent.of(r.path), p.data[i]))
		if err != nil {
			return err
		}
		dirs = append(dirs, filepath.Dir(r.path))
	}
	for _, dir := range dirs {
		if err := osfile.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// create writes a new file with the metadata of the old one.
func (r replacement) create(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, SecretMode)
	if err != nil {
		return err
	}
	return errors.Join(r.fill(f, data), f.Sync(), f.Close())
}

func relativeLink(target, link string) error {
	relative, err := filepath.Rel(filepath.Dir(link), target)
	if err != nil {
		return err
	}
	return os.Symlink(relative, link)
}

func renameAndSync(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return osfile.SyncDir(filepath.Dir(to))
}
