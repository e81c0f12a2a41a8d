//go:build extended

package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestSoftHSMCluster: three nodes on three tokens. One gets a wrong PIN, then loses its
// token, then gets an empty one: it says why it does not sign, asks the token once, and
// makes no signing key of its own accord. The keys that remain in use are distributed, because a node
// would receive a shared key again.
func TestSoftHSMCluster(t *testing.T) {
	t.Parallel()
	needSoftHSM(t)
	d := startDev(t, "pkcs11")
	d.must("key", "create", "ci", "--purpose", "artifact", "--custody", "distributed", "--alg", "ES256", "--owner", "lab@example.com", "--reason", "integration test")
	file := d.path("release.tar")
	if err := os.WriteFile(file, []byte("what is released"), 0o600); err != nil {
		t.Fatal(err)
	}
	for i := 1; i <= 3; i++ {
		d.signAt(i, "ci", file)
	}
	d.pinsStayHidden()
	d.faultyToken()
	d.killedLibrary()
	d.wrongPIN()
	d.wipedToken(file)
}

// ecKeyFiles returns the files in a node's SoftHSM token that contain an elliptic-curve key. The node
// keeps creating and destroying other objects, such as its rollback guard and its RSA transport key.
func (d *devCluster) ecKeyFiles(node string) []string {
	d.t.Helper()
	// SoftHSM stores an attribute as three numbers: CKA_KEY_TYPE (0x100), "a number" (2), CKK_EC (3).
	const ecKeyType = "\x00\x00\x00\x00\x00\x00\x01\x00" + "\x00\x00\x00\x00\x00\x00\x00\x02" + "\x00\x00\x00\x00\x00\x00\x00\x03"
	files, err := filepath.Glob(d.path(node, "tokens", "*", "*-*.object"))
	if err != nil {
		d.t.Fatal(err)
	}
	return slices.DeleteFunc(files, func(file string) bool {
		content, err := os.ReadFile(file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.t.Fatal(err)
		}
		return !bytes.Contains(content, []byte(ecKeyType))
	})
}

func (d *devCluster) pinsStayHidden() {
	t := d.t
	t.Helper()
	hidden := secrets{}
	for _, n := range []string{"n1", "n2", "n3"} {
		pin, err := os.ReadFile(d.path(n, "pin"))
		if err != nil {
			t.Fatal(err)
		}
		hidden.text("the PIN of "+n, string(pin))
	}
	for _, n := range []string{"n1", "n2", "n3"} {
		b, err := os.ReadFile(d.path(n, "pid"))
		if err != nil {
			t.Fatal(err)
		}
		pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
		if err != nil {
			t.Fatal(err)
		}
		hidden.notShownBy(t, pid)
		hidden.notBelow(t, d.path(n), d.path(n, "pin"))
	}
	log, err := os.ReadFile(d.path("log"))
	if err != nil {
		t.Fatal(err)
	}
	hidden.notIn(t, "the log of dev", log)
}

// spies are where opensc puts the module that writes down each PKCS#11 call.
var spies = []string{"/usr/lib/x86_64-linux-gnu/pkcs11-spy.so", "/usr/lib/aarch64-linux-gnu/pkcs11-spy.so", "/usr/lib64/pkcs11/pkcs11-spy.so"}

