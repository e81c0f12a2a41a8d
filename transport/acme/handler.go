// Package acme speaks HTTP with clients of the ACME protocol, over TLS, on the public
// listener of every node: /acme/ISSUER/directory and what that names. What clients get is
// decided in authority/acme.
//
// Threat model. Anybody may ask. Links repeat the Host of the request, because clients come
// back through a balancer or straight, and every message is signed for the URL that it came
// to. What enters the log is sent on to the leader as it came, and checked there: a node
// that is stolen can withhold a message and write none.
package acme

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// Prefix of all paths.
const Prefix = "/acme/"

// Config of a Handler.
type Config struct {
	Service *acme.Service
	Leading func() bool
	// Relay has another node answer, "" = the leader; ledger.ErrNotLeader when none is known.
	Relay      func(ctx context.Context, to lifecycle.NodeID, r Request) (Answer, error)
	PerAddress transport.Rate
	Logger     *slog.Logger
}

// Handler answers what begins with Prefix.
type Handler struct {
	Config
	addresses *transport.Buckets
}

// New makes a Handler.
func New(c Config) *Handler {
	if c.PerAddress == (transport.Rate{}) {
		c.PerAddress = transport.Rate{PerSecond: 1000, Burst: 1000}
	}
	return &Handler{Config: c, addresses: transport.NewBuckets(c.PerAddress, nil)}
}

// Request is one as it came, and as it is sent on to the leader.
type Request struct {
	Method string `json:"method"`
	Host   string `json:"host"`
	Path   string `json:"path"` // escaped, as it was signed
	Type   string `json:"type"`
	Remote string `json:"remote"`
	Body   []byte `json:"body"`
}

// Answer to a Request.
type Answer struct {
	Status int         `json:"status"`
	Header http.Header `json:"header"`
	Body   []byte      `json:"body"`
}

// maxBodyBytes holds a certificate request with an RSA-4096 key and a hundred names.
const maxBodyBytes = 64 << 10

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := Request{Method: r.Method, Host: r.Host, Path: r.URL.EscapedPath(), Type: r.Header.Get("Content-Type"), Remote: r.RemoteAddr}
	requesttime.From(r.Context()).SetRoute(routePattern(q.Path))
	a := h.receive(w, r, &q)
	maps.Copy(w.Header(), a.Header)
	if len(a.Body) > 0 && r.Method != http.MethodHead { // small clients read no chunks
		w.Header().Set("Content-Length", strconv.Itoa(len(a.Body)))
	}
	w.WriteHeader(a.Status)
	if r.Method != http.MethodHead {
		_, _ = w.Write(a.Body) // the client has gone: nobody is left to tell
	}
}

func (h *Handler) receive(w http.ResponseWriter, r *http.Request, q *Request) Answer {
	err := transport.CheckHeader(r)
	if err == nil {
		err = h.addresses.Take(transport.AddressOf(r.RemoteAddr))
	}
	if err == nil && r.TLS == nil {
		err = wire.Errorf(wire.NeedsTLS, "ACME is spoken over TLS only: ask https://%s%s", r.Host, q.Path)
	}
	if err == nil {
		q.Body, err = io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	}
	if err != nil {
		return h.refuse(q, err)
	}
	// A node that lacks the secret of nonces and orders sends on to the leader, which draws it.
	if !atLeader(q.Path) && h.Service.Ready() == nil {
		a, err := h.answer(r.Context(), q)
		if other, ok := errors.AsType[*acme.ElsewhereError](err); ok {
			return h.askOthers(r.Context(), q, other)
		}
		if !errors.Is(err, acme.ErrAtLeader) {
			return h.show(q, a, err)
		}
		h.Service.ReturnNonce(q.Body) // this node may lead by now
	}
	var a Answer
	err = acme.Retry(r.Context(), func() (err error) {
		if h.Leading() {
			a = h.Answer(r.Context(), *q)
		} else {
			a, err = h.Relay(r.Context(), "", *q)
		}
		if err == nil && a.Status == http.StatusServiceUnavailable {
			err = errAway
		}
		return err
	})
	if err != nil && !errors.Is(err, errAway) {
		return h.refuse(q, err)
	}
	return a
}

