// Package kubesigner is the part of the agent that serves kube-apiserver's external signer API
// (KEP-740, k8s.io/externaljwt/apis/v1). The cluster signs the tokens. The public keys come from
// files, so that kube-apiserver can start and verify tokens while the cluster is down.
//
// Threat model: whoever can open the socket can get a token for any service account, so it is in
// the agent's private directory. Whoever can write a trusted file can add a key. Claims and tokens
// are never logged.
package kubesigner

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cmd/agent"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Cluster is the part of client.Client that the agent uses.
type Cluster interface {
	Key(ctx context.Context, name string, opts ...client.Option) (*wire.Key, error)
	SignJWT(ctx context.Context, key string, r wire.JWTRequest, opts ...client.Option) (*wire.JWT, error)
	WhoAmI(ctx context.Context, opts ...client.Option) (*wire.WhoAmI, error)
}

// Config is what New needs.
type Config struct {
	Cluster Cluster
	Key     string   // signs the tokens
	Trust   []string // files with the public keys that kube-apiserver accepts
	// RenewalHint returns how to replace the agent's credential, which belongs to principal.
	RenewalHint func(principal string) string
	Log         *slog.Logger
}

// Agent implements agent.Surface for kube-apiserver.
type Agent struct {
	Config

	trusted    *trustedKeys
	listener   net.Listener
	stateFile  string
	failureLog *rate.Limiter // every kubelet retries during an outage
	// signingWorks is set by a successful test token, and cleared by any failure. Until it is set, each
	// check signs a test token, because the cluster may show a key to a caller that cannot sign with it.
	signingWorks atomic.Bool

	mu       sync.Mutex // guards the rest, and is never held during a request to the cluster
	maxTTL   lifecycle.Milliseconds
	identity wire.WhoAmI          // as last reported by the cluster
	loggedAt map[string]time.Time // of the warnings that the last check found
}

const (
	socketName = "kubernetes"
	stateName  = "kubernetes.json"
)

// New reads the trusted files. It sends no request.
func New(config Config) (*Agent, error) {
	trusted, err := loadTrustedKeys(config.Trust, config.Log)
	if err != nil {
		return nil, err
	}
	return &Agent{Config: config, trusted: trusted, failureLog: rate.NewLimiter(1, 20)}, nil
}

// Listen implements agent.Surface.
func (a *Agent) Listen(ctx context.Context, dir string) ([]agent.Variable, error) {
	if err := checkOwner(dir); err != nil {
		return nil, err
	}
	socket := filepath.Join(dir, socketName)
	listener, err := listen(ctx, socket)
	if err != nil {
		return nil, err
	}
	a.stateFile = filepath.Join(dir, stateName)
	if err := a.checkAtStart(ctx); err != nil {
		_ = listener.Close() // the next start removes a socket that remains
		return nil, err
	}
	a.trusted.reload() // logs the keys before kube-apiserver connects
	a.listener = listener
	return []agent.Variable{{Name: "CHANCERY_KUBERNETES_SOCKET", Value: socket}}, nil
}

// listen opens the socket. It replaces one that a crashed agent has left behind.
func listen(ctx context.Context, socket string) (net.Listener, error) {
	if len(socket) > disk.MaxSocketBytes {
		return nil, fmt.Errorf("the socket's path has %d bytes, and the limit is %d: choose a shorter --dir", len(socket), disk.MaxSocketBytes)
	}
	if info, err := os.Lstat(socket); err == nil {
		if info.Mode().Type() != fs.ModeSocket {
			return nil, fmt.Errorf("%s is not a socket: remove it, or choose another --dir", socket)
		}
		conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
		if err == nil {
			_ = conn.Close() // nothing was sent
			return nil, fmt.Errorf("another process listens on %s: stop it, or choose another --dir", socket)
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return nil, fmt.Errorf("check whether the socket is in use: %w", err)
		}
		if err := os.Remove(socket); err != nil {
			return nil, fmt.Errorf("remove the old socket: %w", err)
		}
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "unix", socket)
	if err != nil {
		return nil, fmt.Errorf("open the socket for kube-apiserver: %w", err)
	}
	return listener, nil
}

// Serve implements agent.Surface.
func (a *Agent) Serve(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// There are no timeouts: kube-apiserver keeps one connection open, and only this user can connect.
	server := &http.Server{
		Handler:   a.handler(),
		Protocols: new(http.Protocols),
		ErrorLog:  slog.NewLogLogger(a.Log.Handler(), slog.LevelError),
	}
	server.Protocols.SetUnencryptedHTTP2(true)
	background.Go(func() { a.checkPeriodically(ctx) })
	background.Go(func() {
		<-ctx.Done()
		_ = server.Close() // the agent is exiting
	})
	if err := server.Serve(a.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve kube-apiserver: %w", err)
	}
	return nil
}

func (a *Agent) handler() grpcHandler {
	return grpcHandler{
		signPath:      a.handleSign,
		fetchKeysPath: a.handleFetchKeys,
		metadataPath:  a.handleMetadata,
	}
}

// Methods returns the paths of the gRPC methods that the agent serves.
func Methods() []string { return slices.Sorted(maps.Keys(new(Agent).handler())) }

// handleFetchKeys never fails, because kube-apiserver would keep its old keys. It sends no request
// to the cluster, because any token with an unknown kid makes kube-apiserver call it.
func (a *Agent) handleFetchKeys(context.Context, request) ([]byte, error) {
	return encodeFetchKeysResponse(a.trusted.reload()), nil
}

// handleMetadata checks the key first. kube-apiserver calls it only when it starts, which may be
// just after a change of max_ttl.
func (a *Agent) handleMetadata(ctx context.Context, _ request) ([]byte, error) {
	a.checkAndLog(ctx, outageTimeout)
	a.mu.Lock()
	defer a.mu.Unlock()
	return encodeMetadataResponse(a.maxTTL), nil
}
