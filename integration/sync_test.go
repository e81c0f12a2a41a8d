//go:build extended

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestSyncsPerWrite counts disk syncs under strace: a lone write costs at most two of
// the Raft store on each node. The node that decides syncs its audit journal once for each request,
// and a signed change has two: the first fetches what to sign.
// The state file is synced off that path.
func TestSyncsPerWrite(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("NOT TESTED: strace is a Linux program")
	}
	if _, err := exec.LookPath("strace"); err != nil {
		t.Fatalf("%v: run scripts/deps", err)
	}
	c := startCluster(t, 3)
	if _, err := c.admin.Principals(ctx(t)); err != nil {
		t.Fatal(err)
	}
	for try := 0; !countSyncs(t, c); try++ {
		if try == 10 {
			t.Fatal("no leader led for 20 writes")
		}
	}
}

// countSyncs judges the syncs of some writes. It is false if another node led in between, whose
// election counts, too.
func countSyncs(t *testing.T, c *lab) bool {
	t.Helper()
	const writes = 20
	lead := c.leader()
	c.agree()
	before := position(t, c, lead) // what the cluster writes while strace attaches counts, too
	began := time.Now()
	traces := map[*node]*tracer{}
	for _, n := range c.nodes {
		traces[n] = trace(t, n)
	}
	for range writes {
		if _, err := c.admin.CreateToken(ctx(t), wire.CreateToken{Principal: "admin", Label: "lone"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond) // a lone write has nothing to share a sync with
	}
	c.agree()
	after, synced := position(t, c, lead), map[*node]map[string]int{}
	for _, n := range c.nodes {
		synced[n] = traces[n].end(t)
	}
	// Every two seconds, the store copies new entries to bbolt with two syncs. A slow run has more of these.
	copies := int(time.Since(began)/(2*time.Second)) + 1
	if c.leader() != lead {
		return false
	}
	entries := int(after.Index - before.Index)
	if entries < writes {
		t.Fatalf("%d writes made %d entries", writes, entries)
	}
	for _, n := range c.nodes {
		t.Logf("%s (leads: %v): %d entries, syncs %v", n.name, n == lead, entries, synced[n])
		raft, audit := synced[n]["raft"], synced[n]["audit"]
		if raft == 0 || raft > entries+max(entries, 2*copies) {
			t.Errorf("%s synced its Raft store %d times for %d entries", n.name, raft, entries)
		}
		if n == lead && (audit == 0 || audit > entries+writes+2) { // the journal also notes things of its own, such as settled certificates
			t.Errorf("%s synced its audit journal %d times for %d entries", n.name, audit, entries)
		}
		if n != lead && audit > entries/2 {
			t.Errorf("%s decided nothing and synced its audit journal %d times", n.name, audit)
		}
	}
	return true
}

func position(t *testing.T, c *lab, n *node) wire.Position {
	t.Helper()
	s, err := c.admin.Status(ctx(t), client.At(n.api), client.Consistency(wire.Linearizable))
	if err != nil {
		t.Fatal(err)
	}
	return s.Position
}

// tracer is strace, attached to one node.
type tracer struct {
	cmd  *exec.Cmd
	file string
	dir  string
}

// trace attaches to each thread of the node.
func trace(t *testing.T, n *node) *tracer {
	t.Helper()
	tr := &tracer{file: filepath.Join(t.TempDir(), "syncs"), dir: n.data()}
	tr.cmd = exec.Command("strace", "-f", "-q", "-y", "-e", "trace=fsync,fdatasync,msync,sync_file_range", "-o", tr.file, "-p", fmt.Sprint(n.PID()))
	if err := tr.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tr.cmd.Process.Kill() }) // it has ended, unless the test failed before
	eventually(t, 10*time.Second, "strace is attached to "+n.name, func() string {
		tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", n.PID()))
		if err != nil || len(tasks) == 0 {
			return fmt.Sprint("no threads ", err)
		}
		for _, task := range tasks {
			b, err := os.ReadFile(task)
			if err == nil && strings.Contains(string(b), "TracerPid:\t0\n") {
				return task
			}
		}
		return ""
	})
	return tr
}

var syncCall = regexp.MustCompile(`(?m)(?:fsync|fdatasync|sync_file_range)\(\d+<([^>]+)>`)

// end detaches and counts the syncs of each subdirectory of the data directory.
func (tr *tracer) end(t *testing.T) map[string]int {
	t.Helper()
	if err := tr.cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	_ = tr.cmd.Wait() // strace reports the signal
	b, err := os.ReadFile(tr.file)
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]int{}
	for _, m := range syncCall.FindAllSubmatch(b, -1) {
		rel, err := filepath.Rel(tr.dir, string(m[1]))
		if err != nil {
			t.Fatal(err)
		}
		out[strings.Split(rel, string(filepath.Separator))[0]]++
	}
	return out
}
