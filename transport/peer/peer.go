// Package peer carries typed calls between nodes: JSON over HTTP/1.1 on the node port, with
// the peer protocol of tlsmux.
//
// Threat model: the caller is a member whose key the handshake has verified, but that key may
// be stolen. Every handler gets the verified node id, and no other source for it exists. A
// call has a Go type with limits, never the bytes of a log command. The package does not know
// what the calls mean; cluster and authority define them.
//
// Concurrency: one goroutine registers the handlers, also after Serve. Calls may come from any goroutine.
package peer

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/transport/tlsmux"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	maxBodyBytes  = 256 << 10 // the largest answer is a bundle of CA certificates
	streamTimeout = time.Minute
	pathPrefix    = "/peer/v1/"

	signatureHeader = "Chancery-Node-Signature" // in base64
)

// ErrUnknownVerb is returned by Call if the node does not serve the RPC, such as during a migration.
var ErrUnknownVerb = errors.New("the node does not support this request")

// From is the calling node, as the TLS handshake has verified it.
type From struct {
	Node    lifecycle.NodeID
	Remote  string
	Expired bool // its certificate is outside its validity period

	Signature []byte // what the caller passed to CallSigned, unverified; nil = none
	RequestID string // of the client's request that caused the call, unverified; "" = none
}

// Server serves the calls of other nodes.
type Server struct {
	// Authorize, if set before Serve, is called before every handler. An error denies the call.
	Authorize func(from From, verb string) error

	mux *http.ServeMux
	log *slog.Logger
	srv *http.Server

	verbs []string
}

// NewServer makes a server without handlers.
func NewServer(log *slog.Logger) *Server {
	s := &Server{mux: http.NewServeMux(), log: log}
	s.srv = &http.Server{Handler: s.mux, ConnContext: tlsmux.ConnContext, MaxHeaderBytes: 8 << 10,
		ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second, IdleTimeout: time.Minute,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
	return s
}

// Handle registers the handler of a verb.
func Handle[Req, Resp any](s *Server, verb string, fn func(ctx context.Context, from From, req Req) (Resp, error)) {
	handle(s, verb, fn, func(w http.ResponseWriter, resp Resp) error {
		w.Header().Set("Content-Type", "application/json")
		return json.NewEncoder(w).Encode(resp)
	})
}

// HandleStream registers an RPC whose response is a stream of any length. The server closes it.
func HandleStream[Req any](s *Server, verb string, fn func(ctx context.Context, from From, req Req) (io.ReadCloser, error)) {
	handle(s, verb, fn, func(w http.ResponseWriter, stream io.ReadCloser) error {
		defer stream.Close()
		if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(streamTimeout)); err != nil {
			return err
		}
		_, err := io.Copy(w, stream)
		return err
	})
}

func handle[Req, Resp any](s *Server, verb string, fn func(context.Context, From, Req) (Resp, error), write func(http.ResponseWriter, Resp) error) {
	s.verbs = append(s.verbs, verb)
	s.mux.HandleFunc("POST "+pathPrefix+verb, func(w http.ResponseWriter, r *http.Request) {
		p, ok := tlsmux.PeerFrom(r.Context())
		if !ok || p.NodeID == "" {
			writeError(w, fmt.Errorf("%w: no node identity", errDenied))
			return
		}
		from := From{Node: p.NodeID, Remote: r.RemoteAddr, Expired: p.Expired(time.Now()), RequestID: r.Header.Get(wire.HeaderRequestID)}
		if s.Authorize != nil {
			if err := s.Authorize(from, verb); err != nil {
				writeError(w, fmt.Errorf("%w: %w", errDenied, err))
				return
			}
		}
		if encoded := r.Header.Get(signatureHeader); encoded != "" {
			var err error
			if from.Signature, err = base64.StdEncoding.DecodeString(encoded); err != nil {
				writeError(w, fmt.Errorf("decode %s: %w", signatureHeader, err))
				return
			}
		}
		var req Req
		if err := decode(r.Body, &req); err != nil {
			writeError(w, err)
			return
		}
		resp, err := fn(r.Context(), from, req)
		if err != nil {
			writeError(w, err)
			return
		}
		if err := write(w, resp); err != nil {
			s.log.Debug("answer a peer", "verb", verb, "node", p.NodeID, "err", err)
			panic(http.ErrAbortHandler) // a partial response must not look complete
		}
	})
}

// Verbs returns the names of the registered RPCs.
func (s *Server) Verbs() []string { return slices.Clone(s.verbs) }

func decode(r io.Reader, v any) error {
	b, err := io.ReadAll(io.LimitReader(r, maxBodyBytes+1))
	if err != nil {
		return fmt.Errorf("read a peer message: %w", err)
	}
	if len(b) > maxBodyBytes {
		return fmt.Errorf("peer message is larger than %d bytes", maxBodyBytes)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return fmt.Errorf("decode a peer message: %w", err)
	}
	if d.More() {
		return errors.New("decode a peer message: something follows it")
	}
	return nil
}

