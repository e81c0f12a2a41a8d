package store

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/fsm/fsmtest"
)

// copyDir makes what a kill would leave: everything that was written, whether
// synced or not, because the page cache outlives the process.
func copyDir(t testing.TB, from string) string {
	t.Helper()
	to := t.TempDir()
	entries, err := os.ReadDir(from)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(from, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(to, e.Name()), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return to
}

// TestKilledWhileApplying looks at the directory at each step of a batch.
func TestKilledWhileApplying(t *testing.T) {
	script := fsmtest.Script(9)
	want := stands(t, script)
	left := map[string]string{} // step -> directory as it was
	dir := t.TempDir()
	s := open(t, dir, Options{commitEvery: never})
	apply(t, s, batch(1, script[:5]))
	mustCommit(t, s)
	s.opts.crash = func(step string) error {
		left[step] = copyDir(t, dir)
		return nil
	}
	apply(t, s, batch(6, script[5:]))
	mustCommit(t, s)
	for step, index := range map[string]int{"apply: begin": 5, "apply: publish": 5, "commit: begin": 5, "commit: write": 5, "commit: done": 10} {
		again := open(t, left[step], Options{})
		if got := standOf(t, again); got != want[index] {
			t.Fatalf("killed at %q: reopened at %d", step, got.at.Index)
		}
		apply(t, again, batch(1, script)) // Raft replays
		if standOf(t, again) != want[10] {
			t.Fatalf("killed at %q: the replay leads elsewhere", step)
		}
	}
}

// TestKilledWhileRestoring finds the old state or the new one, whole.
func TestKilledWhileRestoring(t *testing.T) {
	script := fsmtest.Script(9)
	want, snap := stands(t, script), taken(t, script)
	left := map[string]string{}
	dir := t.TempDir()
	s := open(t, dir, Options{commitEvery: never})
	apply(t, s, batch(1, script[:3]))
	mustCommit(t, s)
	s.opts.crash = func(step string) error {
		left[step] = copyDir(t, dir)
		return nil
	}
	// In the middle of loading too, by a reader that looks away.
	half := &stepReader{from: bytes.NewReader(snap), at: len(snap) / 2, step: func() { left["half read"] = copyDir(t, dir) }}
	if _, replaced, err := s.Restore(half); err != nil || !replaced {
		t.Fatal(err)
	}
	for step, index := range map[string]int{"restore: load": 3, "half read": 3, "restore: sync": 3, "restore: rename": 3, "restore: sync directory": 10} {
		again := open(t, left[step], Options{})
		if got := standOf(t, again); got != want[index] {
			t.Fatalf("killed at %q: reopened at %d", step, got.at.Index)
		}
		if _, err := os.Stat(again.path(newName)); !os.IsNotExist(err) {
			t.Fatalf("killed at %q: the new file is left lying about", step)
		}
		if _, replaced, err := again.Restore(bytes.NewReader(snap)); err != nil || replaced != (index == 3) {
			t.Fatalf("killed at %q: restored again: %v, %v", step, replaced, err)
		}
		if standOf(t, again) != want[10] {
			t.Fatalf("killed at %q: the second restore leads elsewhere", step)
		}
	}
	if len(left) != 5 {
		t.Fatalf("steps seen: %v", left)
	}
}

type stepReader struct {
	from io.Reader
	at   int
	step func()
}

func (r *stepReader) Read(p []byte) (int, error) {
	if r.step != nil && r.at <= 0 {
		r.step()
		r.step = nil
	}
	n, err := r.from.Read(p[:min(len(p), 512)])
	r.at -= n
	return n, err
}

// TestFailedStepsOfRestore: an error at a step, instead of a kill, leaves the old
// state in use; after the rename the Store ends, because its file has lost its name.
func TestFailedStepsOfRestore(t *testing.T) {
	script := fsmtest.Script(4)
	want, snap := stands(t, script), taken(t, script)
	for _, step := range []string{"restore: load", "restore: sync", "restore: rename", "restore: sync directory"} {
		dir := t.TempDir()
		s := open(t, dir, Options{crash: func(at string) error {
			if at == step {
				return syscall.EIO
			}
			return nil
		}})
		apply(t, s, batch(1, script[:2]))
		if _, _, err := s.Restore(bytes.NewReader(snap)); err == nil {
			t.Fatalf("%s: no error", step)
		}
		if standOf(t, s) != want[2] {
			t.Fatalf("%s: the old state is not in use", step)
		}
		_, err := s.ApplyBatch(batch(3, script[2:]))
		if ended := err != nil; ended != (step == "restore: sync directory") {
			t.Fatalf("%s: applying on: %v", step, err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if got := standOf(t, open(t, dir, Options{})); got != want[5] {
			t.Fatalf("%s: reopened at %d", step, got.at.Index)
		}
	}
}

// The child process of the two tests below: it applies and restores until it is
// killed, by itself at a named step or by its parent at any moment.
const (
	childDir  = "CHANCERY_TEST_STORE_DIR"
	childStep = "CHANCERY_TEST_STORE_STEP" // "step n": SIGKILL at the n-th time; "" = wait for the parent
	childKeys = 3000
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(childDir); dir != "" {
		child(dir, os.Getenv(childStep))
		return
	}
	code := m.Run()
	if manyDir != "" {
		_ = os.RemoveAll(manyDir) // scratch of the benchmarks
	}
	os.Exit(code)
}

func child(dir, at string) {
	fail := func(err error) {
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	every := commitEvery / 10 // so that the script suffices for several lives
	if at != "" {
		every = never
	}
	// Whatever was applied when a commit ended is in the file after the next one.
	var applied, before, written atomic.Uint64
	seen := map[string]int{}
	s, err := Open(dir, Options{Fatal: fail, commitEvery: every, crash: func(step string) error {
		if at == "" {
			if step == "commit: done" {
				written.Store(before.Swap(applied.Load()))
			}
			return nil
		}
		seen[step]++
		if fmt.Sprint(step, " ", seen[step]) == at {
			fail(syscall.Kill(os.Getpid(), syscall.SIGKILL))
			select {} // the signal is on its way
		}
		return nil
	}})
	fail(err)
	script := fsmtest.Script(childKeys)
	if at != "" { // a short life: three batches, a restore, three batches
		snap, err := os.ReadFile(filepath.Join(dir, "taken.snap"))
		fail(err)
		for i := range 6 {
			if i == 3 {
				_, _, err = s.Restore(bytes.NewReader(snap))
				fail(err)
			}
			_, err = s.ApplyBatch(batch(uint64(i*4+1), script[i*4:i*4+4]))
			fail(err)
			fail(s.commit())
		}
		return
	}
	// A life has a fixed share of the script, however late the parent kills it.
	const share = childKeys / 6
	first := int(s.Position().Index)
	for i := first; i < first+share; i += 3 {
		_, err = s.ApplyBatch(batch(uint64(i+1), script[i:min(i+3, len(script))]))
		fail(err)
		applied.Store(s.Position().Index)
		if i > first+share/2 && written.Load() <= uint64(first) { // the background commits lag behind
			fail(s.commit())
		}
		fmt.Println(s.Position().Index, written.Load())
	}
	time.Sleep(5 * time.Minute) // until it is killed
}

func startChild(t *testing.T, dir, at string) (*exec.Cmd, io.ReadCloser) {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(exe, "-test.run=^$")
	cmd.Env = append(os.Environ(), childDir+"="+dir, childStep+"="+at)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return cmd, out
}

func killed(err error) bool {
	var exit *exec.ExitError
	return errors.As(err, &exit) && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
}

// TestKilledAtEachStep kills a real process at every step it passes.
func TestKilledAtEachStep(t *testing.T) {
	script := fsmtest.Script(23)
	want, snap := stands(t, script), taken(t, script[:16])
	for _, c := range []struct {
		step  string
		index int // at which the next process finds itself
	}{
		{"apply: begin 1", 0}, {"commit: write 2", 4}, {"apply: publish 3", 8}, {"commit: done 3", 12},
		{"restore: load 1", 12}, {"restore: sync 1", 12}, {"restore: rename 1", 12}, {"restore: sync directory 1", 16},
		// Entries 13 to 16 are a replay now and make no transaction.
		{"apply: begin 5", 20}, {"commit: write 5", 20}, {"commit: done 5", 24},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "taken.snap"), snap, 0o600); err != nil {
			t.Fatal(err)
		}
		cmd, out := startChild(t, dir, c.step)
		if _, err := io.Copy(io.Discard, out); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Wait(); !killed(err) {
			t.Fatalf("%s: the child was not killed: %v", c.step, err)
		}
		s := open(t, dir, Options{})
		if got := standOf(t, s); got != want[c.index] {
			t.Errorf("killed at %q: reopened at %d, want %d", c.step, got.at.Index, c.index)
		}
		apply(t, s, batch(1, script))
		if standOf(t, s) != want[24] {
			t.Errorf("killed at %q: the replay leads elsewhere", c.step)
		}
	}
}

// TestKilledAtAnyMoment kills a real process from outside while it applies and commits, again
// and again over the same directory: what had been written before is there, and it is whole.
func TestKilledAtAnyMoment(t *testing.T) {
	dir := t.TempDir()
	var reached, written uint64
	for round := range 5 {
		cmd, out := startChild(t, dir, "")
		lines := bufio.NewScanner(out)
		read := func() bool {
			if !lines.Scan() {
				return false
			}
			var at, safe uint64
			if n, _ := fmt.Sscan(lines.Text(), &at, &safe); n == 2 { // the last line may be cut
				reached, written = at, max(written, safe)
			}
			return true
		}
		for from := written; (written == from || reached%20 != uint64(round)) && read(); {
		}
		if err := cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		for read() { // it went on until the signal came
		}
		if err := cmd.Wait(); !killed(err) {
			t.Fatalf("round %d: %v", round, err)
		}
		s := open(t, dir, Options{})
		got := standOf(t, s)
		if got.at.Index < written || got.at.Index > reached+3 || got.at.Index == childKeys+1 {
			t.Fatalf("round %d: at %d, but %d was written and %d reached", round, got.at.Index, written, reached)
		}
		t.Logf("killed at %d, reopened at %d", reached, got.at.Index)
		other := open(t, t.TempDir(), Options{})
		apply(t, other, batch(1, fsmtest.Script(int(got.at.Index)-1)))
		if standOf(t, other) != got {
			t.Fatalf("round %d: the state at %d is another", round, got.at.Index)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if written == 0 {
		t.Fatal("nothing was written, and so nothing tested")
	}
}

// TestKilledBesideASnapshot: while one is written, commits leave the list of free
// pages out, and the next process has to find them itself.
func TestKilledBesideASnapshot(t *testing.T) {
	script := fsmtest.Script(40)
	want, dir := stands(t, script), t.TempDir()
	s := open(t, dir, Options{commitEvery: never})
	apply(t, s, batch(1, script[:10]))
	n, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	for i := 10; i < 40; i++ {
		apply(t, s, batch(uint64(i+1), script[i:i+1]))
		mustCommit(t, s)
	}
	left := copyDir(t, dir)
	n.Release()
	apply(t, s, batch(41, script[40:]))
	mustCommit(t, s)
	for name, c := range map[string]struct {
		dir   string
		index int
	}{"while it was written": {left, 40}, "after its release": {copyDir(t, dir), 41}} {
		again := open(t, c.dir, Options{})
		if standOf(t, again) != want[c.index] {
			t.Fatalf("killed %s: reopened at %d", name, again.Position().Index)
		}
		apply(t, again, batch(1, script))
		if standOf(t, again) != want[41] {
			t.Fatalf("killed %s: the replay leads elsewhere", name)
		}
		if err := again.current.Load().gen.db.View(func(tx *bolt.Tx) error {
			for err := range tx.Check() {
				return err // a page both free and in use, or neither
			}
			return nil
		}); err != nil {
			t.Fatalf("killed %s: %v", name, err)
		}
	}
}
