//go:build !unix && !windows

package osfile

import (
	"errors"
	"fmt"
	"os"
)

// Lock fails: only clients run on this system.
func Lock(string) (*os.File, error) {
	return nil, fmt.Errorf("%w: servers run on Linux and macOS only", errors.ErrUnsupported)
}
