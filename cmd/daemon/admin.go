package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// The admin socket serves root and the user that the node runs as. It is in the data
// directory, which nobody else can enter, and the kernel tells who has connected. It needs
// no other credential, and nothing it offers needs a quorum.

const (
	adminPathSeal = "/v1/seal"
	maxAdminBytes = 8 << 10
	socketMode    = fs.FileMode(0o600)
)

// socketPeer is a process that has connected to the admin socket.
type socketPeer struct {
	uid uint32
	pid int32
}

func (v socketPeer) String() string { return fmt.Sprintf("uid %d (pid %d)", v.uid, v.pid) }

// allowed reports whether the process belongs to root or the node's own user.
func (v socketPeer) allowed() bool { return v.uid == 0 || int(v.uid) == os.Geteuid() }

type socketPeerKey struct{}

// startAdmin serves the admin socket.
func (d *Daemon) startAdmin() error {
	l, err := listenAdmin(d.files.dir.AdminSocket())
	if err != nil {
		return fmt.Errorf("listen for whoever stands at this machine: %w", err)
	}
	d.admin = &http.Server{Handler: d.adminHandler(), ConnContext: withSocketPeer, ReadTimeout: 10 * time.Second, // and no limit for answers: a backup takes minutes
		MaxHeaderBytes: 8 << 10, ErrorLog: slog.NewLogLogger(d.log.Handler(), slog.LevelDebug)}
	d.serve("the admin socket", func() error { return d.admin.Serve(l) })
	return nil
}

// listenAdmin replaces the socket of a killed process. The lock on the data directory shows
// that the process has ended.
func listenAdmin(path string) (net.Listener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := disk.ListenSocket(path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, socketMode); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

func withSocketPeer(ctx context.Context, c net.Conn) context.Context {
	if v, err := socketPeerOf(c); err == nil {
		return context.WithValue(ctx, socketPeerKey{}, v)
	}
	return ctx
}

func (d *Daemon) adminHandler() http.Handler {
	m := http.NewServeMux()
	for path, h := range d.adminRoutes() {
		m.HandleFunc("POST "+path, h)
	}
	return m
}

func (d *Daemon) adminRoutes() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		adminPathSeal:   onSocket(d, "chancery seal --local", d.sealHere),
		adminPathRescue: onSocket(d, "chancery principal rescue", d.rescue),
		adminPathBackup: onSocket(d, "chancery backup now", d.backupHere),
	}
}

// onSocket serves a request of root or the node's own user, who has typed the command.
func onSocket[Req, Resp any](d *Daemon, command string, do func(ctx context.Context, by socketPeer, req Req) (Resp, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		by, ok := r.Context().Value(socketPeerKey{}).(socketPeer)
		if !ok || !by.allowed() {
			transport.WriteError(w, wire.Errorf(wire.Denied, "only root and the user this node runs as may do that").WithHint("sudo %s", command))
			return
		}
		var req Req
		var answer Resp
		err := wire.Decode(http.MaxBytesReader(w, r.Body, maxAdminBytes), maxAdminBytes, &req)
		if err == nil {
			answer, err = do(r.Context(), by, req)
		}
		if err != nil {
			transport.WriteError(w, transport.Failure(err))
			return
		}
		transport.JSON(w.Header())
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			d.log.Debug("answer on the admin socket", "err", err)
		}
	}
}

// AdminSocket returns the path of the admin socket for a configuration.
func AdminSocket(c Config) string { return disk.AdminSocket(c.DataDir) }

// SealLocally asks the node that serves the socket to stop signing. After it returns
// without an error, the node releases no signature that the seal forbids.
func SealLocally(ctx context.Context, socket string, req SealRequest) (*SealAnswer, error) {
	answer := new(SealAnswer)
	if err := askSocket(ctx, socket, adminPathSeal, req, answer); err != nil {
		return nil, err
	}
	return answer, nil
}

// askSocket sends a request to this machine's node.
func askSocket(ctx context.Context, socket, path string, req, answer any) error {
	resp, err := sendOver(ctx, func(ctx context.Context) (net.Conn, error) { return disk.DialSocket(ctx, socket) }, http.MethodPost, path, req)
	if errors.Is(err, fs.ErrPermission) {
		return wire.Errorf(wire.Denied, "the socket %s is for root and the user the node runs as", socket).WithHint("run the same command with sudo")
	}
	if err != nil {
		return wire.Errorf(wire.NotAvailable, "no node answers on %s: a node that does not run signs nothing (%v)", socket, err).
			WithHint("give the running node's --config or --socket")
	}
	defer resp.Body.Close() //nolint:errcheck // it is read to its end
	if resp.StatusCode != http.StatusOK {
		e := new(wire.Error)
		if err := wire.Decode(resp.Body, wire.MaxAdminBytes, e); err != nil {
			return fmt.Errorf("read the node's answer, of status %d: %w", resp.StatusCode, err)
		}
		return e
	}
	if err := wire.Decode(resp.Body, wire.MaxAdminBytes, answer); err != nil {
		return fmt.Errorf("read the node's answer: %w", err)
	}
	return nil
}

// sendOver sends one request through a connection that dial opens; body is encoded as JSON, nil =
// none.
func sendOver(ctx context.Context, dial func(context.Context) (net.Conn, error), method, path string, body any) (*http.Response, error) {
	var b []byte
	var err error
	if body != nil {
		if b, err = json.Marshal(body); err != nil {
			return nil, fmt.Errorf("encode the request: %w", err)
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://node"+path, bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", wire.TypeJSON)
	connect := func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }
	return (&http.Client{Transport: &http.Transport{DialContext: connect, DisableKeepAlives: true}}).Do(r)
}