// Serve answers on the listener until Close.
func (s *Server) Serve(l net.Listener) error {
	if err := s.srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve peers: %w", err)
	}
	return nil
}

// Close ends all connections.
func (s *Server) Close() error { return s.srv.Close() }

// Client calls other nodes and keeps the connections.
type Client struct{ http *http.Client }

// NewClient makes a client that connects through mux. address returns the address of a node.
func NewClient(mux *tlsmux.Mux, address func(lifecycle.NodeID) (string, error)) *Client {
	dial := func(ctx context.Context, _, host string) (net.Conn, error) {
		id, _, err := net.SplitHostPort(host)
		if err != nil {
			return nil, fmt.Errorf("dial a peer: %w", err)
		}
		addr, err := address(lifecycle.NodeID(id))
		if err != nil {
			return nil, fmt.Errorf("dial a peer: %w", err)
		}
		return mux.Dial(ctx, addr, tlsmux.Peer, lifecycle.NodeID(id))
	}
	return &Client{&http.Client{Transport: &http.Transport{DialContext: dial, MaxIdleConnsPerHost: 8, IdleConnTimeout: 50 * time.Second,
		MaxResponseHeaderBytes: 8 << 10, DisableCompression: true}}}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Call sends a request to a node. If the node refuses, the error is an *Error and wraps the
// ledger's sentinel error, if there is one.
func Call[Req, Resp any](ctx context.Context, c *Client, node lifecycle.NodeID, verb string, req Req) (resp Resp, err error) {
	return CallSigned[Req, Resp](ctx, c, node, verb, req, nil)
}

// CallSigned is Call with a signature, which the handler finds in From. It may be nil.
func CallSigned[Req, Resp any](ctx context.Context, c *Client, node lifecycle.NodeID, verb string, req Req, signature []byte) (resp Resp, err error) {
	body, err := post(ctx, c, node, verb, req, signature)
	if err != nil {
		return resp, err
	}
	defer body.Close()
	return resp, decode(body, &resp)
}

// CallStream is Call for an RPC of HandleStream. The caller limits and closes the stream.
func CallStream[Req any](ctx context.Context, c *Client, node lifecycle.NodeID, verb string, req Req) (io.ReadCloser, error) {
	return post(ctx, c, node, verb, req, nil)
}

func post[Req any](ctx context.Context, c *Client, node lifecycle.NodeID, verb string, req Req, signature []byte) (io.ReadCloser, error) {
	defer requesttime.Begin(ctx, requesttime.OtherNode).End()
	body, err := json.Marshal(req)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", verb, err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+string(node)+pathPrefix+verb, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", verb, err)
	}
	r.Header.Set("Content-Type", "application/json")
	if id := requesttime.From(ctx).Labels().ID; id != "" {
		r.Header.Set(wire.HeaderRequestID, id)
	}
	if signature != nil {
		r.Header.Set(signatureHeader, base64.StdEncoding.EncodeToString(signature))
	}
	answer, err := c.http.Do(r)
	if err != nil {
		return nil, fmt.Errorf("call %s of node %s: %w", verb, node.Short(), err)
	}
	if answer.StatusCode == http.StatusOK {
		return answer.Body, nil
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusNotFound {
		return nil, fmt.Errorf("call %s of node %s: status %d: %w", verb, node.Short(), answer.StatusCode, ErrUnknownVerb)
	}
	var e Error
	if err := decode(answer.Body, &e); err != nil {
		return nil, fmt.Errorf("call %s of node %s: status %d", verb, node.Short(), answer.StatusCode)
	}
	e.Node, e.Verb = node, verb
	return nil, &e
}

// errDenied is for callers without a verified identity.
var errDenied = errors.New("denied")

// sentinels are the errors that keep their identity between nodes. Of all others only the
// text is sent.
var sentinels = map[string]error{
	"not_leader": ledger.ErrNotLeader, "stale": ledger.ErrStale, "behind": ledger.ErrBehind, "epoch": ledger.ErrEpoch, "busy": ledger.ErrBusy,
	"clock": ledger.ErrClock, "unknown_outcome": ledger.ErrIndeterminate, "stopping": ledger.ErrStopped, "denied": errDenied,
}

// Error is an error that another node returned.
type Error struct {
	Code    string           `json:"code"`
	Message string           `json:"message"`
	Node    lifecycle.NodeID `json:"-"`
	Verb    string           `json:"-"`
}

func (e *Error) Error() string {
	return fmt.Sprintf("node %s refuses %s: %s", e.Node.Short(), e.Verb, e.Message)
}

// Unwrap returns the ledger's sentinel error, nil if there is none.
func (e *Error) Unwrap() error { return sentinels[e.Code] }

func writeError(w http.ResponseWriter, err error) {
	e := Error{Code: "refused", Message: err.Error()}
	for code, s := range sentinels {
		if errors.Is(err, s) {
			e.Code = code
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusConflict)
	if err := json.NewEncoder(w).Encode(e); err != nil {
		return // the caller has gone
	}
}
