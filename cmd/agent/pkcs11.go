package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/chancery-project/chancery/cmd/agent/p11kit"
)

// PKCS11 serves a key to programs that load p11-kit-client.so.
type PKCS11 struct {
	// Load finds the key pair for one client.
	Load func(ctx context.Context) (*p11kit.Token, error)
	Log  *slog.Logger

	listener net.Listener
}

// Listen implements Surface.
func (a *PKCS11) Listen(ctx context.Context, dir string) ([]Variable, error) {
	if _, err := a.Load(ctx); err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "pkcs11")
	var err error
	if a.listener, err = new(net.ListenConfig).Listen(ctx, "unix", file); err != nil {
		return nil, fmt.Errorf("open the socket for PKCS #11: %w", err)
	}
	return []Variable{{"P11_KIT_SERVER_ADDRESS", "unix:path=" + file}, {"P11_KIT_SERVER_PID", strconv.Itoa(os.Getpid())}}, nil
}

// Serve implements Surface.
func (a *PKCS11) Serve(ctx context.Context) error {
	return accept(ctx, a.listener, func(c net.Conn) {
		if err := p11kit.Serve(ctx, c, a.Load, a.Log); !errors.Is(err, io.EOF) && ctx.Err() == nil {
			a.Log.Error("closed the connection of a PKCS#11 client", "err", err)
		}
	})
}
