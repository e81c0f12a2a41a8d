//go:build extended

package integration

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/transport/wire"
)

// killedLibrary ends the process with the leader's PKCS#11 library, again and again, while
// others want signatures of it: it goes on leading, says what is missing, revokes a key,
// and signs once the library is left alone.
func (d *devCluster) killedLibrary() {
	t := d.t
	t.Helper()
	d.must("key", "create", "doomed", "--purpose", "artifact", "--alg", "ES256", "--owner", "lab@example.com", "--reason", "integration test")
	leader := d.leader()
	node := readPID(t, d.path("n"+strconv.Itoa(leader), "pid"))
	restoreToken := d.saveTokenFile(leader)

	stop := make(chan struct{})
	var busy sync.WaitGroup
	again := func(what func()) {
		busy.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(5 * time.Millisecond):
					what()
				}
			}
		})
	}
	killed := map[int]bool{}
	again(func() {
		for _, pid := range childrenOf(node) {
			killed[pid] = true
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended, which is as good
		}
	})
	for range 2 {
		again(func() {
			d.do("sign", "ci", "--in", d.path("release.tar"), "--out", d.path("load.sig"), "--addr", d.addr(leader), "--timeout", "1s")
		})
	}
	eventually(t, 20*time.Second, "the status names the key store", func() string {
		var s wire.Status
		d.json(&s, "status", "--addr", d.addr(leader))
		for _, p := range s.Problems {
			if p.Code == "keystore_failed" && strings.Contains(string(p.Message), "the process with the PKCS#11 library was killed") {
				return ""
			}
		}
		return fmt.Sprintf("%+v", s.Problems)
	})
	d.must("key", "revoke", "doomed", "--reason", "keyCompromise", "--comment", "while the library is down", "--addr", d.addr(leader))
	if now := d.leader(); now != leader || readPID(t, d.path("n"+strconv.Itoa(leader), "pid")) != node {
		t.Errorf("node %d led before, and node %d does now", leader, now)
	}
	eventually(t, 20*time.Second, "the process is killed again", func() string {
		if n := d.restarts(leader); n < 2 {
			return fmt.Sprintf("%d restarts", n)
		}
		return ""
	})
	close(stop)
	busy.Wait()
	restoreToken()
	d.signs(leader)
	if r := d.do("sign", "doomed", "--in", d.path("release.tar"), "--addr", d.addr(leader), "--timeout", "2s"); r.code == 0 {
		t.Error("a revoked key signs")
	}
	if len(killed) < 2 {
		t.Errorf("%d processes were killed", len(killed))
	}
}

// saveTokenFile returns a function that restores the file that describes a node's token. SoftHSM
// truncates and rewrites it at every login, so a kill at that moment destroys the token. The keys are
// in other files.
func (d *devCluster) saveTokenFile(node int) (restore func()) {
	d.t.Helper()
	files, err := filepath.Glob(d.path("n"+strconv.Itoa(node), "tokens", "*", "token.object"))
	if err != nil || len(files) != 1 {
		d.t.Fatalf("got the token files %q, %v; want one", files, err)
	}
	content, err := os.ReadFile(files[0])
	if err != nil {
		d.t.Fatal(err)
	}
	return func() {
		d.t.Helper()
		// Atomically, because the library may be starting.
		if err := (osfile.AtomicWriter{Perm: 0o600}).WriteFile(files[0], content); err != nil {
			d.t.Fatal(err)
		}
	}
}

// restarts is what a node's metric says of its library's process.
func (d *devCluster) restarts(i int) (n int) {
	d.t.Helper()
	r, err := http.Get("http://" + d.configured(i, "metrics") + "/metrics")
	if err != nil {
		d.t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		d.t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if _, err := fmt.Sscanf(line, "chancery_keystore_restarts_total %d", &n); err == nil {
			return n
		}
	}
	d.t.Error("there is no metric of restarts")
	return 0
}

func readPID(t *testing.T, file string) int {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		t.Fatal(err)
	}
	return pid
}

// childrenOf lists the processes that a process has started.
func childrenOf(pid int) (out []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // the pattern is a good one
	for _, list := range lists {
		b, _ := os.ReadFile(list) // a thread that has ended has none
		for _, word := range strings.Fields(string(b)) {
			if child, err := strconv.Atoi(word); err == nil {
				out = append(out, child)
			}
		}
	}
	return out
}
