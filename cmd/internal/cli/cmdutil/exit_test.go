package cmdutil_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestForeignCAHint: a restored cluster has a new CA, and old clients are told where to get it.
func TestForeignCAHint(t *testing.T) {
	if e := cmdutil.DescribeError(&client.Unavailable{UntrustedCertificate: true, Err: errors.New("connection refused")}); !strings.Contains(e.Hint, "chancery cluster ca --config") {
		t.Errorf("hint %q", e.Hint)
	}
}

func TestDifferentClusterHint(t *testing.T) {
	e := cmdutil.DescribeError(&client.Unavailable{UntrustedCertificate: true, DifferentCluster: true})
	if !strings.Contains(e.Hint, "different cluster") || !strings.Contains(e.Hint, "chancery restore") || e.Exit != cmdutil.ExitUnavailable {
		t.Errorf("got %+v", e)
	}
}

func TestWrongClockHint(t *testing.T) {
	for exit, err := range map[int]error{
		cmdutil.ExitUnavailable: &client.Unavailable{OutsideValidity: true, Err: errors.New("connection refused")},
		cmdutil.ExitRefused:     wire.Errorf(wire.StaleRequestID, "use a new one").WithHint("chancery issuer show corp"),
		cmdutil.ExitCheckFailed: cmdutil.VerificationError(client.ErrExpired),
	} {
		if e := cmdutil.DescribeError(err); !strings.Contains(e.Hint, "check this host's clock") || e.Exit != exit {
			t.Errorf("got %+v, want a hint about the clock and exit code %d", e, exit)
		}
	}
}

func TestLateSignatureHint(t *testing.T) {
	if e := cmdutil.DescribeError(&client.Unavailable{Err: errors.Join(context.DeadlineExceeded, client.ErrLate)}); !strings.Contains(e.Hint, "request_age") {
		t.Errorf("hint %q", e.Hint)
	}
}
