package archive

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

var blocks = [][]byte{[]byte("first block"), bytes.Repeat([]byte("second block "), 50), []byte("third")}

func example(t testing.TB) (a *lifecycle.Archive, content []byte) {
	t.Helper()
	var manifest []lifecycle.ArchiveBlock
	for _, b := range blocks {
		sum := sha256.Sum256(b)
		manifest = append(manifest, lifecycle.ArchiveBlock{Table: "log", FirstKey: []byte{1}, LastKey: []byte{2}, Hash: sum[:]})
	}
	var file bytes.Buffer
	if err := encode(&file, manifest, blocks); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(command.Marshal(manifest))
	return &lifecycle.Archive{ID: lifecycle.ArchiveID{Kind: lifecycle.LogArchive, Number: 1}, Hash: sum[:]}, file.Bytes()
}

// checkNeverWrong fails if a file gives other content than was written, and reports whether it
// passes verification.
func checkNeverWrong(t *testing.T, a *lifecycle.Archive, content []byte) bool {
	t.Helper()
	f := file{bytes.NewReader(content), int64(len(content))}
	valid := f.verify(a.Hash) == nil
	manifest, _ := f.manifest(a.Hash)
	for n := range manifest {
		if got, err := f.block(manifest, n); err == nil && !bytes.Equal(got, blocks[n]) || err != nil && valid {
			t.Errorf("block %d = %q, %v", n, got, err)
		}
	}
	return valid
}

func TestEveryAlteredByteIsDetected(t *testing.T) {
	a, content := example(t)
	if !checkNeverWrong(t, a, content) {
		t.Fatal("the original is invalid")
	}
	for i := range content {
		altered := slices.Clone(content)
		altered[i] ^= 0xff
		if checkNeverWrong(t, a, altered) || checkNeverWrong(t, a, content[:i]) {
			t.Errorf("a file that is altered or truncated at byte %d passes", i)
		}
	}
	if checkNeverWrong(t, a, append(content, 0)) {
		t.Error("a file with an extra byte passes")
	}
}

func FuzzFile(f *testing.F) {
	a, content := example(f)
	f.Add(content)
	f.Fuzz(func(t *testing.T, content []byte) { checkNeverWrong(t, a, content) })
}

func TestReceiveKeepsOnlyValidCopies(t *testing.T) {
	a, content := example(t)
	d := NewDir(t.TempDir() + "/archive")
	receive := func(b []byte) error {
		return d.Receive(a, func(w io.Writer) error { _, err := w.Write(b); return err })
	}
	if err := receive(content[:len(content)-1]); !errors.Is(err, ErrAltered) {
		t.Errorf("receiving a truncated copy: %v", err)
	}
	if _, err := d.Block(a, 0); !errors.Is(err, fs.ErrNotExist) || !errors.Is(err, state.ErrArchiveUnavailable) || !d.TakeSuspects()[a.ID] {
		t.Errorf("reading a missing file: %v", err)
	}
	if err := receive(content); err != nil {
		t.Fatal(err)
	}
	var copied bytes.Buffer
	if err := d.Copy(&copied, a); err != nil || !bytes.Equal(copied.Bytes(), content) {
		t.Errorf("Copy: %v", err)
	}
	if err := os.WriteFile(d.Path(a), content[1:], 0o600); err != nil {
		t.Fatal(err)
	}
	if err := d.Copy(io.Discard, a); !errors.Is(err, ErrAltered) {
		t.Errorf("copying an altered file: %v", err)
	}
}
