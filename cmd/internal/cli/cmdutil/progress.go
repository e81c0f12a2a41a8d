package cmdutil

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

const (
	progressInterval = 200 * time.Millisecond
	// progressDelay keeps the text format from flashing a line for a quick step.
	progressDelay = time.Second
)

// Progress is a status line with the elapsed time, redrawn in place. It is safe for concurrent
// use. Stop it before printing anything else. The zero value is hidden.
type Progress struct {
	mu          sync.Mutex
	terminal    *os.File // nil if hidden or stopped
	timer       *time.Timer
	started     time.Time
	label       string
	bytes       int64
	done, total int64 // total is 0 if it is unknown
	showAt      time.Time
	drawn       int // the width of the line on the screen
}

// StartProgress shows a status line on stderr. The line is hidden unless stderr is a terminal, and
// with JSON, YAML or verbose output.
func (s *Session) StartProgress(label string) *Progress {
	if s.Format == output.FormatJSON || s.Format == output.FormatYAML || s.Bool("verbose") {
		return &Progress{}
	}
	if s.IsText() {
		return startProgress(s.ErrOut, label, progressDelay)
	}
	return StartProgress(s.ErrOut, label)
}

// StartTextProgress is StartProgress for a wait that the other formats report with Receiptf.
func (s *Session) StartTextProgress(label string) *Progress {
	if s.text.stderr == nil {
		return &Progress{}
	}
	return s.StartProgress(label)
}

// StartProgress shows a status line if w is a terminal.
func StartProgress(w io.Writer, label string) *Progress { return startProgress(w, label, 0) }

func startProgress(w io.Writer, label string, delay time.Duration) *Progress {
	p := &Progress{started: time.Now(), showAt: time.Now().Add(delay), label: label}
	if f, ok := w.(*os.File); ok && term.IsTerminal(int(f.Fd())) && os.Getenv("TERM") != "dumb" {
		p.terminal = f
		p.tick()
	}
	return p
}

// Setf replaces the label, and reports whether the line is visible.
func (p *Progress) Setf(format string, args ...any) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if label := fmt.Sprintf(format, args...); p.terminal != nil && label != p.label {
		p.label = label
		p.draw()
	}
	return p.terminal != nil
}

// SetTotal adds a bar that is full once Advance or Write have counted total units.
func (p *Progress) SetTotal(total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total = total
}

// Advance counts n finished units.
func (p *Progress) Advance(n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done += n
}

// Write adds len(b) to the byte count that follows the label, and to the finished units.
func (p *Progress) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += int64(len(b))
	p.done += int64(len(b))
	return len(b), nil
}

// Stop erases the line. Further calls do nothing.
func (p *Progress) Stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.terminal != nil {
		p.timer.Stop()
		if p.drawn > 0 {
			_, _ = fmt.Fprintf(p.terminal, "\r%*s\r", p.drawn, "") // cosmetic
		}
		p.terminal = nil
	}
}

func (p *Progress) tick() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.terminal != nil {
		p.draw()
		p.timer = time.AfterFunc(progressInterval, p.tick)
	}
}

func (p *Progress) draw() {
	if time.Now().Before(p.showAt) {
		return
	}
	text := fmt.Sprintf("[%s] %s", time.Since(p.started).Truncate(time.Second), p.label)
	if p.bytes > 0 {
		text += fmt.Sprintf(": %.1f MB", float64(p.bytes)/1e6)
	}
	// The window may have been resized since the last line.
	line, width := output.NewTerminal(p.terminal).ProgressLine(text, p.done, p.total)
	_, _ = fmt.Fprintf(p.terminal, "\r%s%*s", line, max(0, p.drawn-width), "") // cosmetic
	p.drawn = width
}
