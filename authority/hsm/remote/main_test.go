//go:build unix

package remote

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
)

// TestMain lets this test binary be the process that it starts.
func TestMain(m *testing.M) {
	if slices.Equal(os.Args[1:], words) {
		fmt.Fprintln(os.Stderr, Serve(openInChild))
		os.Exit(1)
	}
	dir, err := os.MkdirTemp("", "chancery-remote-")
	if err != nil {
		panic(err)
	}
	scratch = dir
	code := m.Run()
	if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

// shortLimitFault makes the next process, and only that one, abandon a call after 100 ms.
const shortLimitFault = "shortlimit"

func openInChild(ctx context.Context, c hsm.Config, log *slog.Logger) (hsm.KeyStore, error) {
	if dir := os.Getenv("CHANCERY_FAULT_DIR"); dir != "" && os.Remove(filepath.Join(dir, shortLimitFault)) == nil {
		c.AbandonAfter = 100 * time.Millisecond
	}
	return hsm.Open(ctx, c, log)
}

// scratch is what all tests share.
var scratch string
