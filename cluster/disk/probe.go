package disk

import (
	"errors"
	"fmt"
	"os"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// probeBytes is enough for the writes of an ordinary start.
const probeBytes = 256 << 10

// ProbeSpace checks that a node could start in the data directory root, by writing a temporary file.
// Unlike CheckSpace, it notices a quota and a lack of inodes. It does not need the directory's lock.
func ProbeSpace(root string) error {
	f, err := os.CreateTemp(root, "space"+osfile.TempInfix+"*")
	if err == nil {
		err = errors.Join(os.Remove(f.Name()), writeZeros(f, probeBytes), f.Close())
	}
	if err != nil {
		return fmt.Errorf("check for free space: %w", err)
	}
	return nil
}
