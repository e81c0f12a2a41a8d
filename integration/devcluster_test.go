package integration

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/integration/internal/testcluster"
)

// devCluster is a cluster made by `chancery dev --detach`, driven by the command line
// alone, as the README does it.
type devCluster struct {
	t   *testing.T
	dir string
	env []string // of its env file
}

func startDev(t *testing.T, keystore string) *devCluster {
	t.Helper()
	d := &devCluster{t: t, dir: t.TempDir()}
	t.Cleanup(d.end)
	must(t, nil, "dev", "--dir", d.dir, "--keystore", keystore, "--detach")
	b, err := os.ReadFile(filepath.Join(d.dir, "env"))
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(string(b), "\n") {
		if v, ok := strings.CutPrefix(line, "export "); ok {
			d.env = append(d.env, strings.ReplaceAll(v, "'", ""))
		}
	}
	return d
}

func (d *devCluster) end() {
	if r := run(d.t, nil, "dev", "stop", "--dir", d.dir); r.code != 0 {
		d.t.Errorf("dev stop: %s", r.stderr)
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		b, err := os.ReadFile(d.path(name, "log"))
		if err != nil {
			d.t.Error(err)
		}
		noPanic(d.t, name, string(b))
	}
	if !d.t.Failed() {
		return
	}
	for _, name := range []string{"log", "n1/log", "n2/log", "n3/log"} {
		d.t.Log((&testcluster.Process{Log: d.path(name)}).Tail(30))
	}
}

// do runs one command as the admin.
func (d *devCluster) do(args ...string) ended { return run(d.t, d.env, args...) }

func (d *devCluster) must(args ...string) string { return must(d.t, d.env, args...).stdout }

func (d *devCluster) path(elem ...string) string {
	return filepath.Join(append([]string{d.dir}, elem...)...)
}

// addr is the API of node i, from 1; public, where it publishes.
func (d *devCluster) addr(i int) string { return strings.Split(d.value("CHANCERY_ADDRS"), ",")[i-1] }

func (d *devCluster) public(i int) string { return strings.Split(d.value("CHANCERY_PUBLIC"), ",")[i-1] }

// value is what the env file sets a variable to.
func (d *devCluster) value(variable string) string {
	d.t.Helper()
	for _, e := range d.env {
		if v, ok := strings.CutPrefix(e, variable+"="); ok {
			return v
		}
	}
	d.t.Fatalf("the env file does not set %s", variable)
	return ""
}

// signAt signs a file on one node and lets openssl verify it with that node's key.
func (d *devCluster) signAt(i int, key, file string) {
	d.t.Helper()
	name := "n" + strconv.Itoa(i)
	sig, pub := d.path(name+".sig"), d.path(name+".pem")
	d.must("sign", key, "--in", file, "--out", sig, "--addr", d.addr(i))
	d.must("key", "export", key, "--node", name, "--format", "pem", "--out", pub)
	out, err := exec.Command(testenv.Tool(d.t, "openssl"), "dgst", "-sha256", "-verify", pub, "-signature", sig, file).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "Verified OK") {
		d.t.Errorf("openssl about %s: %s %v", name, out, err)
	}
}

func needSoftHSM(t *testing.T) {
	t.Helper()
	if os.Getenv("CHANCERY_TEST_NO_SOFTHSM") == "1" {
		t.Skip("CHANCERY_TEST_NO_SOFTHSM=1")
	}
	testenv.Tool(t, "softhsm2-util")
}

// json runs a command and reads what it prints.
func (d *devCluster) json(out any, args ...string) {
	d.t.Helper()
	if err := json.Unmarshal([]byte(d.must(append(args, "-o", "json")...)), out); err != nil {
		d.t.Fatalf("chancery %s: %v", strings.Join(args, " "), err)
	}
}
