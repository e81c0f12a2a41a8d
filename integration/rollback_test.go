package integration

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// copyDisk copies a data directory as an administrator would.
func copyDisk(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v\n%s", from, err, out)
	}
}

// TestOldDiskBringsNoKeyBack revokes a key while one node is down. Then the other node that
// knows of it is put back from an older copy, and the third one dies. The two that are left
// are a quorum without the revocation.
func TestOldDiskBringsNoKeyBack(t *testing.T) {
	t.Parallel()
	guards := t.TempDir()
	c := (&lab{env: []string{"CHANCERY_GUARD=file:" + guards}}).startWith(t, 3)
	c.createKey("ci", "")
	c.agree()
	informed, old, away := c.nodes[0], c.nodes[1], c.nodes[2]

	old.stop(t)
	copied := filepath.Join(t.TempDir(), "data")
	copyDisk(t, old.data(), copied)
	old.start(t)
	c.waitReady(old, "?for=sign")
	away.Kill()
	revoked, err := c.admin.Revoke(ctx(t), "ci", wire.Revoke{Reason: lifecycle.KeyCompromise})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, 20*time.Second, "the guard knows of the revocation", func() string {
		b, err := guard.File{Dir: guards, Name: old.name}.Load(ctx(t))
		if err != nil {
			return err.Error()
		}
		r, err := guard.Decode(b)
		if err != nil || r.Index < revoked.Committed.Index {
			return "not yet"
		}
		return ""
	})
	old.Kill()
	informed.Kill()
	if err := os.RemoveAll(old.data()); err != nil {
		t.Fatal(err)
	}
	copyDisk(t, copied, old.data())
	old.start(t)
	away.start(t)
	eventually(t, 30*time.Second, "several elections without a winner", func() string {
		if strings.Count(away.Text(), "does not vote") < 4 {
			return "not yet"
		}
		return ""
	})
	for _, n := range []*node{old, away} {
		if s, err := c.sign(n, "ci", "after the revocation"); err == nil {
			t.Fatalf("%s signs with a revoked key: %+v", n.name, s)
		}
	}
	for _, path := range []string{wire.PathReady, "/crl/corp.pem"} {
		if status, body, err := fetchBody(old.public, path); status != http.StatusServiceUnavailable || !strings.Contains(string(body), "rolled back") {
			t.Errorf("GET %s on the old disk: %d %s, %v; want 503", path, status, body, err)
		}
	}

	// If the node that has the revocation is lost for good, neither of them founds an epoch in which the key signs.
	old.Kill()
	away.Kill()
	if r := run(t, c.env, "recover", "--config", old.config, "--gone", "n1,n3", "--plan"); r.code == 0 || !strings.Contains(r.stderr, guard.ErrOlder.Error()) {
		t.Errorf("recover from the old disk: %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if r := run(t, c.env, "recover", "--config", away.config, "--gone", "n1,n2", "--plan"); r.code != 0 || !strings.Contains(r.stdout, "none signs until an admin confirms") {
		t.Errorf("recover from the disk that was away: %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	old.start(t)
	away.start(t)

	informed.start(t)
	eventually(t, 30*time.Second, "the old disk is up to date", func() string {
		if !strings.Contains(old.Text(), "votes again") {
			return "it does not vote"
		}
		return ""
	})
	awaitWarning := func(want bool) {
		eventually(t, patience, fmt.Sprint("status reports the rollback: ", want), func() string {
			s, err := c.admin.Status(ctx(t))
			if err != nil || want != slices.ContainsFunc(s.Problems, func(p wire.Problem) bool { return p.Code == string(health.DiskRolledBack) }) {
				return fmt.Sprint(s, err)
			}
			return ""
		})
	}
	c.waitReady(old, "")
	awaitWarning(true)
	if err := os.Remove(old.data("rollback-detected")); err != nil {
		t.Fatal(err)
	}
	awaitWarning(false)
	informed.Kill()
	eventually(t, 20*time.Second, "a write by the other two", func() string {
		_, err := c.admin.CreateToken(ctx(t), wire.CreateToken{Principal: "admin", Label: "written by the other two"})
		if err != nil {
			return err.Error()
		}
		return ""
	})
	for _, n := range []*node{old, away} {
		eventually(t, 20*time.Second, n.name+" says that the key is revoked", func() string {
			s, err := c.sign(n, "ci", "after the revocation")
			if err == nil {
				t.Fatalf("%s signs with a revoked key: %+v", n.name, s)
			}
			if wire.CodeOf(err) != wire.KeyRevoked {
				return err.Error()
			}
			return ""
		})
	}
}
