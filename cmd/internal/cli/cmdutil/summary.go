package cmdutil

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

// TextTerminal returns the printer for one of a command's streams, or nil if that stream gets
// another format than text. Text is the default only if both stdout and the stream are terminals.
func TextTerminal(format string, stdout, stream io.Writer) *output.Terminal {
	byDefault := format == "" && IsTerminal(stdout) && IsTerminal(stream)
	if format != output.FormatText && !byDefault {
		return nil
	}
	return output.NewTerminal(stream)
}

// ChosenFormat returns the format that --output or the environment selects, or "".
func ChosenFormat(c *cli.Context) string {
	return cmp.Or(c.String("output"), os.Getenv("CHANCERY_OUTPUT"))
}

// LocalTerminal returns the printer for the stdout of a command that has no Session, or nil if the
// format is not text.
func LocalTerminal(c *cli.Context) *output.Terminal {
	return TextTerminal(ChosenFormat(c), c.App.Writer, c.App.Writer)
}

// textOutput is the state of the text format. It holds back the latest summary until the command
// ends, so that later warnings appear below the sentence, and a later error removes its check mark.
type textOutput struct {
	stdout, stderr *output.Terminal // nil for a stream that gets another format

	mu     sync.Mutex // guards the fields below, because daemons print from several goroutines
	held   *output.Summary
	heldOn *output.Terminal
	// summarized is set by the first summary. A command without one reports the files that it wrote.
	summarized bool
	written    []string
}

// IsText reports whether the format is text. Format is then FormatTable, because both show the
// same columns. Use it only to skip work or rows, and never to change how something looks.
func (s *Session) IsText() bool { return s.text.stdout != nil }

// Summary returns the command's Sentence about name as a success, or with --plan as a preview.
func (s *Session) Summary(name string) *output.Summary {
	if s.Bool("plan") {
		return &output.Summary{Sentence: "Would " + s.Sentence.Infinitive(name) + ". Nothing was changed."}
	}
	return &output.Summary{Status: output.Done, Sentence: s.Sentence.Past(name)}
}

// Announce prints a summary to stderr, or outside the text format only its warnings.
// It is for commands whose stdout is
// data or empty. The others set View.Summary.
func (s *Session) Announce(summary *output.Summary) {
	if s.text.stderr != nil {
		_ = s.hold(s.text.stderr, summary) // like Notef, it ignores a closed stderr
		return
	}
	s.Warn(summary.Warnings())
}

// Receiptf is Notef for a message that a summary replaces. The text format omits it.
func (s *Session) Receiptf(format string, args ...any) {
	if !s.ReplacesReceipts() {
		s.Notef(format, args...)
	}
}

// ReplacesReceipts reports whether stderr has the text format, in which Receiptf prints nothing.
func (s *Session) ReplacesReceipts() bool { return s.text.stderr != nil }

// ClearScreen erases the terminal in the text and table formats.
func (s *Session) ClearScreen() error {
	if s.Format != output.FormatTable {
		return nil
	}
	return output.NewTerminal(s.Out).Clear()
}

// Flush prints the summary that is held back. Call it before a prompt that follows a summary.
func (s *Session) Flush() error { return s.hold(nil, nil) }

// hold prints the previous summary, and holds back the next one. A command that runs until it is
// stopped holds nothing back.
func (s *Session) hold(on *output.Terminal, next *output.Summary) error {
	s.text.mu.Lock()
	defer s.text.mu.Unlock()
	var err error
	if s.text.held != nil {
		err = s.text.heldOn.Print(output.View{Summary: s.text.held})
		s.text.held = nil
	}
	if s.IsText() {
		err = errors.Join(err, s.text.stdout.PrintOmitted())
	}
	s.text.summarized = s.text.summarized || next != nil
	if next != nil && s.longRunning {
		return errors.Join(err, on.Print(output.View{Summary: next}))
	}
	s.text.held, s.text.heldOn = next, on
	return err
}

func (s *Session) printText(v output.View) error {
	if v.Summary != nil {
		return s.hold(s.text.stdout, v.Summary)
	}
	if err := s.Flush(); err != nil {
		return err
	}
	if v.Text == "" && v.Header != nil && len(v.Rows) == 0 {
		s.printNote(output.Info, "No results.")
		return nil
	}
	return s.text.stdout.Print(v)
}

// printNote writes a message to stderr. The prefixes that mark warnings and errors in a pipe
// become symbols in the text format.
func (s *Session) printNote(status output.Status, text string) {
	if s.text.stderr == nil {
		fmt.Fprintln(s.ErrOut, output.Sanitize(text))
		return
	}
	m := output.Message{Status: status, Text: text}
	if rest, found := strings.CutPrefix(text, "warning: "); found {
		m = output.Message{Status: output.Warning, Text: rest}
	} else if rest, found := strings.CutPrefix(text, "chancery: "); found {
		m = output.Message{Status: output.Failed, Text: rest}
	}
	s.text.mu.Lock()
	defer s.text.mu.Unlock()
	switch {
	case s.text.held == nil:
		_ = s.text.stderr.PrintMessage(m) // there is nowhere to report a closed stderr
	case m.Status == output.Info:
		s.text.held.Note(m.Text)
	default:
		s.text.held.Warn(m.Text)
		if s.text.heldOn != s.text.stderr && !s.sharesScreen() {
			_ = s.text.stderr.PrintMessage(m)
		}
	}
}

// finishText prints the last summary, and returns the error that remains to be reported.
func (s *Session) finishText(err error) error {
	if files := s.unreportedFiles(); err == nil && len(files) > 0 {
		s.Announce(&output.Summary{Status: output.Done, Sentence: "Wrote " + output.List(files) + "."})
	}
	s.text.mu.Lock()
	if summary := s.text.held; summary != nil && err != nil {
		err = s.addError(summary, err)
	}
	s.text.mu.Unlock()
	if flushErr := s.Flush(); flushErr != nil && err == nil {
		return fmt.Errorf("write output: %w", flushErr)
	}
	return err
}

func (s *Session) recordFile(name string) {
	s.text.mu.Lock()
	defer s.text.mu.Unlock()
	if !slices.Contains(s.text.written, name) {
		s.text.written = append(s.text.written, name)
	}
}

func (s *Session) unreportedFiles() []string {
	s.text.mu.Lock()
	defer s.text.mu.Unlock()
	if s.text.summarized || s.longRunning {
		return nil
	}
	return s.text.written
}

// addError removes the check mark from the summary of a command that has failed. If the error only
// means that the change continues, the summary reports it, and only the exit code remains.
func (s *Session) addError(summary *output.Summary, err error) error {
	if summary.Status == output.Done {
		summary.Status = output.Warning
	}
	own, ok := errors.AsType[*Error](err)
	if !ok || own.Unfinished == nil || own.Error() != err.Error() {
		return err
	}
	summary.Status = output.Waiting
	summary.RequestID = own.RequestID
	summary.Warn(own.Unfinished.Warning)
	if own.Unfinished.Next.Command != "" {
		summary.ReplaceNext(own.Unfinished.Next)
	}
	if s.text.stderr == nil {
		return err // stderr is a file, which gets the usual error
	}
	return &SilentError{Exit: own.Exit}
}

// Unfinished is how a summary reports that its change continues after the command has ended.
type Unfinished struct {
	Warning string
	Next    output.Step
}
