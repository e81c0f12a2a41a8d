package probe

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"syscall"
)

// sessionLogins returns the sessionLogin for https URLs.
func (p *Prober) sessionLogins(roots *x509.CertPool, keys keySet) sessionLogin {
	return func(ctx context.Context, it *item, kind sessionKind, offered *session) (loginResult, error) {
		cert, err := keys.certificate(it)
		if err != nil {
			return loginResult{}, err
		}
		conn, done, err := p.dial(ctx)
		if err != nil {
			return loginResult{}, err
		}
		defer done()

		config, cache := p.tlsConfig(conn, roots), newSessionCache(offered)
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
		config.ClientSessionCache = cache
		if kind != newestTicket {
			config.MaxVersion = tls.VersionTLS12
		}
		var byID *sessionIDConn
		if kind == tls12ID {
			byID = useSessionID(conn, config, cache)
			conn = byID
		}
		client := tls.Client(conn, config)
		// After a close_notify, OpenSSL keeps a session that it would otherwise remove from its cache.
		defer func() { _ = client.Close() }()

		status, err := p.requestStatus(client)
		if isRefusal(err) {
			return loginResult{}, nil
		} else if err != nil {
			return loginResult{}, explainTLS(err)
		}
		result := loginResult{admitted: status/100 == 2, resumed: client.ConnectionState().DidResume}
		if byID != nil {
			result.session, err = byID.session(client.ConnectionState())
		} else {
			result.session, err = cache.issuedSession()
		}
		return result, err
	}
}

// requestStatus completes the handshake, and returns the status of one request.
func (p *Prober) requestStatus(client *tls.Conn) (int, error) {
	if err := client.Handshake(); err != nil {
		return 0, err
	}
	resp, err := p.get(client, http.Header{}) //nolint:bodyclose // Close would read the whole body, and the connection is discarded
	if err != nil {
		return 0, err
	}
	// A server may also remove the session if it cannot send its response.
	_, _ = io.CopyN(io.Discard, resp.Body, maxBodyBytes)
	return resp.StatusCode, nil
}

// isRefusal reports whether the server has ended a connection, for the certificate or for the version of TLS.
func isRefusal(err error) bool {
	isClosed := errors.Is(err, errClosed) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	isReset := errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	return isAlert(err) || isClosed || isReset
}

// A sessionCache is the tls.ClientSessionCache of one connection.
type sessionCache struct {
	ticket []byte
	state  *tls.SessionState // nil if no session is offered

	issued *tls.ClientSessionState // the server's last ticket
}

// newSessionCache offers no session if offered is nil, or was damaged in the agent's file.
func newSessionCache(offered *session) *sessionCache {
	if offered == nil {
		return new(sessionCache)
	}
	state, err := tls.ParseSessionState(offered.State)
	if err != nil {
		return new(sessionCache)
	}
	return &sessionCache{ticket: offered.Handle, state: state}
}

// Get implements tls.ClientSessionCache.
func (c *sessionCache) Get(string) (*tls.ClientSessionState, bool) {
	if c.state == nil {
		return nil, false
	}
	offered, err := tls.NewResumptionState(c.ticket, c.state)
	return offered, err == nil
}

// Put implements tls.ClientSessionCache.
func (c *sessionCache) Put(_ string, issued *tls.ClientSessionState) { c.issued = issued }

// issuedSession returns nil if the server has sent no ticket.
func (c *sessionCache) issuedSession() (*session, error) {
	ticket, state, err := c.issued.ResumptionState()
	if err != nil || len(ticket) == 0 {
		return nil, err
	}
	encoded, err := state.Bytes()
	if err != nil {
		return nil, err
	}
	return &session{Handle: ticket, State: encoded}, nil
}
