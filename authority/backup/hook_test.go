//go:build unix

package backup

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestHookGetsNewFiles: without a shell, and again after a failure.
func TestHookGetsNewFiles(t *testing.T) {
	n := newNode(t)
	log := filepath.Join(t.TempDir(), "log")
	n.Hook = []string{"/bin/sh", "-c", `for f; do echo "$f"; done >> "$0"`, log}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); n.runHooks(ctx) }()
	w := n.now()
	until(t, "the hook", func() bool {
		b, err := os.ReadFile(log)
		return err == nil && string(b) == w.File+"\n"
	})
	stop()
	<-done
}

func TestHookFailures(t *testing.T) {
	for name, c := range map[string]struct {
		argv  []string
		limit time.Duration
		want  string
	}{
		"no program": {[]string{"/nowhere/upload"}, time.Minute, "no such file"},
		"its exit":   {[]string{"/bin/sh", "-c", "echo first; echo 'access denied' >&2; exit 3"}, time.Minute, "exit status 3: access denied"},
		"it hangs":   {[]string{"/bin/sh", "-c", "sleep 600 & wait"}, 50 * time.Millisecond, "did not end within 50ms and was stopped"},
		"a key":      {[]string{"/bin/sh", "-c", "echo -----BEGIN PRIVATE KEY-----; echo c2VjcmV0; exit 3"}, time.Minute, "exit status 3: [redacted]"},
	} {
		begun := time.Now()
		err := runHook(t.Context(), c.argv, nil, c.limit)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
		if took := time.Since(begun); took > time.Minute {
			t.Errorf("%s: took %s", name, took)
		}
	}
}

func TestFailedHookIsTrouble(t *testing.T) {
	n := newNode(t)
	n.Hook = []string{"/bin/false"}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); n.runHooks(ctx) }()
	n.now()
	until(t, "trouble", func() bool { return strings.Contains(n.Trouble(), "the hook failed") })
	stop()
	<-done
}

func TestHookGetsWholeBacklog(t *testing.T) {
	const files = maxHookFiles + 20
	n, local, remote := newNode(t), t.TempDir(), t.TempDir()
	n.Hook = []string{"/bin/sh", "-c", "exit 1"}
	for i := range files {
		path := filepath.Join(local, strconv.Itoa(i))
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		n.announce(path)
	}
	n.Service = New(n.Config) // restart before the first attempt
	n.uploadPending(t.Context())
	n.Hook = []string{"/bin/sh", "-c", `[ $# -le 100 ] && cp "$@" "$0"`, remote}
	n.uploadPending(t.Context())
	if got, err := os.ReadDir(remote); err != nil || len(got) != files {
		t.Errorf("uploaded %d of %d files: %v", len(got), files, err)
	}
}

func TestUploadedNeedsSnapshotAndThisHook(t *testing.T) {
	n := newNode(t)
	snapshot := n.now().File
	if n.Uploaded() {
		t.Error("uploaded without a hook")
	}
	n.Hook = []string{"/bin/false"}
	if err := n.upload(t.Context(), []string{snapshot}); err == nil || n.Uploaded() {
		t.Errorf("uploaded by a failing hook: %v", err)
	}
	n.Hook = []string{"/bin/true"}
	if err := n.upload(t.Context(), []string{journalPrefix + "1.age"}); err != nil || n.Uploaded() {
		t.Errorf("uploaded without a snapshot: %v", err)
	}

	// A new hook gets the newest snapshot at once.
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); n.runHooks(ctx) }()
	until(t, "the upload", n.Uploaded)
	stop()
	<-done
	n.Service = New(n.Config)
	if !n.Uploaded() {
		t.Error("a restart loses the success")
	}
	n.Hook = []string{"/bin/true", "elsewhere"}
	if n.Uploaded() {
		t.Error("another hook inherits the success")
	}
}

func TestStoredAsOfWaitsForTheHook(t *testing.T) {
	n := newNode(t)
	first := n.now().File
	if got, want := n.StoredAsOf(), n.ledger.View().Clock(); got != want {
		t.Errorf("without a hook: got %s, want %s", got, want)
	}
	n.Hook = []string{"/bin/true"}
	n.ledger.Clock().Advance(time.Minute)
	n.createSharedKey(t, "k")
	second := n.now().File
	if err := n.upload(t.Context(), []string{first}); err != nil || n.StoredAsOf() != 0 {
		t.Errorf("after the upload of an older snapshot: got %s, %v", n.StoredAsOf(), err)
	}
	if err := n.upload(t.Context(), []string{second}); err != nil || n.StoredAsOf() != n.ledger.View().Clock() {
		t.Errorf("after the upload of the newest snapshot: got %s, %v", n.StoredAsOf(), err)
	}
}
