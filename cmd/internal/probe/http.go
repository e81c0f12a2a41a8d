package probe

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"
)

const (
	maxBodyBytes     = 64 << 10
	maxResponseBytes = 2 * maxBodyBytes
)

var (
	errClosed  = errors.New("the service closes the connection without a response")
	errNotHTTP = errors.New("the response is incomplete, or not HTTP")
)

// sendToken is the responder for a service that takes a bearer token.
func (p *Prober) sendToken(ctx context.Context, it *item, signature []byte) (r response, err error) {
	err = p.sendBearer(ctx, it, signature, func(resp *http.Response) (err error) {
		r, err = p.readResponse(resp, it, signature)
		return err
	})
	return r, err
}

// sendBearer sends an item's JWT with a signature, and calls read while the connection is open.
func (p *Prober) sendBearer(ctx context.Context, it *item, signature []byte, read func(*http.Response) error) error {
	token, err := it.token(signature)
	if err != nil {
		return err
	}
	conn, done, err := p.dial(ctx)
	if err != nil {
		return err
	}
	defer done()
	if p.url.Scheme == "https" {
		client := tls.Client(conn, p.tlsConfig(conn, nil))
		if err := client.Handshake(); err != nil {
			return explainTLS(err)
		}
		conn = client
	} else if it.Test && !p.isLocal(conn.RemoteAddr()) {
		return errCleartext
	}
	resp, err := p.get(conn, http.Header{"Authorization": {"Bearer " + token}})
	if errors.Is(err, errNotHTTP) && it.Test { // the cause can quote a request that the service has echoed
		return errNotHTTP
	} else if err != nil {
		return err
	}
	return read(resp)
}

func (p *Prober) readResponse(resp *http.Response, it *item, signature []byte) (response, error) {
	if resp.StatusCode/100 == 2 && string(signature) == string(it.Signature) {
		p.warnLogin.Do(func() {
			p.config.Log.Warn("the service accepts an expired JWT for another audience: make it check exp and aud", "status", resp.StatusCode)
		})
		return response{text: resp.Status, success: true}, nil
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxBodyBytes+1))
	switch {
	case err != nil:
		return response{}, fmt.Errorf("read the response: %w", err)
	case len(body) > maxBodyBytes:
		return response{}, errors.New("the response is longer than 64 KiB: probe a URL with a short error")
	}
	return response{text: fmt.Sprintf("%d %q %s", resp.StatusCode, resp.Header["Www-Authenticate"], body), success: resp.StatusCode/100 == 2}, nil
}

// get sends one request, and fails for a status that shows nothing about credentials. It does not use
// http.Client, which can follow redirects, use proxies, retry and reuse connections.
func (p *Prober) get(conn net.Conn, header http.Header) (*http.Response, error) {
	header.Set("User-Agent", "chancery-probe")
	header.Set("Cache-Control", "no-cache")
	req := &http.Request{Method: http.MethodGet, URL: p.url, Header: header, Close: true}
	_ = req.Write(conn) // a server that has closed the connection may have sent its reason, and otherwise the read fails
	in := bufio.NewReader(&limitedReader{conn, maxResponseBytes})
	_, err := in.Peek(1)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) {
		return nil, errClosed
	}
	if err != nil {
		return nil, fmt.Errorf("read the response: %w", err)
	}
	resp, err := http.ReadResponse(in, req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotHTTP, err)
	}
	switch code := resp.StatusCode; {
	case code/100 == 3:
		return nil, fmt.Errorf("the service redirects with status %d: probe a URL that responds itself", code)
	case code == http.StatusTooManyRequests:
		return nil, errors.New("the service responds with status 429: exempt this machine from its rate limit")
	case code < 200 || code >= 500 || code == http.StatusRequestTimeout:
		return nil, fmt.Errorf("the service responds with status %d: check its log", code)
	}
	return resp, nil
}

// limitedReader fails at the limit. After io.LimitReader's EOF, a truncated body would look complete.
type limitedReader struct {
	r    io.Reader
	left int
}

func (l *limitedReader) Read(b []byte) (int, error) {
	if l.left == 0 {
		return 0, errors.New("it is too long")
	}
	n, err := l.r.Read(b[:min(len(b), l.left)])
	l.left -= n
	return n, err
}