// wrongPIN starts node 2 with a PIN that its token refuses.
func (d *devCluster) wrongPIN() {
	t := d.t
	t.Helper()
	spy := ""
	for _, s := range spies {
		if _, err := os.Stat(s); err == nil {
			spy = s
		}
	}
	if spy == "" {
		t.Fatal("no pkcs11-spy.so: run scripts/deps (opensc)")
	}
	d.must("dev", "kill", "2", "--dir", d.dir)
	pin, err := os.ReadFile(d.path("n2", "pin"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(d.path("n2", "pin"), []byte("0000000000\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := run(t, []string{"SOFTHSM2_CONF=" + d.path("n2", "softhsm2.conf"), "CHANCERY_KEYSTORE_MODULE=" + spy,
		"PKCS11SPY=" + d.module(), "PKCS11SPY_OUTPUT=" + d.path("spy")}, "server", "--config", d.path("n2", "chancery.toml"))
	const sentence = "token 'chancery-n2' refused the PIN. Not retried, because a token locks after a few attempts. Fix pin_file, then restart."
	if r.code != 77 || !strings.Contains(r.stderr, sentence) {
		t.Errorf("with a wrong PIN the server ended with %d:\n%s", r.code, r.stderr)
	}
	calls, err := os.ReadFile(d.path("spy"))
	if n := strings.Count(string(calls), "C_Login\n"); err != nil || n != 1 {
		t.Errorf("the token was asked %d times, want once (%v)", n, err)
	}
	if err := os.WriteFile(d.path("n2", "pin"), pin, 0o600); err != nil {
		t.Fatal(err)
	}
	d.must("dev", "start", "2", "--dir", d.dir)
	d.signs(2)
}

// module is the one that dev found.
func (d *devCluster) module() string { return d.configured(2, "module") }

// configured is what a node's configuration sets a key to.
func (d *devCluster) configured(i int, key string) string {
	d.t.Helper()
	b, err := os.ReadFile(d.path("n"+strconv.Itoa(i), "chancery.toml"))
	if err != nil {
		d.t.Fatal(err)
	}
	for _, line := range strings.Split(string(b), "\n") {
		if v, ok := strings.CutPrefix(line, key+" = "); ok {
			return strings.Trim(v, `"`)
		}
	}
	d.t.Fatalf("the configuration of node %d sets no %s", i, key)
	return ""
}

// signs waits until a node signs.
func (d *devCluster) signs(i int) {
	d.t.Helper()
	eventually(d.t, 20*time.Second, "n"+strconv.Itoa(i)+" signs", func() string {
		r := d.do("sign", "ci", "--in", d.path("release.tar"), "--out", d.path("again.sig"), "--addr", d.addr(i))
		if r.code != 0 {
			return r.stderr
		}
		return ""
	})
}

// wipedToken takes node 2's token away, and then puts an empty one in its place. The node runs
// without it, because its identity is in plaintext, and opens the other one by itself.
func (d *devCluster) wipedToken(file string) {
	t := d.t
	t.Helper()
	config, err := os.ReadFile(d.path("n2", "chancery.toml"))
	if err == nil {
		text := strings.Replace(string(config), "[keystore]\n", "[keystore]\nprotect_identity = false\n", 1)
		err = os.WriteFile(d.path("n2", "chancery.toml"), []byte(text), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	d.must("dev", "kill", "2", "--dir", d.dir)
	d.must("dev", "start", "2", "--dir", d.dir)
	d.signs(2)
	d.must("dev", "kill", "2", "--dir", d.dir)
	tokens := d.path("n2", "tokens")
	if err := os.RemoveAll(tokens); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(tokens, 0o700); err != nil {
		t.Fatal(err)
	}
	conf := "SOFTHSM2_CONF=" + d.path("n2", "softhsm2.conf")
	d.must("dev", "start", "2", "--dir", d.dir)
	eventually(t, 20*time.Second, "n2 runs without its token", func() string {
		var s wire.Status
		d.json(&s, "status")
		for _, p := range s.Problems {
			if p.Code == "keystore_failed" && p.Subject == "n2" && strings.Contains(string(p.Message), `token "chancery-n2" is not there`) {
				return ""
			}
		}
		return fmt.Sprint(s.Problems)
	})
	pin, err := os.ReadFile(d.path("n2", "pin"))
	if err != nil {
		t.Fatal(err)
	}
	init := exec.Command("softhsm2-util", "--init-token", "--free", "--label", "chancery-n2", "--so-pin", "12345678", "--pin", strings.TrimSpace(string(pin)))
	init.Env = append(cleanEnv(), conf)
	if out, err := init.CombinedOutput(); err != nil {
		t.Fatalf("make an empty token: %s %v", out, err)
	}
	eventually(t, 20*time.Second, "n2 says why it does not sign", func() string {
		r := d.do("sign", "ci", "--in", file, "--addr", d.addr(2), "--timeout", "2s")
		if r.code == 0 {
			t.Fatal("n2 signs with a key that its empty token cannot hold")
		}
		if !strings.Contains(r.stderr, "key store") {
			return r.stderr
		}
		return ""
	})
	eventually(t, 20*time.Second, "the loss is on record", func() string {
		var k wire.Key
		d.json(&k, "key", "show", "ci")
		for _, i := range k.Versions[0].Instances {
			if i.Node == "n2" && i.Condition == lifecycle.Lost {
				return ""
			}
		}
		return "the instance of n2 is not lost yet"
	})
	if len(d.ecKeyFiles("n1")) == 0 {
		t.Error("found no signing key in the token of n1: the search is broken")
	}
	if keys := d.ecKeyFiles("n2"); len(keys) != 0 { // all signing keys of this test are ES256
		t.Errorf("the empty token now has the signing keys %v", keys)
	}
	d.signs(1)
	d.signs(3)
}
