package transport

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/transport/internal/admission"
	"github.com/chancery-project/chancery/transport/wire"
)

var acmeClass = admission.Class{Name: "acme", Blocking: true}

// classOf selects the queue of an anonymous request, on any listener. Routes that are not listed
// share the last two queues.
func classOf(r *http.Request) admission.Class {
	path := r.URL.Path
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch {
	case path == wire.PathLive || path == wire.PathReady:
		return admission.Class{Name: "health", Blocking: true}
	case first == "ocsp":
		return admission.Class{Name: "ocsp"}
	case r.Method == http.MethodPost && strings.HasPrefix(path, "/.well-known/est/"):
		return admission.Class{Name: "write", Blocking: true}
	case first == "keys" || strings.Contains(path, "/.well-known/"):
		return admission.Class{Name: "keys"}
	case first == "status":
		return admission.Class{Name: "status"}
	case first == "crl" || first == "parent-crl":
		return admission.Class{Name: "crl"}
	case first == "acme":
		return acmeClass
	case first == "metrics" || first == "debug":
		return admission.Class{Name: "metrics", Blocking: true}
	case path == wire.PathMembers:
		return admission.Class{Name: "members", Blocking: true}
	case strings.HasPrefix(path, wire.PathLogin):
		return admission.Class{Name: "login", Blocking: true}
	// The remaining routes are those of the listener for Vault's clients.
	case path == "/v1/sys/health":
		return admission.Class{Name: "health", Blocking: true}
	case strings.HasPrefix(path, "/v1/auth/") && strings.HasSuffix(path, "/login"):
		return admission.Class{Name: "login", Blocking: true}
	case first == "v1" && strings.Contains(path, "/ocsp"):
		return admission.Class{Name: "ocsp"}
	case r.Method == http.MethodGet || r.Method == http.MethodHead:
		return admission.Class{Name: "read"}
	}
	return admission.Class{Name: "write", Blocking: true}
}

// LimitAnonymous queues all requests to next. It is for servers that Serve does not start.
func LimitAnonymous(next http.Handler) http.Handler {
	return limitAnonymous(context.Background(), next, ServerOptions{MaxConnections: DefaultConnections})
}

// limitAnonymous queues every request that o.Authenticates does not exempt. Long polls end with ctx.
func limitAnonymous(ctx context.Context, next http.Handler, o ServerOptions) http.Handler {
	requests := NewMetrics(o.Metrics).requests
	gate := admission.NewGate(ctx, o.MaxConnections, func(w http.ResponseWriter, class admission.Class) {
		requests.WithLabelValues("queue "+class.Name, "503").Inc()
		writeBusy(w, class)
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p, ok := r.Context().Value(connKey{}).(*peer)
		if !ok {
			p = new(peer)
		}
		switch {
		case o.Authenticates == nil || !o.Authenticates(r):
			gate.Serve(w, r, p.conn, classOf(r), next)
		case p.rejected.Load():
			gate.Serve(w, r, p.conn, admission.Class{Name: "rejected", Blocking: true}, next)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// NoteAuthentication records whether r had a valid credential. After an invalid one, the connection's
// requests queue until one is valid. The handshake queue limits how often a caller can start over.
func NoteAuthentication(r *http.Request, valid bool) {
	if p, ok := r.Context().Value(connKey{}).(*peer); ok {
		p.rejected.Store(!valid)
	}
}

// writeBusy varies Retry-After, so that refused clients do not return together.
func writeBusy(w http.ResponseWriter, class admission.Class) {
	w.Header().Set("Retry-After", strconv.Itoa(1+rand.N(5)))
	e := Failure(admission.ErrBusy)
	if class != acmeClass {
		WriteError(w, e)
		return
	}
	JSON(w.Header())
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(e.HTTPStatus())
	fmt.Fprintf(w, `{"type":"urn:ietf:params:acme:error:serverInternal","detail":%q,"status":%d}`, e.Message, e.HTTPStatus())
}
