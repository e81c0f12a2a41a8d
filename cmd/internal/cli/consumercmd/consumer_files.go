package consumercmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

var (
	errNotInstalled = errors.New("the verifier has not loaded its files")
	errAltered      = errors.New("the verifier's files may differ from the last report, and the agent has not loaded them again")
)

// contents describes a verifier's files. The values that it points to are never modified.
type contents struct {
	trustSet   trustSetID
	jwks       []byte // nil unless the file has the public keys of trustSet
	krlVersion *uint64
	crls       *wire.LoadedCRLs

	lists      string // changes when a change of krlVersion or crls is worth a report
	generation uint64 // counts the completed updates of the files
}

// A trustSetID has the claims of a trust set whose change requires a report.
type trustSetID struct {
	digest          string
	nextAlgorithmOf uint64
	epoch           uint64

	// changes counts the changes and outages. The cluster requires a report after each revocation, also if
	// the key was published and revoked between two reports.
	changes uint64
}

// An installer writes a verifier's files, repairs them, and runs --exec.
type installer struct {
	out     string                      // "" if there are no files
	reload  func(context.Context) error // nil without --exec
	log     *slog.Logger
	changed chan struct{} // wakes the reporter
	krl     *installer    // nil without a KRL

	// reloadFailed receives the errors of reloads in the background. If it is nil, the caller waits for the reload.
	reloadFailed func(error)

	// From the first write until the reload has ended, mu is held or reloading is set. The reporter
	// waits for both, so that it never sees contents that the verifier has not loaded.
	mu         sync.Mutex
	reloading  bool      // a reload is running in the background
	superseded bool      // the files were written after that reload began
	reloadDue  bool      // the last write succeeded, and no reload has begun since
	contested  bool      // another process changed a file during a reload, and none has succeeded since
	reloaded   sync.Cond // signals a change of reloading or contested
	announce   func()    // called once, when the verifier has loaded contents; may be nil

	contents contents
	files    []*managedFile
	staged   bool // something has changed since the last attempt to write and reload
	pending  bool // the last attempt has failed
	altered  bool // since the last reload, the agent has started or another process has changed a file
}

type managedFile struct {
	path    string
	text    []byte
	write   func(path string, text []byte) error
	written bool // the file has had text
}

func newInstaller(out string, reload func(context.Context) error, log *slog.Logger) *installer {
	in := &installer{out: out, reload: reload, log: log, changed: make(chan struct{}, 1), altered: true}
	in.reloaded.L = &in.mu
	return in
}

// addKRL returns a separate installer for the KRL. sshd reads that file at each login, so it neither
// needs --exec nor waits for it.
func (in *installer) addKRL() *installer {
	in.krl = &installer{log: in.log, changed: in.changed, altered: true}
	return in.krl
}

// update calls edit, and installs what that has staged.
func (in *installer) update(ctx context.Context, edit func(*contents)) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	before := in.contents
	edit(&in.contents)
	if c := in.contents; c.trustSet != before.trustSet || c.lists != before.lists {
		in.notify()
	}
	if in.staged {
		return in.install(ctx)
	}
	if !in.pending {
		in.announceLoaded()
	}
	return nil
}

// stage sets the text of a file. It may only be called during update. The first call for a file always
// causes a reload, because that of an earlier run may have failed.
func (in *installer) stage(path string, text []byte, write func(string, []byte) error) {
	f := in.file(path)
	if f == nil {
		f = &managedFile{path: path, write: write}
		in.files = append(in.files, f)
	} else if bytes.Equal(f.text, text) {
		return
	}
	f.text, f.written, in.staged = text, false, true
}

// requireReload is stage for a file that the operator has changed.
func (in *installer) requireReload() { in.staged, in.altered = true, true }

func (in *installer) file(path string) *managedFile {
	if i := slices.IndexFunc(in.files, func(f *managedFile) bool { return f.path == path }); i >= 0 {
		return in.files[i]
	}
	return nil
}

// repair restores files that another process has changed. Call it only after the cluster has confirmed
// their text, because during an outage an operator may have removed a key by hand.
func (in *installer) repair(ctx context.Context) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !slices.ContainsFunc(in.files, (*managedFile).overwritten) {
		return nil
	}
	return in.install(ctx)
}

