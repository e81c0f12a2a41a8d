package integration

import (
	"context"
	"fmt"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/integration/internal/testcluster"
	"github.com/chancery-project/chancery/integration/netlab"
)

// process is one node's server: this test's own child, killed by its pid and by
// nothing else. It ends with the test, also when the test panics, because its
// standard input closes then.
type process struct {
	testcluster.Process
	name   string
	config string
	env    []string
	host   *netlab.Host // where it runs; nil = here
	files  int          // how many it may open; 0 = as many as this process

	program string // that it runs; "" = the one under test
}

// start runs the server. It is an error while it runs.
func (p *process) start(t *testing.T) {
	t.Helper()
	program := p.program
	if program == "" {
		program = binary(t)
	}
	if p.host != nil {
		program = breakableBinary(t)
	}
	if err := p.startProcess(program); err != nil {
		t.Fatalf("start %s: %v", p.name, err)
	}
}

func (p *process) startProcess(program string) error {
	cmd := exec.Command(program, testcluster.ServerArgs(p.config)...)
	if p.files != 0 {
		cmd = exec.Command("sh", append([]string{"-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, p.files)}, cmd.Args...)...)
	}
	cmd.Env = append(cleanEnv(), p.env...)
	return p.Start(cmd, p.host)
}

// stop is SIGTERM and waits for the end, which must be in order.
func (p *process) stop(t *testing.T) {
	t.Helper()
	p.Signal(syscall.SIGTERM)
	if code := p.wait(t, 20*time.Second); code != 0 {
		t.Errorf("%s ended with exit code %d after SIGTERM\n%s", p.name, code, p.Tail(20))
	}
}

// wait waits for the end and returns the exit code, -1 after a signal.
func (p *process) wait(t *testing.T, within time.Duration) int {
	t.Helper()
	within = max(within, patience)
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	code, err := p.Wait(ctx)
	if err != nil {
		t.Fatalf("%s still runs after %s\n%s", p.name, within, p.Tail(40))
	}
	return code
}
