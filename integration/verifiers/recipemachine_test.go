//go:build clients

package verifiers

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/integration/internal/testcluster"
	"github.com/chancery-project/chancery/transport/wire"
)

// A machine runs the server of a recipe and its agent, in one directory.
type machine struct {
	fixture
	recipe recipe
	page   *page // the recipe's section
	port   int
	admin  credential // for recipe.prepare

	connections atomic.Int32 // counts the logins to OpenVPN
}

// newMachine lays out a machine. With broken, its server lacks the revocation setting.
func newMachine(t *testing.T, c *cluster, r recipe, broken bool) *machine {
	m := &machine{fixture: fixture{cluster: c, files: publicDir(t)}, recipe: r, port: freePort(t, "127.0.0.1")}
	replace := []string{r.port, fmt.Sprint(m.port)}
	if broken {
		replace = append(replace, r.revocationSetting, r.withoutSetting)
	}
	m.page = readRecipe(t, r.heading, r.consumer, m.files, replace...)
	return m
}

// enrol types the guide's commands for the recipe, and copies the context file to the machine.
func (m *machine) enrol(t *testing.T) {
	register := readSection(t, "Register a verifier", "nginx", m.recipe.consumer, "--key dev", "--key "+x509CA)
	commands := strings.ReplaceAll(register.block("console", 0), "$ ", "")
	switch {
	case strings.Contains(m.page.text, "consumer register"):
		commands = m.page.block("sh", 0)
	case strings.Contains(m.page.text, "Enroll without `--probe-key`"):
		commands = strings.Replace(commands, " --probe-key", "", 1)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `chancery() { "$CHANCERY_PROGRAM" "$@"; }`+"\nexec 2>&1\n"+commands)
	cmd.Dir, cmd.Env = m.files, m.cluster.adminEnv()
	if _, err := testcluster.Output(cmd, nil); err != nil {
		t.Fatal(err)
	}
}

// startAgent runs the agent as its unit does, with nothing but the context file. The machine's systemctl
// waits until the server has started, and signals it.
func (m *machine) startAgent(t *testing.T) {
	systemctl := m.write(t, "systemctl", fmt.Sprintf(`#!/bin/sh -e
[ "$*" = "try-reload-or-restart %s.service" ]
until [ -s server.pid ]; do sleep 0.1; done
kill -%s "$(cat server.pid)"
`, m.recipe.consumer, m.recipe.reloadSignal))
	if err := os.Chmod(systemctl, 0o755); err != nil {
		t.Fatal(err)
	}
	cmd := m.command("sh", "-c", `exec "$0" consumer run "$1" --exec "$2" `+m.page.setting("OPTIONS"), m.cluster.program, m.recipe.consumer, m.page.setting("RELOAD"))
	cmd.Env = append(cmd.Env, "CHANCERY_CONTEXT="+m.file("consumer-"+m.recipe.consumer+".context"))
	m.start(t, cmd)
}

// startServer returns when the server accepts the credential.
func (m *machine) startServer(t *testing.T, valid credential) {
	eventually(t, func() error {
		_, err := os.Stat(m.file(m.recipe.file))
		return err
	})
	m.admin = valid
	server := m.recipe.start(t, m)
	if m.recipe.prepare != nil {
		eventually(t, func() error { return m.recipe.prepare(m) })
	}
	eventually(t, func() error { return m.login(valid) })
	m.write(t, "server.pid", fmt.Sprint(server.Pid))
}

func (m *machine) login(c credential) error { return m.recipe.login(m, c) }

// command returns a command that runs on the machine, without the admin's environment.
func (m *machine) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command("env", append([]string{name}, args...)...) // env searches the new PATH
	cmd.Dir = m.files
	cmd.Env = []string{"PATH=" + m.files + ":/usr/sbin:/usr/bin:/sbin:/bin", "HOME=" + m.files}
	return cmd
}

func (m *machine) shell(t *testing.T, script string) {
	t.Helper()
	if _, err := testcluster.Output(m.command("sh", "-ec", script), nil); err != nil {
		t.Fatal(err)
	}
}

// expect runs a command, which must succeed and print want.
func (m *machine) expect(want, name string, args ...string) error {
	out, err := testcluster.Output(m.command("timeout", append([]string{"60", name}, args...)...), nil)
	if err == nil && !strings.Contains(out, want) {
		err = fmt.Errorf("%s did not print %q:\n%s", name, want, out)
	}
	return err
}

// keepLoggingIn reports each failure of a valid client, until stop is called.
func (m *machine) keepLoggingIn(t *testing.T, c credential) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for {
			if err := m.login(c); err != nil {
				t.Errorf("%s refused a valid client: %v", m.recipe.heading, err)
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(2 * time.Second):
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// verifiers returns the rows of report revocations --verifiers, by consumer.
func (c *cluster) verifiers(selection ...string) (map[string]wire.Verifier, error) {
	out, err := c.try(append([]string{"report", "revocations", "--verifiers", "-o", "json"}, selection...)...)
	if err != nil {
		return nil, err
	}
	var report struct {
		Items []struct {
			Verifiers []wire.Verifier `json:"verifiers"`
		} `json:"items"`
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		return nil, err
	}
	if len(report.Items) != 1 {
		return nil, fmt.Errorf("want one revocation, got %s", out)
	}
	rows := map[string]wire.Verifier{}
	for _, row := range report.Items[0].Verifiers {
		rows[row.Consumer] = row
	}
	return rows, nil
}