// askOthers has the first node answer that can, and otherwise says what is wrong here.
func (h *Handler) askOthers(ctx context.Context, q *Request, e *acme.ElsewhereError) Answer {
	for _, node := range e.Nodes {
		if a, err := h.Relay(ctx, node, *q); err == nil && a.Status < http.StatusInternalServerError {
			return a
		}
	}
	return h.refuse(q, e.Err)
}

// errAway stands for an answer that a leader gave which is none any more.
var errAway = fmt.Errorf("no answer: %w", ledger.ErrNotLeader)

// Answer answers a request on this node.
func (h *Handler) Answer(ctx context.Context, q Request) Answer {
	requesttime.From(ctx).SetRoute(routePattern(q.Path))
	a, err := h.answer(ctx, &q)
	a = h.show(&q, a, err)
	if a.Status == http.StatusServiceUnavailable {
		h.Service.ReturnNonce(q.Body)
	}
	return a
}

func (h *Handler) show(q *Request, a Answer, err error) Answer {
	if err != nil {
		return h.refuse(q, err)
	}
	return h.finish(q, a)
}

func (h *Handler) answer(ctx context.Context, q *Request) (a Answer, err error) {
	defer func() {
		if p := recover(); p != nil {
			h.Logger.Error("a request of the ACME protocol panicked", "path", q.Path, "err", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = errors.New("panic")
		}
	}()
	issuer, rest, _ := strings.Cut(strings.TrimPrefix(q.Path, Prefix), "/")
	c := &call{Handler: h, Request: q, issuer: issuer, base: "https://" + q.Host + Prefix + issuer}
	what, args := rest, ""
	if i := strings.IndexByte(rest, '/'); i >= 0 {
		what, args = rest[:i], rest[i+1:]
	}
	rt, ok := routes[what]
	if !ok || (args != "") != rt.named {
		return a, &acme.Problem{Kind: acme.NotFound, Detail: fmt.Sprintf("there is no path %.100q", q.Path)}
	}
	if allowed := rt.methods(); !slices.Contains(allowed, q.Method) {
		a := h.refuse(q, wire.Errorf(wire.MethodNotAllowed, "%s does not take %s", q.Path, q.Method))
		a.Header.Set("Allow", strings.Join(allowed, ", "))
		return a, nil
	}
	if q.Method == http.MethodPost && q.Type != "application/jose+json" {
		return a, wire.Errorf(wire.UnsupportedMedia, "send application/jose+json, not %.100q", q.Type)
	}
	if q.Method == http.MethodPost && rt.get {
		if err := h.Service.VerifyRead(ctx, c.message()); err != nil {
			return a, err
		}
	}
	return rt.answer(c, ctx, args)
}

// routePattern returns the pattern of a path for the log, or "" if no route matches.
func routePattern(path string) string {
	_, rest, _ := strings.Cut(strings.TrimPrefix(path, Prefix), "/")
	what, _, _ := strings.Cut(rest, "/")
	return routePatterns[what]
}

var routePatterns = func() map[string]string {
	patterns := map[string]string{}
	for what := range routes {
		patterns[what] = Prefix + "{issuer}/" + what
	}
	return patterns
}()

// finish adds what every answer has.
func (h *Handler) finish(q *Request, a Answer) Answer {
	if a.Header == nil {
		a.Header = http.Header{}
	}
	a.Header.Set("Cache-Control", "no-store")
	a.Header.Set("X-Content-Type-Options", "nosniff")
	issuer, rest, _ := strings.Cut(strings.TrimPrefix(q.Path, Prefix), "/")
	if rest != "directory" { // RFC 8555 section 7.1; a line of its own, because clients do not split lists
		a.Header["Link"] = append([]string{`<https://` + q.Host + Prefix + issuer + `/directory>;rel="index"`}, a.Header["Link"]...)
	}
	if q.Method == http.MethodPost || strings.HasSuffix(q.Path, "/new-nonce") {
		if n, err := h.Service.Nonce(); err == nil {
			a.Header.Set("Replay-Nonce", n)
		}
	}
	return a
}
