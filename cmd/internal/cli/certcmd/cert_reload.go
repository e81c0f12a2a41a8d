package certcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// reloadMark is a marker file beside a certificate or a file of CRLs. It exists while the server
// may not have loaded that file: it is written before the file is replaced, and removed after
// --exec has succeeded. The next run of a timer then repeats --exec although nothing has changed.
type reloadMark string

func (d reloadMark) set() error {
	if err := os.WriteFile(string(d), []byte("--exec has not succeeded since this file was replaced\n"), 0o600); err != nil {
		return fmt.Errorf("record the pending --exec: %w", err)
	}
	return nil
}

func (d reloadMark) isSet() bool {
	_, err := os.Stat(string(d))
	return err == nil
}

// reload makes the server load the file, and removes the marker after success.
func (d reloadMark) reload(ctx context.Context, load func(context.Context) error) error {
	if err := load(ctx); err != nil {
		return fmt.Errorf("%w: the next run with --exec will retry it (%s)", err, string(d))
	}
	if err := os.Remove(string(d)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("clear the pending --exec: %w", err)
	}
	return nil
}
