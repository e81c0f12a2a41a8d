//go:build extended

package integration

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
)

// TestRestoreTwice restores one snapshot twice. A client of the first restore must notice the second.
func TestRestoreTwice(t *testing.T) {
	t.Parallel()
	c := startPlaintext(t, 1)
	n, admin := c.nodes[0], c.path("admin", "admin.key")
	env := []string{"CHANCERY_ADDRS=" + n.api, "CHANCERY_CA=" + c.path("ca.pem"), "CHANCERY_CERT=" + c.path("admin", "admin.crt"),
		"CHANCERY_CERT_KEY=" + admin}
	c.createKey("ci", "")
	must(t, env, "key", "suspend", "ci", "--comment", "alarm")
	must(t, env, "snapshot", "save", c.path("state.snap"))
	must(t, env, "key", "resume", "ci", "--comment", "false alarm")
	if err := os.Mkdir(c.path("evidence"), 0o700); err != nil {
		t.Fatal(err)
	}
	bundle := c.path("first-ca.pem") // startRestored replaces ca.pem
	copyDisk(t, c.path("ca.pem"), bundle)
	for epoch := 2; epoch <= 3; epoch++ {
		n.Kill()
		if err := os.Rename(n.data(), c.path("evidence", fmt.Sprint(epoch-1))); err != nil {
			t.Fatal(err)
		}
		r := must(t, []string{plaintextIdentity}, "restore", c.path("state.snap"), "--ca", bundle, "--evidence", c.path("evidence"), "--config", n.config, "--sign-as", admin)
		for _, want := range []string{fmt.Sprintf("epoch %d begins", epoch), "not lifted:", "chancery key resume ci --version 1"} {
			if !strings.Contains(r.stdout, want) {
				t.Errorf("the plan lacks %q:\n%s", want, r.stdout)
			}
		}
		c.startRestored(n)
		eventually(t, 30*time.Second, "the confirmation", func() string {
			if r := run(t, env, "cluster", "confirm-recovery", "--comment", "checked"); r.code != 0 {
				return r.stdout + r.stderr
			}
			return ""
		})
	}
	for epoch, want := range map[uint64]error{1: nil, 2: client.ErrEpoch} { // only epoch 1 is in the snapshot
		sdk := c.client()
		sdk.Anchor(epoch, 1)
		if _, err := sdk.Key(ctx(t), "ci"); !errors.Is(err, want) {
			t.Errorf("client from epoch %d: got %v, want %v", epoch, err, want)
		}
	}
}
