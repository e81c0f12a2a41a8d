// Package agent serves keys to programs on this machine that know nothing of Chancery. Each
// kind of program has its own protocol and socket, called a surface here: ssh and git ask an
// ssh-agent.
//
// Threat model: whoever can open a socket can use its keys, so all of them stand in a
// directory that only this user can enter. Private keys are in memory alone, and end with
// the process.
package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cmd/guard"
	"github.com/chancery-project/chancery/fsm/shell"
)

// Variable tells other programs where a surface is.
type Variable struct{ Name, Value string }

// Surface is one protocol that the agent speaks.
type Surface interface {
	// Listen opens a socket in a directory and returns what programs need to find it. It
	// fails if there is nothing to serve, so that the user hears of it at once.
	Listen(ctx context.Context, dir string) ([]Variable, error)
	// Serve answers until ctx ends.
	Serve(ctx context.Context) error
}

// Run serves surfaces until ctx ends. It writes the variables to out as a shell reads them,
// once all surfaces listen.
func Run(ctx context.Context, dir string, out io.Writer, surfaces ...Surface) error {
	if err := guard.Secrets(); err != nil {
		return err
	}
	if most := disk.MaxSocketBytes - len("/pkcs11"); len(dir) > most {
		return fmt.Errorf("the agent's directory has a path of %d bytes, and programs open sockets up to %d: name a shorter one with --dir", len(dir), most)
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("make the agent's directory: %w", err)
	}
	if err := checkPrivate(dir); err != nil {
		return err
	}
	defer func() { // sockets go with their listeners; a directory that holds more is the user's
		_ = os.Remove(filepath.Join(dir, logName))
		_ = os.Remove(dir)
	}()
	var variables []Variable
	for _, s := range surfaces {
		v, err := s.Listen(ctx, dir)
		if err != nil {
			return err
		}
		variables = append(variables, v...)
	}
	if _, err := io.WriteString(out, shellLines(variables, os.Getpid())); err != nil {
		return fmt.Errorf("print where the agent is: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(surfaces))
	var all sync.WaitGroup
	for i, s := range surfaces {
		all.Go(func() {
			defer cancel() // without one of them the agent is not what was asked for
			errs[i] = s.Serve(ctx)
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// checkPrivate refuses a directory that others may enter.
func checkPrivate(dir string) error {
	at, err := os.Lstat(dir)
	if err != nil {
		return fmt.Errorf("look at the agent's directory: %w", err)
	}
	if !at.IsDir() || at.Mode().Perm()&0o077 != 0 {
		return fmt.Errorf("%s is no directory of this user alone: chmod 700 %s, or name another one", dir, shell.Quote(dir))
	}
	return nil
}

// logName is the file in the directory that an agent in the background writes to.
const logName = "log"

// lastLine ends what the agent prints.
const lastLine = "echo Agent pid "

// shellLines are in the form of ssh-agent: eval "$(chancery agent ...)".
func shellLines(variables []Variable, pid int) string {
	var b strings.Builder
	for _, v := range variables {
		fmt.Fprintf(&b, "%s=%s; export %s;\n", v.Name, shell.Quote(v.Value), v.Name)
	}
	fmt.Fprintf(&b, "%s%d;\n", lastLine, pid)
	return b.String()
}

// NewDir names a directory for a new agent: in the user's runtime directory, which ends with
// the login, or among temporary files.
func NewDir() (string, error) {
	base := os.Getenv("XDG_RUNTIME_DIR")
	if base == "" {
		base = os.TempDir()
	}
	dir, err := os.MkdirTemp(base, "chancery-agent-") // mode 0700
	if err != nil {
		return "", fmt.Errorf("make the agent's directory: %w", err)
	}
	return filepath.Clean(dir), nil
}

// accept answers each connection in a goroutine until ctx ends.
func accept(ctx context.Context, l net.Listener, answer func(net.Conn)) error {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })() // Accept ends with it
	for {
		c, err := l.Accept()
		if ctx.Err() != nil {
			return nil //nolint:nilerr // it was closed
		}
		if err != nil {
			return fmt.Errorf("accept a connection of the agent: %w", err)
		}
		go func() {
			defer c.Close()
			defer context.AfterFunc(ctx, func() { _ = c.Close() })()
			answer(c)
		}()
	}
}
