package cmdutil

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestTextErrorKeepsLinesOfHint(t *testing.T) {
	var out strings.Builder
	err := wire.Errorf(wire.Denied, "denied").WithHint("chancery auth whoami\nto finish, run: chancery status")
	PrintTextError(output.NewTerminal(&out), err, nil)
	if want := "Next: chancery auth whoami\n"; !strings.Contains(out.String(), want) || !strings.Contains(out.String(), "run: chancery status\n") {
		t.Errorf("got %q, want each command of the hint on a line of its own", out.String())
	}
}

func TestMergeAttemptsIgnoresAges(t *testing.T) {
	got := mergeAttempts([]string{"n1:7600: the lease ran out 1m2.5s ago", "n2:7600: the lease ran out 850ms ago"})
	if want := "n1:7600 and n2:7600: the lease ran out 1m2.5s ago"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMergeAttempts(t *testing.T) {
	got := mergeAttempts([]string{
		"n1:7600: dial tcp n1:7600: connect: connection refused",
		"n2:7600: no leader is known",
		"n3:7600: dial tcp n3:7600: connect: connection refused",
	})
	if want := "n1:7600 and n3:7600: connection refused; n2:7600: no leader is known"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
