package archiver

import (
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// checkArchived checks that nothing is left in the state, and that every node has everything.
func (c *testCluster) checkArchived() {
	c.Helper()
	for _, table := range []state.Table{state.TableCertificates, state.TableArchiveBlocks} {
		c.log.Rows().Ascend(table, "", func(string, []byte) bool {
			c.Errorf("table %s still has rows", table)
			return false
		})
	}
	for i, n := range c.nodes {
		if got, status := n.readable(), n.Status(); got != certCount || status.Unavailable != 0 || status.Files == 0 {
			c.Errorf("node %d finds %d of %d certificates; status %+v", i, got, certCount, status)
		}
	}
}

// TestCrashAtEachStep stops all nodes at once, before each proposal and each step of a write.
func TestCrashAtEachStep(t *testing.T) {
	for crashAt, crashed := 0, true; crashed; crashAt++ {
		c := newCluster(t)
		var mu sync.Mutex
		steps := map[*testNode]int{}
		crashed = false
		c.step = func(n *testNode, _ string) error {
			mu.Lock()
			defer mu.Unlock()
			if steps[n]++; steps[n] > crashAt {
				crashed = true
				return errors.New("killed")
			}
			return nil
		}
		if err := c.nodes[0].Archive(t.Context()); err == nil && crashed && c.file().Stage != lifecycle.ArchiveOnDisk {
			t.Errorf("step %d: the failure was not reported", crashAt)
		}
		complete := 0
		for _, n := range c.nodes {
			if n.start(); n.readable() == certCount {
				complete++
			}
		}
		if complete < 2 {
			t.Errorf("after a crash at step %d, only %d nodes have every certificate", crashAt, complete)
		}
		c.step = func(*testNode, string) error { return nil }
		c.log.Clock().Advance(time.Hour)
		if err := c.nodes[1].Archive(t.Context()); err != nil { // a new leader
			t.Fatalf("step %d: %v", crashAt, err)
		}
		c.maintain()
		c.checkArchived()
		if !crashed && crashAt < 7 {
			t.Errorf("only %d steps were tried", crashAt)
		}
	}
}

func TestRowsStayUntilAMajorityHasTheFile(t *testing.T) {
	c := newCluster(t)
	c.nodes[1].full, c.nodes[2].down = true, true
	if err := c.nodes[0].Archive(t.Context()); err == nil || !strings.Contains(err.Error(), "only 1 of 3 voters") {
		t.Errorf("Archive: %v", err)
	}
	c.nodes[1].Maintain(t.Context())
	if got, status := c.nodes[1].readable(), c.nodes[1].Status(); got != certCount || !strings.Contains(status.Problem, "disk is full") {
		t.Errorf("the node with the full disk finds %d certificates and reports %q", got, status.Problem)
	}
	c.nodes[1].full = false
	c.archive()
	if c.nodes[2].has(c.file()) {
		t.Fatal("a node that was down has the file")
	}
	c.nodes[2].down = false
	c.maintain()
	c.checkArchived()
	if problem := c.nodes[2].Status().Problem; problem != "" {
		t.Errorf("catching up is reported as damage: %s", problem)
	}
}

func TestDamageIsReportedAndRepaired(t *testing.T) {
	alter := func(path string) error {
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		b[len(b)/10] ^= 0xff
		return errors.Join(os.WriteFile(path, b, 0o600), os.Chtimes(path, info.ModTime(), info.ModTime())) // as bit rot would
	}
	for want, damage := range map[string]func(string) error{"does not exist": os.Remove, "altered": alter} {
		t.Run(want, func(t *testing.T) {
			c := newCluster(t)
			c.archive()
			c.maintain()
			first, a := c.nodes[0], c.file()
			if err := errors.Join(damage(first.Dir.Path(a)), alter(c.nodes[1].Dir.Path(a))); err != nil {
				t.Fatal(err)
			}
			c.nodes[2].down = true
			c.log.Clock().Advance(verifyInterval + time.Hour)
			first.Maintain(t.Context())
			if s := first.Status(); s.Unavailable != 1 || !strings.Contains(s.Problem, want) || !strings.Contains(s.Problem, a.FileName()) {
				t.Errorf("without a valid copy: %+v", s)
			}
			c.nodes[2].down = false
			c.maintain()
			c.checkArchived()
			if s := first.Status(); !strings.Contains(s.Problem, "replaced") {
				t.Errorf("after the repair: %+v", s)
			}
			if c.log.Clock().Advance(repairReported); first.Status().Problem != "" {
				t.Errorf("a day later: %+v", first.Status())
			}
		})
	}
}

func TestRetentionDeletesOnlyAfterABackup(t *testing.T) {
	c := newCluster(t)
	c.nodes[2].backupErr = nil
	check := func(when string, kept bool, overdue int) {
		t.Helper()
		c.archive()
		c.maintain()
		for i, n := range c.nodes {
			if n.has(c.file()) != kept || n.Status().Overdue != overdue || n.Status().Unavailable != 0 {
				t.Errorf("%s: node %d has the file: %t; status %+v", when, i, n.has(c.file()), n.Status())
			}
		}
	}
	check("without retention", true, 0)
	settings := c.log.View().Cluster().Settings
	settings.CertificateRetention = lifecycle.Day
	c.log.Must(t, &command.SetSettings{Settings: settings})
	c.nodes[2].backupErr = errors.New("the hook failed")
	check("without a backup", true, 1)
	c.nodes[2].backupErr = nil
	check("with both", false, 0)
}
