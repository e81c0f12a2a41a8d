package cmdutil

import (
	"io"
	"testing"

	"github.com/creack/pty"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

func TestClearScreen(t *testing.T) {
	t.Setenv("TERM", "xterm")
	for format, want := range map[string]string{output.FormatTable: "\x1b[H\x1b[2J", output.FormatJSON: ""} {
		master, tty, err := pty.Open()
		if err != nil {
			t.Fatal(err)
		}
		defer master.Close()
		s := &Session{Out: tty, Format: format}
		if err := s.ClearScreen(); err != nil {
			t.Fatal(err)
		}
		if err := tty.Close(); err != nil {
			t.Fatal(err)
		}
		if got, _ := io.ReadAll(master); string(got) != want { // Linux ends the stream with EIO
			t.Errorf("-o %s: the terminal got %q, want %q", format, got, want)
		}
	}
}
