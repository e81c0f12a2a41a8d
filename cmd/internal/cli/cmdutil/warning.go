package cmdutil

import (
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

const warningPrefix = "warning: "

// warningLog is the state of a command's warnings, which go to stderr in every output format.
type warningLog struct {
	mu   sync.Mutex // guards the fields below, because daemons print from several goroutines
	seen map[string]bool
	// held has the warnings of -o json, until it is known whether they belong in an error object.
	held   []string
	daemon bool // see RunUntilStopped
}

// Warn prints each warning to stderr, unless the command has printed it before.
func (s *Session) Warn(warnings []string) {
	for _, w := range warnings {
		text := strings.TrimPrefix(w, warningPrefix)
		if s.recordWarning(text) {
			s.printNote(output.Warning, warningPrefix+text)
		}
	}
}

// recordWarning reports whether a warning must be printed now.
func (s *Session) recordWarning(text string) bool {
	log := &s.warnings
	log.mu.Lock()
	defer log.mu.Unlock()
	if log.daemon {
		return true
	}
	if log.seen[text] {
		return false
	}
	if log.seen == nil {
		log.seen = map[string]bool{}
	}
	log.seen[text] = true
	if s.Format == output.FormatJSON {
		log.held = append(log.held, text)
		return false
	}
	return true
}

// warnOfView prints the warnings that a view contains, except those that the user sees on the same screen.
func (s *Session) warnOfView(v output.View) {
	var visible []string
	switch {
	case !s.sharesScreen():
	case s.IsText() && v.Summary != nil:
		visible = v.Summary.Warnings()
	case s.isTable() && v.Text == "":
		visible = v.WarningFields()
	}
	s.Warn(slices.DeleteFunc(v.Warnings(), func(w string) bool { return slices.Contains(visible, w) }))
}

// sharesScreen reports whether stdout and stderr have one destination, as on a terminal or after 2>&1.
func (s *Session) sharesScreen() bool {
	out, outIsFile := s.Out.(*os.File)
	errOut, errIsFile := s.ErrOut.(*os.File)
	if !outIsFile || !errIsFile {
		return s.Out == s.ErrOut
	}
	a, errA := out.Stat()
	b, errB := errOut.Stat()
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// takeHeldWarnings returns the warnings that -o json has held back since the last call.
func (s *Session) takeHeldWarnings() []string {
	s.warnings.mu.Lock()
	defer s.warnings.mu.Unlock()
	held := s.warnings.held
	s.warnings.held = nil
	return held
}

func (s *Session) printHeldWarnings() {
	for _, text := range s.takeHeldWarnings() {
		s.printNote(output.Warning, warningPrefix+text)
	}
}

// finishWarnings prints the warnings that -o json has held back. After a failure, it adds them to the
// error instead, so that stderr has only one object.
func (s *Session) finishWarnings(err error) error {
	if _, silent := errors.AsType[*SilentError](err); err == nil || silent {
		s.printHeldWarnings()
		return err
	}
	if held := s.takeHeldWarnings(); len(held) > 0 {
		return &Error{ErrorInfo: ErrorInfo{Warnings: held}, Cause: err}
	}
	return err
}

// RunUntilStopped is NoTimeout for a daemon, whose warnings are printed at once and can recur.
func (s *Session) RunUntilStopped() {
	s.NoTimeout()
	s.printHeldWarnings()
	s.warnings.mu.Lock()
	defer s.warnings.mu.Unlock()
	s.warnings.daemon = true
}

// MergeWarnings appends the elements of more that warnings does not contain.
func MergeWarnings(warnings, more []string) []string {
	for _, w := range more {
		if !slices.Contains(warnings, w) {
			warnings = append(warnings, w)
		}
	}
	return warnings
}

// MoreResults returns the warning for a page that is not the last.
func MoreResults(next wire.Text) string {
	return "more results are available: --cursor " + shell.Quote(next)
}

// KeyIsMissing reports whether the cluster confirms that no key has this name. It is for warnings
// about typos, so it waits only briefly, and ignores other errors.
func (s *Session) KeyIsMissing(name string) bool {
	_, err := Call(s, WithArg((*client.Client).Key, name), client.Patience(time.Second))
	return wire.CodeOf(err) == wire.KeyNotFound
}
