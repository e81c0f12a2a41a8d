// Package testcluster lays out, starts and stops real server processes for the tests and
// measurements under integration. Its callers decide where the nodes run and how they are
// enrolled, because that is part of what each of them tests.
package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/integration/netlab"
)

// A Process is a child process that can be started again after it has exited.
type Process struct {
	Log string // file that collects the output of every start

	mu   sync.Mutex // lets one goroutine restart the child while others signal it
	cmd  *exec.Cmd
	done chan struct{} // closed when cmd has exited
}

// Start starts cmd on host, or in this network namespace if host is nil. The child's standard
// input is a pipe that closes when this process exits, even by a panic.
func (p *Process) Start(cmd *exec.Cmd, host *netlab.Host) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running() {
		return errors.New("the process is already running")
	}
	log, err := os.OpenFile(p.Log, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own
	cmd.Stdout, cmd.Stderr = log, log
	if _, err := cmd.StdinPipe(); err != nil { // cmd holds the pipe open until Wait returns
		return err
	}
	if err := start(cmd, host); err != nil {
		return err
	}
	done := make(chan struct{})
	p.cmd, p.done = cmd, done
	go func() {
		_ = cmd.Wait() // Process.Wait reports the exit code
		close(done)
	}()
	return nil
}

func start(cmd *exec.Cmd, host *netlab.Host) error {
	if host == nil {
		return cmd.Start()
	}
	return host.Start(cmd)
}

// running requires mu.
func (p *Process) running() bool {
	select {
	case <-p.done:
		return false
	default:
		return p.cmd != nil
	}
}

// PID returns the child's process ID, or 0 if it has exited.
func (p *Process) PID() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.running() {
		return 0
	}
	return p.cmd.Process.Pid
}

// Alive reports whether the child exists, even if it is stopped.
func (p *Process) Alive() bool { return p.PID() != 0 }

// Signal sends s to the child, unless it has exited.
func (p *Process) Signal(s syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running() {
		_ = p.cmd.Process.Signal(s) // fails only if the child has just exited
	}
}

// Kill sends SIGKILL and waits until the child has exited.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	_, _ = p.Wait(context.Background()) // fails only when the context is done
}

// Wait waits until the child has exited. The code is -1 if it died of a signal or never started.
func (p *Process) Wait(ctx context.Context) (code int, err error) {
	p.mu.Lock()
	cmd, done := p.cmd, p.done
	p.mu.Unlock()
	if cmd == nil {
		return -1, nil
	}
	select {
	case <-done:
		return cmd.ProcessState.ExitCode(), nil
	case <-ctx.Done():
		return -1, ctx.Err()
	}
}

// Text returns everything that the child has written.
func (p *Process) Text() string {
	b, err := os.ReadFile(p.Log)
	if err != nil && !os.IsNotExist(err) {
		return err.Error()
	}
	return string(b)
}

// Tail returns the log's name and its last n lines.
func (p *Process) Tail(n int) string {
	lines := strings.Split(strings.TrimRight(p.Text(), "\n"), "\n")
	return p.Log + ":\n" + strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// Background runs cmd until the test ends, and shows the end of its log if the test failed.
func Background(t *testing.T, log string, cmd *exec.Cmd) *Process {
	t.Helper()
	p := &Process{Log: log}
	if err := p.Start(cmd, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Log(p.Tail(20))
		}
	})
	return p
}

// Output runs cmd on host, which may be nil, and returns its standard output. If the command
// fails, the error contains all of its output.
func Output(cmd *exec.Cmd, host *netlab.Host) (string, error) {
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := start(cmd, host)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, &stdout, &stderr)
	}
	return stdout.String(), err
}

// Poll calls check until it succeeds. After timeout, or when ctx is done, it returns the last error.
func Poll(ctx context.Context, timeout, interval time.Duration, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := check()
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(interval)
	}
}