// retry retries a failed write or reload. If another process has changed a file, it leaves that to repair,
// and has the report retracted.
func (in *installer) retry(ctx context.Context) (err error) {
	if in.krl != nil {
		err = in.krl.retry(ctx)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if slices.ContainsFunc(in.files, (*managedFile).overwritten) {
		in.pending, in.altered = true, true
		in.notify()
	} else if in.pending && !in.reloading {
		err = errors.Join(err, in.install(ctx))
	}
	return err
}

func (f *managedFile) overwritten() bool { return f.written && f.differs() }

func (f *managedFile) differs() bool {
	text, err := readRegularFile(f.path, int64(len(f.text))+1)
	return err != nil || !bytes.Equal(text, f.text)
}

func (in *installer) install(ctx context.Context) (err error) {
	in.staged, in.pending = false, true
	in.superseded, in.reloadDue = true, false
	defer in.notify()
	for _, f := range in.files {
		err = errors.Join(err, in.write(f)) // one failure must not leave a revoked key in another file
	}
	if err != nil {
		return err
	}
	switch {
	case in.reload == nil:
		in.markLoaded()
	case in.file(in.out) == nil: // the verifier cannot load it yet
	case in.reloadFailed == nil:
		return in.finishReload(in.reload(ctx))
	default:
		in.reloadDue = true
		if !in.reloading {
			in.reloading = true
			go in.reloadInBackground(ctx)
		}
	}
	return nil
}

// reloadInBackground runs --exec until a run has begun after the last write. It never interrupts a
// run, because a surviving child process could finish later, and install the older file.
func (in *installer) reloadInBackground(ctx context.Context) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.reloadDue && ctx.Err() == nil {
		in.superseded, in.reloadDue = false, false
		in.mu.Unlock()
		err := in.reload(ctx)
		in.mu.Lock()
		if !in.superseded {
			err = in.finishReload(err)
		}
		if err != nil {
			in.reloadFailed(err)
		}
	}
	in.reloading = false
	in.reloaded.Broadcast()
	in.notify()
}

// finishReload takes the result of --exec.
func (in *installer) finishReload(err error) error {
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(in.files, (*managedFile).differs); i >= 0 {
		return fmt.Errorf("%s has changed during --exec", in.files[i].path)
	}
	in.markLoaded()
	return nil
}

func (in *installer) markLoaded() {
	in.pending, in.altered, in.contested = false, false, false
	in.contents.generation++
	in.announceLoaded()
}

func (in *installer) announceLoaded() {
	if in.announce != nil {
		in.announce()
		in.announce = nil
	}
}

// wait returns when no reload is running.
func (in *installer) wait() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.reloading {
		in.reloaded.Wait()
	}
}

func (in *installer) write(f *managedFile) error {
	if f.differs() {
		if f.written {
			in.log.Warn("another process has changed the file; restoring it", "file", f.path)
			in.altered = true
			if in.reloading {
				in.contested = true
				in.reloaded.Broadcast()
			}
		}
		if err := f.write(f.path, f.text); err != nil {
			return err
		}
		in.log.Info("updated", "file", f.path)
	}
	f.written = true
	return nil
}

func (in *installer) notify() {
	select {
	case in.changed <- struct{}{}:
	default:
	}
}

// loaded returns what the verifier has loaded, or errNotInstalled or errAltered.
func (in *installer) loaded() (contents, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	// Each repair causes another reload, so waiting for a contested file could delay the retraction forever.
	for in.reloading && !in.contested {
		in.reloaded.Wait()
	}
	c := in.contents
	if in.pending && in.altered {
		return contents{}, errAltered
	}
	if in.krl != nil {
		krl, err := in.krl.loaded()
		if err != nil {
			return contents{}, err
		}
		c.krlVersion, c.lists, c.generation = krl.krlVersion, krl.lists, c.generation+krl.generation
	}
	if in.pending || in.out != "" && c.jwks == nil && c.crls == nil {
		return contents{}, errNotInstalled
	}
	return c, nil
}

// readRegularFile is safe for any goroutine, unlike Session.ReadFile, and never waits for a pipe.
func readRegularFile(name string, limit int64) ([]byte, error) {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s must be a regular file", name)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, userinput.Unopened(name, err)
	}
	defer f.Close()
	return userinput.Read(name, f, limit)
}
