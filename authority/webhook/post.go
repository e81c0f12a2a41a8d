package webhook

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Limits of one attempt.
const (
	attemptTime    = 10 * time.Second // a receiver that needs longer should answer first and work afterwards
	dialTime       = 5 * time.Second
	maxAnswerBytes = 4 << 10 // enough for an error code, and usually to keep the connection usable
)

// contentType is the media type of a compact JWS (RFC 7515, section 9.2.1).
const contentType = "application/jose"

// newClient returns an HTTP client that can only connect to the host of one webhook.
func newClient(w lifecycle.Webhook) (*http.Client, error) {
	u, err := parse(w.URL)
	if err != nil {
		return nil, err
	}
	pool, err := roots(w.CA)
	if err != nil {
		return nil, err
	}
	dialer := &net.Dialer{Timeout: dialTime}
	if u.Scheme == "http" {
		dialer.Control = onlyHere
	}
	return &http.Client{
		Timeout: attemptTime,
		Transport: &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12},
			ForceAttemptHTTP2: true, TLSHandshakeTimeout: dialTime, MaxConnsPerHost: 1, IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: 16 << 10},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

// onlyHere refuses connections to other machines, whatever a name resolves to.
func onlyHere(_, address string, _ syscall.RawConn) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil || !here(host) {
		return fmt.Errorf("%s is not this machine, and http is for this machine only", address)
	}
	return nil
}

// post sends one event. It has arrived if the status is 200 to 299.
func post(ctx context.Context, c *http.Client, to, mediaType, body string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to, strings.NewReader(body))
	if err != nil {
		return fmt.Errorf("make the request: %w", err)
	}
	req.Header.Set("Content-Type", mediaType)
	req.Header.Set("User-Agent", "chancery")
	resp, err := c.Do(req)
	if err != nil {
		if what, ok := errors.AsType[*url.Error](err); ok { // its text contains the whole URL, which may include a secret
			err = what.Err
		}
		return withoutResponse(err, req.URL)
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes)) // the status alone decides the outcome
	switch {
	case resp.StatusCode >= 200 && resp.StatusCode < 300:
		return nil
	case resp.StatusCode >= 300 && resp.StatusCode < 400:
		return fmt.Errorf("it answered %d, and redirects are not followed: set the url it redirects to", resp.StatusCode)
	}
	seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 32) // 0 if it is missing
	return &statusError{status: resp.StatusCode, code: errorCode(answer, req.URL), retryAfter: time.Duration(seconds) * time.Second}
}

// statusError is a response that refuses a request.
type statusError struct {
	status     int
	code       string // the result of errorCode
	retryAfter time.Duration
}

func (e *statusError) Error() string {
	if e.code == "" {
		return fmt.Sprintf("it answered %d", e.status)
	}
	return fmt.Sprintf("it answered %d (%s)", e.status, e.code)
}

// refusesContent reports whether err is a response that may be due to the size or content of the request.
func refusesContent(err error) bool {
	e, ok := errors.AsType[*statusError](err)
	return ok && (e.status == http.StatusBadRequest || e.status == http.StatusRequestEntityTooLarge)
}

var quotedText = regexp.MustCompile(`"(\\.|[^"\\])*"`)

// withoutResponse removes quoted text, and a URL's path and query, from err. The errors of net/http quote
// malformed responses, which may echo the URL or come from an internal service.
func withoutResponse(err error, u *url.URL) error {
	text := quotedText.ReplaceAllString(err.Error(), `"..."`)
	for _, secret := range []string{u.EscapedPath(), u.RawQuery} {
		if len(secret) > 1 {
			text = strings.ReplaceAll(text, secret, "#redacted")
		}
	}
	return errors.New(text)
}
