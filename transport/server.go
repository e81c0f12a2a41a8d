package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/transport/wire"
)

// ServerOptions are the limits of one listener. Zero values mean the defaults.
type ServerOptions struct {
	TLS            *tls.Config // nil = plain HTTP
	PlainToo       bool        // with TLS: also accept plain HTTP
	Proxies        TrustedProxies
	Logger         *slog.Logger
	MaxConnections int           // 0 = DefaultConnections
	HeaderTimeout  time.Duration // 0 = wire.HeaderTimeout
	BodyTimeout    time.Duration // 0 = wire.BodyTimeout
	OnShutdown     func()        // called once when it begins to end, to release held requests
	Metrics        prometheus.Registerer

	// Authenticates reports whether the handler refuses the request unless its credential is valid.
	// All other requests queue for admission. nil = every request is anonymous.
	Authenticates func(*http.Request) bool
}

// DefaultConnections is the limit of open connections of one listener.
const DefaultConnections = 10_000

// grace is how long running requests may continue when a server ends.
const grace = 10 * time.Second

// writeTimeout ends an answer that the client does not read. Held requests and streams extend
// it themselves.
const writeTimeout = wire.MaxHold + 15*time.Second

// Serve serves the listener until ctx ends, and then lets running requests finish within the
// grace period. It returns nil if it ended as intended.
func Serve(ctx context.Context, l net.Listener, h http.Handler, o ServerOptions) error {
	srv, l := newServer(ctx, l, h, o)
	done := make(chan error, 1)
	go func() { done <- srv.Serve(l) }()
	select {
	case err := <-done:
		return fmt.Errorf("serve on %s: %w", l.Addr(), err)
	case <-ctx.Done():
	}
	stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()
	err := srv.Shutdown(stop)
	if err != nil {
		err = srv.Close() // after the grace period
	}
	if served := <-done; served != nil && !errors.Is(served, http.ErrServerClosed) {
		return fmt.Errorf("serve on %s: %w", l.Addr(), served)
	}
	return err
}

func newServer(ctx context.Context, l net.Listener, h http.Handler, o ServerOptions) (*http.Server, net.Listener) {
	o.Logger = cmp.Or(o.Logger, slog.Default())
	o.MaxConnections = cmp.Or(o.MaxConnections, DefaultConnections)
	conns := newConnections(o.MaxConnections)
	srv := &http.Server{
		Handler:           boundBodies(o.Proxies.handler(NewSlowLog(o.Logger).handler(limitAnonymous(ctx, h, o))), cmp.Or(o.BodyTimeout, wire.BodyTimeout)),
		ReadHeaderTimeout: cmp.Or(o.HeaderTimeout, wire.HeaderTimeout),
		IdleTimeout:       wire.IdleTimeout,
		WriteTimeout:      writeTimeout,
		MaxHeaderBytes:    wire.MaxRequestHeaderBytes,
		ErrorLog:          slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
		ConnState:         conns.state,
		ConnContext:       withConn,
	}
	if o.OnShutdown != nil {
		srv.RegisterOnShutdown(o.OnShutdown)
	}
	l = admissionListener{o.Proxies.listener(l, srv.ReadHeaderTimeout)}
	if o.TLS == nil {
		return srv, l
	}
	c := o.TLS.Clone()
	c.MinVersion = max(c.MinVersion, tls.VersionTLS12)
	c.CipherSuites = CipherSuites()
	c.NextProtos = []string{"h2", "http/1.1"}
	c.DynamicRecordSizingDisabled = true // clients need the whole response, and each small record costs a system call
	srv.TLSConfig = c
	o.TLS, o.HeaderTimeout = c, srv.ReadHeaderTimeout
	return srv, newTLSListener(l, o, conns)
}

// boundBodies limits the time in which a body must arrive. That includes bodies that no
// handler reads, because net/http reads them before it answers. A handler that holds a
// request removes the limit once it has the body.
func boundBodies(h http.Handler, limit time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 { // -1 = unknown
			if err := http.NewResponseController(w).SetReadDeadline(time.Now().Add(limit)); err != nil {
				WriteError(w, wire.Errorf(wire.Internal, "the time for the body cannot be bounded"))
				return
			}
		}
		h.ServeHTTP(w, r)
	})
}

// CheckHeader refuses headers above the limit: net/http reads up to 4 KiB more than
// MaxRequestHeaderBytes.
func CheckHeader(r *http.Request) error {
	n := len(r.Method) + len(r.RequestURI)
	for name, values := range r.Header {
		for _, v := range values {
			n += len(name) + len(v) + len(": \r\n")
		}
	}
	if n > wire.MaxRequestHeaderBytes {
		return wire.Errorf(wire.HeaderTooLarge, "the request line and headers have %d bytes: at most %d are read", n, wire.MaxRequestHeaderBytes)
	}
	return nil
}
