package cmdutil

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// testACL is u::rw,u:65534:r,g::-,m::r,o::- in the kernel's encoding.
const testACL = "\x02\x00\x00\x00" + "\x01\x00\x06\x00\xff\xff\xff\xff" + "\x02\x00\x04\x00\xfe\xff\x00\x00" +
	"\x04\x00\x00\x00\xff\xff\xff\xff" + "\x10\x00\x04\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"

func TestReplaceFileKeepsAttributes(t *testing.T) {
	dir := t.TempDir()
	with, without := filepath.Join(dir, "with"), filepath.Join(dir, "without")
	if err := errors.Join(os.WriteFile(with, []byte("old"), 0o640), os.WriteFile(without, []byte("old"), 0o640)); err != nil {
		t.Fatal(err)
	}
	err := errors.Join(unix.Setxattr(with, "user.note", []byte("x"), 0), unix.Setxattr(with, "system.posix_acl_access", []byte(testACL), 0),
		unix.Setxattr(dir, "system.posix_acl_default", []byte(testACL), 0))
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("the file system has no ACLs or extended attributes")
	} else if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{with, without} {
		want, err := readXattrs(name)
		reader, errOpen := os.Open(name)
		if err := errors.Join(err, errOpen, ReplaceFile(name, []byte("new"), 0o644)); err != nil {
			t.Fatal(err)
		}
		defer reader.Close()
		wantFile(t, name, "new", 0o640)
		if got, err := readXattrs(name); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s has the attributes %q, want %q: %v", name, got, want, err)
		}
		if got, err := io.ReadAll(reader); err != nil || string(got) != "old" {
			t.Errorf("%s was not replaced atomically: a reader got %q, %v", name, got, err)
		}
	}
}
