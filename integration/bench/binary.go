//go:build linux && cgo

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/cmd/dev"
	"github.com/chancery-project/chancery/integration/internal/testcluster"
)

// startBinary starts a cluster with the dev command of b.binary. dev.Run would write the
// configuration and the state format of this source, which an earlier release rejects.
func (b *bench) startBinary(o dev.Options) (*cluster, error) {
	c, err := b.runDev(o)
	if err != nil {
		return nil, err
	}
	if b.profile == "" || c.configs[0].Pprof {
		return c, nil
	}
	if err := c.stop(); err != nil {
		return nil, err
	}
	for _, conf := range c.configs {
		if err := editConfig(filepath.Join(c.dir, conf.NodeName), enablePprof); err != nil {
			return nil, err
		}
	}
	return b.runDev(o)
}

// runDev returns once the dev command has written its env file, which it does when all nodes can sign.
func (b *bench) runDev(o dev.Options) (*cluster, error) {
	env := filepath.Join(o.Dir, "env")
	if err := os.RemoveAll(env); err != nil {
		return nil, err
	}
	args := []string{"dev", "--dir", o.Dir, "--nodes", strconv.Itoa(o.Nodes), "--keystore", o.KeyStore}
	if o.Module != "" {
		args = append(args, "--module", o.Module)
	}
	if o.ESTLabel != "" {
		args = append(args, "--est", o.ESTLabel)
	}
	ctx, cancel := context.WithCancel(b.ctx)
	c := &cluster{dir: o.Dir, cancel: cancel, done: make(chan error, 1)}
	cmd := b.command(ctx, args...)
	go func() {
		_, err := testcluster.Output(cmd, nil)
		if errors.Is(err, context.Canceled) { // it exited with status 0 after the signal
			err = nil
		}
		c.done <- err
	}()
	for {
		if _, err := os.Stat(env); err == nil {
			break
		}
		select {
		case err := <-c.done:
			cancel()
			return nil, errors.Join(errors.New("the cluster did not start"), err)
		case <-time.After(50 * time.Millisecond):
		}
	}
	if err := c.loadConfigs(o.Nodes); err != nil {
		return nil, errors.Join(err, c.stop())
	}
	return c, nil
}

// command returns a command of b.binary that receives SIGTERM when ctx is done or this process dies.
func (b *bench) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, b.binary, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	return cmd
}

func editConfig(nodeDir string, edit func(config []byte) ([]byte, error)) error {
	path := testcluster.ConfigFile(nodeDir)
	config, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if config, err = edit(config); err != nil {
		return err
	}
	return os.WriteFile(path, config, 0o600)
}

func enablePprof(config []byte) ([]byte, error) {
	return append([]byte("pprof = true\n"), config...), nil
}

var loopbackAddress = regexp.MustCompile(`"127\.0\.0\.1:\d+"`)

// moveListeners chooses new ports, so that a copy of a node can run beside the original.
func moveListeners(config []byte) ([]byte, error) {
	used := loopbackAddress.FindAll(config, -1)
	free, err := freeAddresses(len(used))
	if err != nil {
		return nil, err
	}
	for i, addr := range used {
		config = bytes.ReplaceAll(config, addr, []byte(strconv.Quote(free[i])))
	}
	return config, nil
}

func freeAddresses(n int) ([]string, error) {
	var addrs []string
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, fmt.Errorf("find a free port: %w", err)
		}
		defer l.Close() // only at the end, so that the ports differ
		addrs = append(addrs, l.Addr().String())
	}
	return addrs, nil
}
