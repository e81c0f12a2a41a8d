package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// TestRescue: nobody has an admin's credential any more. Whoever is root on a majority of the
// voters makes another admin.
func TestRescue(t *testing.T) {
	testenv.NeedLinux(t, "the admin socket")
	t.Parallel()
	c := new(lab).startHardened(t, 3)
	first, second := c.nodes[0], c.nodes[1]
	credential, said := filepath.Join(first.dir, "rescued"), filepath.Join(first.dir, "rescue.txt")
	out, err := os.Create(said)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close() // only read from here on
	cmd := exec.Command(binary(t), "principal", "rescue", "--out", credential, "--name", "saved", "--config", first.config)
	cmd.Env, cmd.Stdout, cmd.Stderr = cleanEnv(), out, out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	t.Cleanup(func() { _ = cmd.Process.Kill() }) // it may have ended
	text := func() string {
		b, err := os.ReadFile(said)
		if err != nil {
			return err.Error()
		}
		return string(b)
	}
	code := regexp.MustCompile(`1 of 2 voters agree .*--confirm (\S+)`)
	eventually(t, 30*time.Second, "the code for the others", func() string {
		if said := text(); !code.MatchString(said) {
			return "it says: " + said
		}
		return ""
	})
	if _, err := os.Stat(filepath.Join(credential, "admin.crt")); err == nil {
		t.Error("one machine alone made an admin")
	}
	if r := must(t, nil, "principal", "rescue", "--confirm", code.FindStringSubmatch(text())[1], "--config", second.config); !strings.Contains(r.stdout, "saved") {
		t.Errorf("the second machine says\n%s", r.stdout)
	}
	select {
	case err := <-ended:
		if err != nil {
			t.Fatalf("%v\n%s", err, text())
		}
	case <-time.After(time.Minute):
		t.Fatalf("it does not end:\n%s", text())
	}
	c.agree()
	env := []string{"CHANCERY_ADDRS=" + second.api, "CHANCERY_CA=" + filepath.Join(credential, "ca.pem"),
		"CHANCERY_CERT=" + filepath.Join(credential, "admin.crt"), "CHANCERY_CERT_KEY=" + filepath.Join(credential, "admin.key")}
	must(t, env, "principal", "add", "next", "--role", "auditor")
	c.checkHardened(second)
}
