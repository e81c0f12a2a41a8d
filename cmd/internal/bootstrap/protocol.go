package bootstrap

import (
	"bufio"
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/chancery-project/chancery/transport/tlsmux"
)

// Path is the route of the protocol, which accepts POST.
const Path = "/bootstrap/v1"

const (
	macHeader        = "Chancery-Bootstrap-Mac"
	exporterLabel    = "EXPORTER-chancery-bootstrap"
	maxRequestBytes  = 4 << 10
	maxResponseBytes = 256 << 10
	requestTimeout   = 5 * time.Second
)

// ErrWrongSecret is returned when a peer does not have the same secret.
var ErrWrongSecret = errors.New("its cluster.secret_file contains a different secret")

type tlsConn interface{ ConnectionState() tls.ConnectionState }

// messageMAC authenticates a message for one direction of one connection.
func messageMAC(s Secret, conn tlsConn, p purpose, body []byte) (string, error) {
	state := conn.ConnectionState()
	binding, err := state.ExportKeyingMaterial(exporterLabel, nil, 32)
	if err != nil {
		return "", err
	}
	return hex.EncodeToString(s.mac(p, binding, body)), nil
}

func checkMAC(s Secret, conn tlsConn, p purpose, body []byte, h http.Header) error {
	want, err := messageMAC(s, conn, p, body)
	if err == nil && !hmac.Equal([]byte(want), []byte(h.Get(macHeader))) {
		return ErrWrongSecret
	}
	return err
}

// Query asks all peers for their status at the same time.
func Query(ctx context.Context, s Secret, peers Peers, req Request) []Response {
	responses := make([]Response, len(peers))
	var wg sync.WaitGroup
	for i, peer := range peers {
		wg.Go(func() {
			status, err := queryPeer(ctx, s, peer, req)
			if op, ok := errors.AsType[*net.OpError](err); ok {
				err = op.Err // without the local port, which changes with every attempt
			}
			responses[i] = Response{peer, status, err}
		})
	}
	wg.Wait()
	return responses
}

func queryPeer(ctx context.Context, s Secret, peer Address, req Request) (status Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	// The HMAC authenticates the server, which may not have a certificate from a CA yet.
	conn, err := tlsmux.DialJoin(ctx, string(peer), func([]*x509.Certificate) error { return nil })
	defer cancel()
	if err != nil {
		return status, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // the response is complete or no longer wanted

	if err := writeRequest(ctx, s, conn, req); err != nil {
		return status, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxResponseBytes)), nil)
	if err != nil {
		return status, fmt.Errorf("read the response: %w", err)
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusForbidden:
		return status, ErrWrongSecret
	case http.StatusNotFound:
		return status, errors.New("it has no usable cluster.secret_file; see its log")
	default:
		return status, fmt.Errorf("it responded with HTTP status %d", resp.StatusCode)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return status, fmt.Errorf("read the response: %w", err)
	}
	if err := checkMAC(s, conn, purposeResponse, body, resp.Header); err != nil {
		return status, err
	}
	err = json.Unmarshal(body, &status)
	return status, err
}

func writeRequest(ctx context.Context, s Secret, conn *tlsmux.Conn, req Request) error {
	body, err := json.Marshal(req)
	if err != nil {
		return err
	}
	mac, err := messageMAC(s, conn, purposeRequest, body)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://node"+Path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set(macHeader, mac)
	return r.Write(conn)
}

type connKey struct{}

// ConnContext must be the ConnContext of the http.Server that serves a Handler.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// Handler responds to the requests of Query.
type Handler struct {
	// Secret is called for each request. If it fails, the node does not take part.
	Secret func() (Secret, error)
	// Status is called only for authenticated requests.
	Status func(Request) Status
	Log    *slog.Logger
}

func (h Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if code, err := h.respond(w, r); err != nil {
		h.Log.Debug("rejected a bootstrap request", "remote", r.RemoteAddr, "err", err)
		http.Error(w, http.StatusText(code), code)
	}
}

// respond returns an HTTP status code with an error.
func (h Handler) respond(w http.ResponseWriter, r *http.Request) (int, error) {
	conn, ok := r.Context().Value(connKey{}).(tlsConn)
	if !ok {
		return http.StatusInternalServerError, errors.New("the connection does not use TLS")
	}
	secret, err := h.Secret()
	if err != nil {
		return http.StatusNotFound, err
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequestBytes))
	if err != nil {
		return http.StatusRequestEntityTooLarge, err
	}
	if err := checkMAC(secret, conn, purposeRequest, body, r.Header); err != nil {
		return http.StatusForbidden, err
	}
	var req Request
	if err := json.Unmarshal(body, &req); err != nil {
		return http.StatusUnprocessableEntity, err
	}
	if body, err = json.Marshal(h.Status(req)); err != nil {
		return http.StatusInternalServerError, err
	}
	mac, err := messageMAC(secret, conn, purposeResponse, body)
	if err != nil {
		return http.StatusInternalServerError, err
	}
	w.Header().Set(macHeader, mac)
	w.Header().Set("Content-Type", "application/json")
	if _, err := w.Write(body); err != nil {
		h.Log.Debug("write a bootstrap response", "remote", r.RemoteAddr, "err", err)
	}
	return http.StatusOK, nil
}
