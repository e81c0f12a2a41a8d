package dev

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/shell"
)

// The control socket accepts one line, "stop", "kill N" or "start N", and answers with one
// line, "ok" or the error.

const (
	controlTimeout = 30 * time.Second
	replyTimeout   = setupTimeout + controlTimeout // the reply to "start" waits for the node
)

// serveControl serves the socket until the listener closes.
func (c *Cluster) serveControl(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go c.answer(conn)
	}
}

func (c *Cluster) answer(conn net.Conn) {
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(replyTimeout)); err != nil {
		return
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return
	}
	reply := "ok"
	if err := c.control(strings.Fields(line)); err != nil {
		reply = err.Error()
	}
	fmt.Fprintln(conn, reply)
}

func (c *Cluster) control(words []string) error {
	switch {
	case len(words) == 1 && words[0] == "stop":
		c.stopOnce.Do(func() { close(c.stopping) })
		return nil
	case len(words) == 2 && (words[0] == "kill" || words[0] == "start"):
		p, err := c.process(words[1])
		if err != nil {
			return err
		}
		if words[0] == "kill" {
			return p.signal(syscall.SIGKILL)
		}
		return p.restart()
	}
	return fmt.Errorf("unknown word: stop, kill N or start N")
}

func (c *Cluster) process(word string) (*process, error) {
	n, err := strconv.Atoi(strings.TrimPrefix(word, "n"))
	if err != nil || n < 1 || n > len(c.nodes) {
		return nil, fmt.Errorf("there is no node %q: n1 to n%d", word, len(c.nodes))
	}
	return c.nodes[n-1], nil
}

// Control sends a command to the cluster that runs in dir. After "stop" it returns when all
// nodes have ended, and after "start" when the node accepts connections.
func Control(dir string, words ...string) error {
	conn, err := disk.DialSocket(context.Background(), filepath.Join(dir, "control.sock"))
	if err != nil {
		return fmt.Errorf("no cluster runs in %s: %w", dir, err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(replyTimeout)); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(conn, strings.Join(words, " ")); err != nil {
		return fmt.Errorf("tell the cluster: %w", err)
	}
	reply, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return fmt.Errorf("hear from the cluster: %w", err)
	}
	if reply = strings.TrimSpace(reply); reply != "ok" {
		return errors.New(reply)
	}
	if words[0] == "stop" {
		return awaitEnd(filepath.Join(dir, "control.sock"))
	}
	return nil
}

// awaitEnd waits until the socket is removed, which a cluster does last.
func awaitEnd(socket string) error {
	for deadline := time.Now().Add(controlTimeout); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if _, err := os.Lstat(socket); errors.Is(err, os.ErrNotExist) {
			return nil
		}
	}
	return fmt.Errorf("the nodes have not ended within %v: see their logs", controlTimeout)
}

// listenControl opens the socket. It refuses a second cluster in one directory.
func (o *Options) listenControl() (net.Listener, error) {
	if conn, err := disk.DialSocket(context.Background(), o.socket()); err == nil {
		_ = conn.Close() // the connection only shows that a cluster is running
		return nil, fmt.Errorf("a cluster runs in %s already: stop it with `chancery dev stop --dir %s`", o.Dir, shell.Quote(o.Dir))
	}
	if err := os.Remove(o.socket()); err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("take the control socket: %w", err)
	}
	l, err := disk.ListenSocket(o.socket())
	if err != nil {
		return nil, fmt.Errorf("take the control socket: %w", err)
	}
	return l, os.Chmod(o.socket(), 0o600)
}
