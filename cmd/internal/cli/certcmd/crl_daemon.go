package certcmd

import (
	"bytes"
	"errors"
	"log/slog"
	"os"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/crlfile"
)

// follow updates the file until it is interrupted. It logs errors and retries at the next poll.
func (f *crlFetcher) follow() {
	f.s.RunUntilStopped()
	log := slog.New(slog.NewTextHandler(f.s.ErrOut, nil)).With("file", f.out)
	f.Warn = func(text string) { log.Warn(text) }
	install := func(responses []*crlfile.Response) bool {
		f.reread()
		update, err := f.Merge(responses)
		if update.Changed {
			log.Info("updated", "crls", len(update.CRLs))
		}
		if e, ok := errors.AsType[*cmdutil.Error](err); ok && e.Hint != "" {
			log.Error("the CRLs are not current; will retry", "err", err, "hint", e.Hint)
		} else if err != nil {
			log.Error("the CRLs are not current; will retry", "err", err)
		}
		if err := f.reload(); err != nil {
			log.Error("the server has not loaded the CRLs; will retry", "err", err)
		}
		return update.Changed
	}
	// An explicit --timeout ends f.s.Ctx. It must limit each download, not the daemon.
	crlfile.Follower{Downloader: &f.Downloader, URLs: f.URLs, Every: f.s.Duration("every"), Timeout: f.s.Timeout, Install: install, Warn: f.Warn}.Run(f.s.Context.Context)
}

// reread picks up new roots, and notices a deleted or altered --out, which the next merge then
// restores. It does not adopt that file's CRLs, which could be older.
func (f *crlFetcher) reread() {
	if text, err := os.ReadFile(f.out); err != nil || !bytes.Equal(text, f.Text) {
		f.Text = nil
	}
	if info, err := os.Stat(f.s.String("roots")); f.s.String("roots") == "-" || err == nil && !info.Mode().IsRegular() {
		return // a pipe can be read only once
	}
	roots, err := readCRLRoots(f.s)
	if err != nil {
		f.Warn("using the previous roots: " + err.Error())
		return
	}
	f.Downloader.Roots = roots
}
