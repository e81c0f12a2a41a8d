package auditcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/store"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// readLogDir reads the lifecycle log of a stopped node, beginning with leaf number `from`.
// The position is that of the node's state, which has been verified as a whole.
func readLogDir(dir string, from uint64, each eventFunc) (position *wire.Position, err error) {
	var errEach error
	err = store.Inspect(filepath.Join(dir, "state"), func(v *state.View) error {
		at := v.Position()
		position = &wire.Position{Epoch: at.Epoch, Index: at.Index, LogSize: at.LogSize, LogRoot: at.LogRoot[:]}
		return v.Leaves(from, func(n uint64, leaf *state.Leaf, raw []byte) bool {
			errEach = each(&wire.LogEntry{Number: n, Leaf: string(raw), Event: transport.Event(v, leaf)})
			return errEach == nil
		})
	})
	var altered *store.Altered
	switch {
	case err == nil:
		return position, errEach
	case errors.Is(err, store.ErrInUse):
		return nil, fmt.Errorf("a node is running in %s: stop it, or omit --dir to query it", dir)
	case errors.Is(err, fs.ErrNotExist):
		return nil, cmdutil.Usagef("--dir: %s holds no state: specify a node's data directory", dir)
	case errors.Is(err, store.ErrDamaged), errors.As(err, &altered):
		return nil, cmdutil.CheckFailedf("the state in %s is damaged: %v; start the node to rebuild it from its snapshot and log", dir, err)
	}
	return nil, err
}
