package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// WrittenBy returns a state backup in dir that a node of this name has written, or "".
func WrittenBy(dir, node string) (string, error) {
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("list the backups: %w", err)
	}
	for _, f := range files {
		rest, ok := strings.CutPrefix(f.Name(), statePrefix)
		if !ok || len(rest) < len(nameTime) || !strings.HasSuffix(rest, suffix) {
			continue
		}
		if cluster, ok := strings.CutPrefix(rest[len(nameTime):], "-"+node+"-"); ok && !strings.Contains(cluster, "-") {
			return filepath.Join(dir, f.Name()), nil
		}
	}
	return "", nil
}
