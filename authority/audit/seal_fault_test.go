package audit

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// stepDisk numbers the disk operations of Seal and Prune, and calls fault at the one numbered
// failAt. Each operation has two numbers: one before it, and one after it has taken effect.
type stepDisk struct {
	step, failAt int
	fault        func() error
}

func (d *stepDisk) do(operation func() error) error {
	if d.step++; d.step == d.failAt {
		return d.fault()
	}
	err := operation()
	if d.step++; d.step == d.failAt {
		return d.fault()
	}
	return err
}

func (d *stepDisk) create(path string) (f file, err error) {
	err = d.do(func() (err error) { f, err = osDisk{}.create(path); return err })
	if err != nil && f != nil {
		_ = f.Close()
	}
	return &stepFile{f, d}, err
}

func (d *stepDisk) rename(from, to string) error {
	return d.do(func() error { return osDisk{}.rename(from, to) })
}

func (d *stepDisk) remove(path string) error {
	return d.do(func() error { return osDisk{}.remove(path) })
}

type stepFile struct {
	file
	d *stepDisk
}

// WriteAt writes in two halves, so that a fault also leaves a partial write.
func (f *stepFile) WriteAt(p []byte, offset int64) (n int, err error) {
	if err := f.d.do(func() (err error) { n, err = f.file.WriteAt(p[:len(p)/2], offset); return err }); err != nil {
		return n, err
	}
	rest, err := f.file.WriteAt(p[n:], offset+int64(n))
	return n + rest, err
}

func (f *stepFile) Datasync() error { return f.d.do(f.file.Datasync) }

func sealAndPruneOne(j *Journal) error {
	if err := sealAt(j, sealTime); err != nil {
		return err
	}
	o := pruneAll()
	o.KeepFrom = 6
	_, err := j.Prune(context.Background(), o)
	return err
}

// faultTemplate returns a closed journal with two closed segments, and the lines that
// sealAndPruneOne must keep.
func faultTemplate(t *testing.T) (dir string, kept []byte) {
	j := open(t, t.TempDir(), Options{SegmentBytes: 2000, Clock: func() time.Time { return sealTime }})
	appendAll(t, j, signatures(6), 5)
	closeJournal(t, j)
	return j.dir, bytes.TrimPrefix(allLines(t, j.dir), must(os.ReadFile(filepath.Join(j.dir, segmentName(1)))))
}

func copyDir(t *testing.T, from string) string {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// checkRecovery checks that nothing was lost at a fault, and that a retry finishes the work.
func checkRecovery(t *testing.T, step int, j *Journal, kept []byte) {
	t.Helper()
	if r, err := Verify(j.dir); err != nil || r.FirstSeq != 1 && !r.Pruned || !bytes.Contains(allLines(t, j.dir), kept) {
		t.Fatalf("step %d: Verify() = %+v, %v", step, r, err)
	}
	if err := errors.Join(j.CheckSealed(t.Context(), 0), sealAndPruneOne(j), j.CheckSealed(t.Context(), 0)); err != nil {
		t.Fatalf("step %d: %v", step, err)
	}
	if r, err := Verify(j.dir); err != nil || r.FirstSeq != 6 || !r.Pruned || !bytes.HasPrefix(allLines(t, j.dir), kept) {
		t.Fatalf("step %d: after the retry, Verify() = %+v, %v", step, r, err)
	}
	left := must(filepath.Glob(filepath.Join(j.dir, segmentPrefix+"*")))
	if len(left) != len(must(SegmentNames(j.dir))) {
		t.Fatalf("step %d: leftover files: %v", step, left)
	}
	closeJournal(t, j)
}

const minFaultSteps = 40

func TestFullDiskAtEachStepOfSealing(t *testing.T) {
	template, kept := faultTemplate(t)
	for step := 1; ; step++ {
		j := open(t, copyDir(t, template), Options{})
		j.disk = &stepDisk{failAt: step, fault: func() error { return syscall.ENOSPC }}
		err := sealAndPruneOne(j)
		if err == nil && step > minFaultSteps {
			return
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("step %d: got %v, want ENOSPC", step, err)
		}
		checkRecovery(t, step, j, kept)
	}
}

const killEnv = "AUDIT_TEST_KILL" // STEP:DIR for the child process

func TestKillAtEachStepOfSealing(t *testing.T) {
	if step, dir, ok := strings.Cut(os.Getenv(killEnv), ":"); ok {
		j := open(t, dir, Options{})
		j.disk = &stepDisk{failAt: must(strconv.Atoi(step)), fault: func() error {
			_ = must(os.FindProcess(os.Getpid())).Kill()
			select {}
		}}
		if err := sealAndPruneOne(j); err != nil {
			t.Fatal(err)
		}
		return
	}
	template, kept := faultTemplate(t)
	for step := 1; ; step++ {
		dir := copyDir(t, template)
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), killEnv+"="+strconv.Itoa(step)+":"+dir)
		out, err := child.CombinedOutput()
		if err == nil && step > minFaultSteps {
			return
		}
		if child.ProcessState.ExitCode() != -1 {
			t.Fatalf("step %d: the child was not killed: %v\n%s", step, err, out)
		}
		checkRecovery(t, step, open(t, dir, Options{}), kept)
	}
}
