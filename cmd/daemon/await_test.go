package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestAwaitDependencyReportsItsReason(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "notify")
	manager := must(net.ListenPacket("unixgram", socket))(t)
	defer manager.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	c := configure(t, "n1")
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		done <- c.awaitDependency(ctx, slog.New(slog.DiscardHandler), func() (string, error) {
			return keyStoreReason(c.identityUnavailable(fmt.Errorf("no token: %w", hsm.ErrUnavailable))), nil
		})
	}()
	const reason = "waiting for the key store: no token: the key store does not answer"
	for _, want := range []string{"READY=1", "STATUS=" + reason} {
		message := make([]byte, 1024)
		n, _, err := manager.ReadFrom(message)
		if got := string(message[:n]); err != nil || got != want {
			t.Errorf("the service manager got %q, %v; want %q", got, err, want)
		}
	}
	resp := must(http.Get("http://" + c.Listen.Public + wire.PathReady))(t)
	defer resp.Body.Close()
	if body := must(io.ReadAll(resp.Body))(t); resp.StatusCode != http.StatusServiceUnavailable || !strings.Contains(string(body), reason) {
		t.Errorf("/readyz = %s %s, want 503 and the reason", resp.Status, body)
	}
	stop()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("awaitDependency = %v, want context.Canceled", err)
	}
}

func TestGuardDirectory(t *testing.T) {
	testenv.NeedServers(t)
	c := configure(t, "n1")
	dir := filepath.Join(t.TempDir(), "guard")
	c.Guard = guardFile + dir
	must(Init(t.Context(), c, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler)))(t)
	unguarded := c
	unguarded.WithoutGuard()
	start(t, unguarded).stop(t) // skips the check, and must not count as passing it
	if err := Run(t.Context(), c, "test", func(*Daemon) { t.Error("the node started") }); !errors.Is(err, ErrGuardUnwritable) {
		t.Fatalf("Run with a new, missing directory = %v, want ErrGuardUnwritable", err)
	}
	noError(t, os.Mkdir(dir, 0o700))
	start(t, c).stop(t)

	// A directory that has worked may be mounted late. The only voter waits for it.
	noError(t, os.Rename(dir, dir+"-away"))
	socket := filepath.Join(t.TempDir(), "notify")
	manager := must(net.ListenPacket("unixgram", socket))(t)
	defer manager.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	mounted := make(chan error, 1)
	go func() {
		_, _, err := manager.ReadFrom(make([]byte, 1024))
		mounted <- errors.Join(err, os.Rename(dir+"-away", dir))
	}()
	start(t, c).stop(t)
	noError(t, <-mounted)
}
