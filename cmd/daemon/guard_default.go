package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/fsm/osfile"
)

// defaultGuard stores the rollback guard of a node that does not set guard: on its token if that
// can hold it, and otherwise in a file beside the data directory.
type defaultGuard struct {
	token       guard.Store // nil = the key store is not a token
	dataDir     string
	node        string
	fileSystems fileSystems

	mu   sync.Mutex  // held by Save, which sets file
	file *guard.File // nil until the first Save that needs one
}

func (c *Config) defaultGuard(token guard.Store) *defaultGuard {
	return &defaultGuard{token: token, dataDir: filepath.Clean(c.DataDir), node: c.NodeName, fileSystems: hostFileSystems}
}

// dirs returns the possible directories, the best first. The last is DATA_DIR-guard, which the node
// creates. For DIR/data, the first is DIR-guard, which the package and the Helm chart provide.
// No two data directories share one, so nodes of different clusters can have the same name.
func (g *defaultGuard) dirs() []string {
	own := g.dataDir + "-guard"
	if parent := filepath.Dir(g.dataDir); filepath.Base(g.dataDir) == "data" && parent != "/" {
		return []string{parent + "-guard", own}
	}
	return []string{own}
}

// existingFile returns the file that has this node's guard, if there is one.
func (g *defaultGuard) existingFile() (guard.File, bool) {
	for _, dir := range g.dirs() {
		if file := (guard.File{Dir: dir, Name: g.node}); file.Exists() {
			return file, true
		}
	}
	return guard.File{}, false
}

// expectedDir returns the directory that has the guard, or else the one that Save tries first.
func (g *defaultGuard) expectedDir() string {
	if file, ok := g.existingFile(); ok {
		return file.Dir
	}
	dirs := g.dirs()
	if _, err := os.Stat(dirs[0]); err == nil {
		return dirs[0]
	}
	return dirs[len(dirs)-1]
}

// Load implements guard.Store.
func (g *defaultGuard) Load(ctx context.Context) ([]byte, error) {
	if g.token != nil {
		if record, err := g.token.Load(ctx); !errors.Is(err, guard.ErrNone) {
			return record, err
		}
	}
	file, ok := g.existingFile()
	if !ok {
		return nil, guard.ErrNone
	}
	return file.Load(ctx)
}

// Save implements guard.Store. It returns guard.ErrUnsupported if no place can hold a first guard.
func (g *defaultGuard) Save(ctx context.Context, record []byte) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.file != nil {
		return g.file.Save(ctx, record)
	}
	if g.token != nil {
		if err := g.token.Save(ctx, record); !errors.Is(err, guard.ErrUnsupported) {
			return err
		}
	}
	if file, ok := g.existingFile(); ok {
		g.file = &file
		return file.Save(ctx, record)
	}
	var failures []string
	for _, dir := range g.dirs() {
		file := guard.File{Dir: dir, Name: g.node}
		err := g.prepare(dir)
		if err == nil {
			err = file.Save(ctx, record)
		}
		if err == nil {
			g.file = &file
			return nil
		}
		if isNoSpace(err) { // the node retries
			return err
		}
		failures = append(failures, err.Error())
	}
	return fmt.Errorf("%w: %s", guard.ErrUnsupported, strings.Join(failures, "; "))
}

// prepare creates dir if it is the node's own, and checks that a guard there would last. One that
// vanished with a container would leave the node without a vote.
func (g *defaultGuard) prepare(dir string) error {
	onFileSystem := dir
	_, err := os.Stat(dir)
	create := notExist(err) && dir == g.dataDir+"-guard"
	if create {
		onFileSystem = filepath.Dir(dir)
	} else if err != nil {
		return err
	}
	// If only data_dir is mounted, its parent is at best an anonymous volume, which goes with the container.
	besideOnlyVolume := create && g.fileSystems.inContainer() && g.fileSystems.mountPoint(g.dataDir)
	if besideOnlyVolume || !g.fileSystems.lastsAsLongAs(onFileSystem, g.dataDir) {
		return fmt.Errorf("%s is not on persistent storage", dir)
	}
	if !create {
		return nil
	}
	if err := os.Mkdir(dir, disk.DirMode); err != nil {
		return err
	}
	return osfile.SyncDir(filepath.Dir(dir))
}
