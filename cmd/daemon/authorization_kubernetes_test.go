//go:build linux

package daemon

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chancery-project/chancery/cmd/agent"
	"github.com/chancery-project/chancery/cmd/internal/kubesigner"
)

// kubernetesMatrix tests agent --kubernetes. Its first start requires permission to sign. After that,
// it starts with any credential and serves the public keys, but the cluster authorizes each token.
func (f *tenantFixture) kubernetesMatrix(t *testing.T) matrix {
	const (
		service                  = "/v1.ExternalJWTSigner/"
		permissionDenied outcome = "gRPC status 7"
		signers                  = asOwner | asSigner
		// These callers all target the owner's key.
		others = allUsers &^ (signers | asRoleRemoved | asRevoked)
	)
	owner := f.tenants[asOwner]
	_, trustSet, err := f.agentClient(t, asOwner).TrustSet(t.Context(), owner.name+"-jwt")
	noError(t, err)
	jwks := filepath.Join(t.TempDir(), "jwks.json")
	noError(t, os.WriteFile(jwks, trustSet.JWKS, 0o600))

	newAgent := func(t *testing.T, c callerSet) agent.Surface {
		return must(kubesigner.New(kubesigner.Config{
			Cluster:     f.agentClient(t, c),
			Key:         f.target(c).name + "-jwt",
			Trust:       []string{jwks},
			RenewalHint: func(string) string { return "" },
			Log:         slog.New(slog.DiscardHandler),
		}))(t)
	}
	afterOwner := func(t *testing.T, c callerSet) agent.Surface {
		return restartedSurface{Surface: newAgent(t, c), previous: newAgent(t, asOwner)}
	}
	call := func(method string, mode os.FileMode, start func(*testing.T, callerSet) agent.Surface) sendFunc {
		return func(t *testing.T, c callerSet) response {
			conn, err := connectAgent(t, start(t, c), "kubernetes", mode)
			if err != nil {
				return agentStartFailure(err)
			}
			var message []byte
			if method == "Sign" {
				claims := must(strconv.Unquote(f.target(c).expand(t, "$payload")))(t)
				message = protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), claims)
			}
			return callGRPC(t, conn, service+method, message)
		}
	}
	return matrix{entryPoints: kubesigner.Methods(), rejections: expect{unauthenticated: noCredential}, rows: []matrixRow{
		{service + "Sign", allUsers, expect{allowed: signers}, call("Sign", 0o700, newAgent)},
		{service + "Sign: directory open to other users", asOwner, expect{"shared directory": asOwner}, call("Sign", 0o711, newAgent)},
		{service + "Sign: after a restart", signers | others, expect{allowed: signers, permissionDenied: others}, call("Sign", 0o700, afterOwner)},
		{service + "FetchKeys", allUsers, expect{allowed: signers}, call("FetchKeys", 0o700, newAgent)},
		{service + "FetchKeys: after a restart", signers | others, expect{allowed: signers | others}, call("FetchKeys", 0o700, afterOwner)},
		{service + "Metadata", allUsers, expect{allowed: signers}, call("Metadata", 0o700, newAgent)},
		{service + "Metadata: after a restart", signers | others, expect{allowed: signers | others}, call("Metadata", 0o700, afterOwner)},
	}}
}

// restartedSurface starts in a directory in which another agent has run.
type restartedSurface struct {
	agent.Surface
	previous agent.Surface
}

func (s restartedSurface) Listen(ctx context.Context, dir string) ([]agent.Variable, error) {
	if _, err := s.previous.Listen(ctx, dir); err != nil {
		return nil, err
	}
	stopped, stop := context.WithCancel(ctx)
	stop()
	if err := s.previous.Serve(stopped); err != nil {
		return nil, err
	}
	return s.Surface.Listen(ctx, dir)
}

// unclosedConn leaves closing to connectAgent.
type unclosedConn struct{ net.Conn }

func (unclosedConn) Close() error { return nil }

func callGRPC(t *testing.T, conn net.Conn, path string, message []byte) response {
	transport := &http.Transport{
		Protocols:   new(http.Protocols),
		DialContext: func(context.Context, string, string) (net.Conn, error) { return unclosedConn{conn}, nil },
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	body := append([]byte{0}, lengthPrefixed(message)...) // not compressed
	req := must(http.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost"+path, bytes.NewReader(body)))(t)
	req.Header.Set("Content-Type", "application/grpc")
	resp, err := transport.RoundTrip(req)
	noError(t, err)
	defer resp.Body.Close()
	must(io.Copy(io.Discard, resp.Body))(t)
	if status := cmp.Or(resp.Trailer.Get("Grpc-Status"), resp.Header.Get("Grpc-Status")); status != "0" {
		return response{outcome("gRPC status " + status), resp.Header.Get("Grpc-Message")}
	}
	return response{outcome: allowed}
}
