package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/health"
)

// closeAuditSegments gives a stopped node's journal several closed segments.
func closeAuditSegments(t *testing.T, n *node) {
	t.Helper()
	j, err := audit.Open(n.data("audit"), audit.Options{Node: n.name, SegmentBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := j.Append(ctx(t), audit.Record{Kind: audit.Decision, Principal: "test"}); err != nil {
			t.Fatal(err)
		}
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestSealedJournalLossAndRepair(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	n := c.nodes[0]
	admin := func(args ...string) ended { return must(t, c.adminEnvFor(n), args...) }
	report := []string{"report", "signatures", "ci"}
	glob := func(pattern string) []string {
		names, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		return names
	}
	c.createKey("ci", "")
	c.mustSign(n, "ci")
	admin("cluster", "set", "audit_retention=1d")
	awaitEvidenceProblems(t, n, health.AuditRetentionBlocked)

	n.stop(t)
	closeAuditSegments(t, n)
	addBackupDir(t, n, c.path("backups"))
	n.start(t)
	c.waitReady(n, "?for=sign")
	c.enableBackups()
	eventually(t, patience, "sealing", func() string {
		if plain := glob(n.data("audit", "*.jsonl")); len(plain) != 1 {
			return fmt.Sprint(plain)
		}
		return ""
	})
	awaitEvidenceProblems(t, n)
	admin("audit", "verify")
	if r := admin(report...); !strings.Contains(r.stdout, "released") {
		t.Errorf("the report lacks the signature:\n%s", r.stdout)
	}

	must(t, nil, "backup", "now", "--config", n.config)
	decrypted := t.TempDir()
	must(t, nil, append([]string{"backup", "decrypt", "--identity", c.path("backup.key"), "--dir", decrypted}, glob(c.path("backups", "journal-*.age"))...)...)
	must(t, nil, "audit", "verify", "--dir", decrypted)

	lost := glob(n.data("audit", "*.zst"))[0]
	if err := os.Remove(lost); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{report, {"audit", "verify"}, {"audit", "verify", "--dir", n.data("audit")}, {"audit", "list", "--key", "ci"}} {
		if r := run(t, c.adminEnvFor(n), args...); r.code == 0 {
			t.Errorf("%v succeeded without a sealed file:\n%s%s", args, r.stdout, r.stderr)
		}
	}
	admin(append(report, "--require-complete=false")...)
	awaitEvidenceProblems(t, n, health.AuditJournalDamaged)

	plain := strings.TrimSuffix(lost, ".zst")
	if err := os.Rename(filepath.Join(decrypted, filepath.Base(plain)), plain); err != nil {
		t.Fatal(err)
	}
	admin("audit", "verify")
	admin(report...)
}
