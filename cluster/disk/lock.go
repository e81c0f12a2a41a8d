package disk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// acquire takes the exclusive lock and writes the pid into the file. Only the lock counts: the file
// and its content survive a crash.
func acquire(path, root string) (io.Closer, error) {
	f, err := osfile.Lock(path)
	if errors.Is(err, osfile.ErrLocked) {
		holder := "another process"
		raw, _ := os.ReadFile(path) // without the pid, the message says "another process"
		if pid, err := strconv.Atoi(strings.TrimSpace(string(raw))); err == nil {
			holder = fmt.Sprintf("process %d", pid)
		}
		return nil, fmt.Errorf("open %s: %w by %s: stop it first, or give this node its own data_dir", root, ErrLocked, holder)
	}
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	pid := []byte(strconv.Itoa(os.Getpid()) + "\n")
	// Where locks are mandatory, as on SMB, the lock itself denies this write.
	if err := os.WriteFile(path, pid, 0o600); err != nil && !errors.Is(err, os.ErrPermission) {
		_ = f.Close() // err is the error to report
		return nil, fmt.Errorf("write pid to lock file: %w", err)
	}
	return f, nil
}
