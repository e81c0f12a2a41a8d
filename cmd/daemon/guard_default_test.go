package daemon

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// fakeFileSystems has a device for each mount point, and "/" for all other paths.
func fakeFileSystems(container bool, temporary string, mounts ...string) fileSystems {
	under := func(path, mount string) bool { return path == mount || strings.HasPrefix(path, mount+"/") }
	return fileSystems{
		device: func(path string) (uint64, bool) {
			for i, mount := range mounts {
				if under(path, mount) {
					return uint64(i + 1), true
				}
			}
			return 0, path != "/missing"
		},
		temporary:   func(path string) bool { return temporary != "" && under(path, temporary) },
		remote:      func(string) bool { return true },
		mountPoint:  func(path string) bool { return slices.Contains(mounts, path) },
		inContainer: func() bool { return container },
	}
}

func TestDefaultGuardDirectory(t *testing.T) {
	for _, c := range []struct {
		name, dataDir, existing string
		mounts                  []string
		container               bool
		temporary               string
		want                    string // "" = no guard can be written
	}{
		{name: "the package", dataDir: "chancery/data", existing: "chancery-guard", want: "chancery-guard"},
		{name: "a data volume on a host", dataDir: "chancery/data", existing: "chancery-guard", mounts: []string{"chancery"}, want: "chancery-guard"},
		{name: "no package", dataDir: "chancery/data", want: "chancery/data-guard"},
		{name: "several nodes in a directory", dataDir: "chancery/n1", existing: "chancery-guard", want: "chancery/n1-guard"},
		{name: "a container with a volume for it", dataDir: "chancery/data", existing: "chancery-guard", mounts: []string{"chancery-guard", "chancery"}, container: true, want: "chancery-guard"},
		{name: "a container without", dataDir: "chancery/data", existing: "chancery-guard", mounts: []string{"chancery"}, container: true, want: "chancery/data-guard"},
		{name: "a container that mounts only data_dir", dataDir: "chancery/data", mounts: []string{"chancery/data"}, container: true},
		{name: "data_dir inside an anonymous volume", dataDir: "chancery/data", mounts: []string{"chancery", "chancery/data"}, container: true},
		{name: "tmpfs", dataDir: "chancery/data", existing: "chancery-guard", mounts: []string{"chancery-guard"}, temporary: "chancery-guard", want: "chancery/data-guard"},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			noError(t, os.MkdirAll(filepath.Join(root, c.dataDir), 0o700))
			noError(t, os.MkdirAll(filepath.Join(root, c.existing), 0o700))
			var mounts []string
			for _, mount := range c.mounts {
				mounts = append(mounts, filepath.Join(root, mount))
			}
			config := Config{DataDir: filepath.Join(root, c.dataDir), NodeName: "n1"}
			g := config.defaultGuard(nil)
			var temporary string
			if c.temporary != "" {
				temporary = filepath.Join(root, c.temporary)
			}
			g.fileSystems = fakeFileSystems(c.container, temporary, mounts...)
			if _, err := g.Load(t.Context()); !errors.Is(err, guard.ErrNone) {
				t.Fatalf("the first Load = %v, want ErrNone", err)
			}
			err := g.Save(t.Context(), []byte("record"))
			if c.want == "" {
				if !errors.Is(err, guard.ErrUnsupported) {
					t.Fatalf("Save = %v, want ErrUnsupported", err)
				}
				return
			}
			noError(t, err)
			if _, err := os.Stat(filepath.Join(root, c.want, "n1.guard")); err != nil {
				t.Error(err)
			}
			noError(t, os.MkdirAll(filepath.Join(root, "chancery-guard"), 0o700)) // a later directory must not hide the guard
			if got, err := config.defaultGuard(nil).Load(t.Context()); string(got) != "record" {
				t.Errorf("Load after a restart = %q, %v", got, err)
			}
		})
	}
}

// failingToken is a token without a guard, on which every write fails.
type failingToken struct{ load, save error }

func (f failingToken) Load(context.Context) ([]byte, error) { return nil, f.load }
func (f failingToken) Save(context.Context, []byte) error   { return f.save }

func TestDefaultGuardUsesFileOnlyIfTokenCannotHoldIt(t *testing.T) {
	config, absent := Config{DataDir: t.TempDir(), NodeName: "n1"}, errors.New("the token is absent")
	unavailable := config.defaultGuard(failingToken{absent, absent})
	if err := unavailable.Save(t.Context(), []byte("record")); !errors.Is(err, absent) {
		t.Errorf("Save without the token = %v", err)
	}
	keysOnly := failingToken{guard.ErrNone, guard.ErrUnsupported}
	noError(t, config.defaultGuard(keysOnly).Save(t.Context(), []byte("record")))
	if got, err := config.defaultGuard(keysOnly).Load(t.Context()); string(got) != "record" {
		t.Errorf("Load = %q, %v", got, err)
	}
	if _, err := unavailable.Load(t.Context()); !errors.Is(err, absent) {
		t.Errorf("Load without the token = %v", err)
	}
}

func TestOnlyVoterChangesItsGuard(t *testing.T) {
	testenv.NeedServers(t)
	c := configure(t, "n1")
	must(Init(t.Context(), c, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler)))(t)
	runUntilGuarded := func(c Config, dir string) {
		t.Helper()
		n := start(t, c)
		for !(guard.File{Dir: dir, Name: "n1"}).Exists() || !n.daemon.files.dir.Guarded() {
			time.Sleep(10 * time.Millisecond)
		}
		n.stop(t)
	}
	explicit, first, second := c, t.TempDir(), t.TempDir()
	explicit.Guard = guardFile + first
	runUntilGuarded(explicit, first)
	runUntilGuarded(c, c.DataDir+"-guard")

	noError(t, os.Rename(c.DataDir+"-guard", c.DataDir+"-away"))
	if err := Run(t.Context(), c, "test", func(*Daemon) { t.Fatal("the node started") }); err == nil || !strings.Contains(err.Error(), "guard is missing") {
		t.Fatalf("Run with a data directory but not its guard = %v", err)
	}
	noError(t, os.Rename(c.DataDir+"-away", c.DataDir+"-guard"))

	explicit.Guard = guardFile + second
	runUntilGuarded(explicit, second)
}

func TestNodeRunsWithoutPlaceForGuard(t *testing.T) {
	testenv.NeedServers(t)
	c := configure(t, "n1")
	noError(t, os.WriteFile(c.DataDir+"-guard", nil, 0o600)) // unlike a mode, this also stops root
	must(Init(t.Context(), c, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler)))(t)
	for range 2 {
		n := start(t, c)
		for n.daemon.guardState() != health.GuardUnsupported {
			time.Sleep(10 * time.Millisecond)
		}
		n.stop(t)
	}
}
