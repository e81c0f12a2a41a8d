package integration

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/transport/wire"
)

// fetchBody returns the status and body of a GET request to a node's plain HTTP listener.
func fetchBody(addr, path string) (int, []byte, error) {
	r, err := prober.Get("http://" + addr + path)
	if err != nil {
		return 0, nil, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	return r.StatusCode, body, err
}

// awaitEvidenceProblems waits until status and metrics report the given problems and no others.
func awaitEvidenceProblems(t *testing.T, n *node, want ...health.Code) {
	t.Helper()
	eventually(t, patience, fmt.Sprint("problems ", want), func() string {
		s, err := n.c.admin.Status(ctx(t))
		if err != nil {
			return err.Error()
		}
		status, metrics, err := fetchBody(n.metrics, "/metrics")
		if err != nil || status != http.StatusOK {
			return fmt.Sprint(status, err)
		}
		for _, code := range health.EvidenceCodes {
			listed := slices.ContainsFunc(s.Problems, func(p wire.Problem) bool { return p.Code == string(code) })
			counted := strings.Contains(string(metrics), fmt.Sprintf("chancery_evidence_problems{code=%q} 1\n", code))
			if listed != slices.Contains(want, code) || counted != listed {
				return fmt.Sprintf("%s: in status %t, in metrics %t", code, listed, counted)
			}
		}
		return ""
	})
}

// addBackupDir takes effect when the node next starts.
func addBackupDir(t *testing.T, n *node, dir string) {
	t.Helper()
	config, err := os.ReadFile(n.config)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(n.config, fmt.Appendf(config, "\n[backup]\ndir = %q\n", dir), 0o600); err != nil {
		t.Fatal(err)
	}
}

// adminEnvFor returns the environment in which the command line connects to nodes as the admin.
func (c *lab) adminEnvFor(nodes ...*node) []string {
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.api)
	}
	return []string{"CHANCERY_ADDRS=" + strings.Join(addrs, ","), "CHANCERY_CA=" + c.path("ca.pem"),
		"CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
}

// enableBackups creates backup.key and makes it the cluster's backup recipient.
func (c *lab) enableBackups() {
	c.t.Helper()
	recipient := must(c.t, nil, "backup", "create-key", c.path("backup.key"), "-o", "name").stdout
	must(c.t, c.adminEnvFor(c.nodes...), "cluster", "set", fmt.Sprintf(`backup={"recipients": [%q]}`, strings.TrimSpace(recipient)))
}

func TestStatusReportsLostEvidence(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	n := c.nodes[0]
	restart := func() {
		n.stop(t)
		n.start(t)
		c.waitReady(n, "?for=sign")
	}
	fails := func(want string, args ...string) {
		t.Helper()
		if r := run(t, c.adminEnvFor(n), args...); r.code == 0 || !strings.Contains(r.stderr, want) {
			t.Fatalf("%v: exit %d, want a failure with %q\n%s", args, r.code, want, r.stderr)
		}
	}
	c.createKey("ci", "")
	c.mustSign(n, "ci")
	awaitEvidenceProblems(t, n)

	c.enableBackups()
	awaitEvidenceProblems(t, n, health.NoBackupNode)
	addBackupDir(t, n, c.path("backups"))
	restart()
	awaitEvidenceProblems(t, n)

	acknowledge := []string{"audit", "acknowledge", n.name, "--comment", "deleted by a test"}
	for round := range 2 { // an acknowledgement does not cover the next loss
		fails("no loss of audit records", acknowledge...)
		if err := os.RemoveAll(n.data("audit")); err != nil {
			t.Fatal(err)
		}
		if _, err := c.sign(n, "ci", "without a journal"); wire.CodeOf(err) != wire.AuditUnavailable {
			t.Fatalf("sign without a journal: %v, want audit_unavailable", err)
		}
		awaitEvidenceProblems(t, n, health.AuditJournalFailed)
		fails("audit journal", "audit", "verify")
		n.Signal(syscall.SIGTERM)
		if n.wait(t, patience) == 0 {
			t.Error("a node with a failed journal exited with code 0")
		}
		n.start(t)
		c.waitReady(n, "?for=sign")
		if round == 0 { // the other round acknowledges without waiting for the node's report
			fails("the audit journal of n1 is broken", "audit", "verify")
			awaitEvidenceProblems(t, n, health.AuditRecordsLost)
			fails("chancery audit acknowledge n1", "audit", "verify")
		}
		must(t, c.adminEnvFor(n), acknowledge...)
		awaitEvidenceProblems(t, n)
		must(t, c.adminEnvFor(n), "audit", "verify")
	}
}
