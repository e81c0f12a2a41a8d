package crlfile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// acceptIndex gets an index from a node, and the file from any other server.
	acceptIndex = wire.TypeCRLIndex + ", */*;q=0.5"
	// maxETagAge limits the use of an entity tag that cannot be checked against the content. One forged
	// response could otherwise hide a CRL until its successor is published.
	maxETagAge = time.Hour
)

// A server is one address of one URL. It belongs to one goroutine.
type server struct {
	url    *url.URL
	source string
	client *http.Client
	cache  *Cache
}

// fetch fills in the CRLs and signers of r.
func (s *server) fetch(ctx context.Context, r *Response, t *turns) error {
	header, known := http.Header{"Accept": {acceptIndex}}, s.cache.listing(s.source)
	if s.canRevalidate(known) {
		header.Set("If-None-Match", known.ETag)
	}
	l, err := s.fetchListing(ctx, header, known)
	if err != nil {
		return err
	}
	if l.Downloaded.IsZero() {
		r.Signers = l.Signers
		if r.CRLs, err = s.fetchIndexed(ctx, l.CRLs, t); err != nil {
			return err // the previous listing still identifies the bases for patches
		}
	} else {
		r.CRLs, _ = s.cache.resolve(l.CRLs)
		r.Signers, err = s.fetchSigners(ctx) // last, so that they are at least as new as the CRLs
		if l.Signers = r.Signers; err != nil {
			l.Signers = known.Signers
		}
	}
	s.cache.setListing(s.source, l)
	return err
}

func (s *server) canRevalidate(l listing) bool {
	_, missing := s.cache.resolve(l.CRLs)
	return l.ETag != "" && len(l.CRLs) > 0 && len(missing) == 0 && (l.Downloaded.IsZero() || time.Since(l.Downloaded).Abs() < maxETagAge)
}

// fetchListing requests the server's URL. If the server sends CRLs, they are added to the cache.
func (s *server) fetchListing(ctx context.Context, header http.Header, known listing) (listing, error) {
	header.Set("Cache-Control", "no-cache")
	resp, err := s.request(ctx, http.MethodGet, s.url, header)
	if err != nil {
		return listing{}, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotModified {
		return known, nil
	}
	if strings.HasPrefix(resp.Header.Get("Content-Type"), wire.TypeCRLIndex) {
		body, err := readBody(resp, maxSignersFile)
		if err != nil {
			return listing{}, err
		}
		return parseIndex(body)
	}
	body, err := readBody(resp, MaxFile)
	if err != nil {
		return listing{}, err
	}
	ders, err := userinput.CRLs("the response", body)
	return listing{CRLIndex: wire.CRLIndex{CRLs: s.cache.add(ders...)}, ETag: reliableETag(resp.Header), Downloaded: time.Now()}, err
}

// reliableETag returns "" for a file that was just modified. Web servers derive the tag from the
// time in seconds, so the next version could have the same one.
func reliableETag(h http.Header) string {
	if modified, err := http.ParseTime(h.Get("Last-Modified")); err == nil {
		if sent, err := http.ParseTime(h.Get("Date")); err != nil || sent.Sub(modified) <= time.Second {
			return ""
		}
	}
	return h.Get("Etag")
}

// fetchSigners returns nothing if the server is not a node, such as that of an external root's CRL.
// Those respond to an unknown path with a refusal, a redirect or a web page.
func (s *server) fetchSigners(ctx context.Context) ([]wire.CRLSigner, error) {
	if !strings.HasSuffix(s.url.Path, ".pem") {
		return nil, nil
	}
	resp, err := s.request(ctx, http.MethodGet, s.below("signers.json"), http.Header{"Cache-Control": {"no-cache"}})
	if isAbsent(err) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("download the CA certificates: %w", err)
	}
	defer resp.Body.Close()
	var list wire.CRLSigners
	body, err := readBody(resp, maxSignersFile)
	if err == nil && strings.HasPrefix(strings.TrimSpace(string(body)), "{") {
		err = json.Unmarshal(body, &list)
	}
	if err != nil {
		return nil, fmt.Errorf("download the CA certificates: %w", err)
	}
	return list.Signers, nil
}

// below returns /crl/ISSUER/file for /crl/ISSUER.pem.
func (s *server) below(file string) *url.URL {
	return s.url.ResolveReference(&url.URL{Path: strings.TrimSuffix(s.url.Path, ".pem") + "/" + file})
}

// A statusError is a response without the requested content.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return e.text }

// isAbsent reports whether err means that the server does not offer a path, as opposed to an outage.
func isAbsent(err error) bool {
	e, ok := errors.AsType[*statusError](err)
	return ok && e.code < http.StatusInternalServerError && e.code != http.StatusTooManyRequests && e.code != http.StatusRequestTimeout
}

// request returns a response with status 200 or, if the request is conditional, 304.
func (s *server) request(ctx context.Context, method string, u *url.URL, header http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, u.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header = header
	resp, err := s.client.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, failed.Err // the caller adds the URL
	} else if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusNotModified && header.Get("If-None-Match") != "" {
		return resp, nil
	}
	defer resp.Body.Close()
	var refusal wire.Error
	if json.NewDecoder(io.LimitReader(resp.Body, 4<<10)).Decode(&refusal) != nil || refusal.Message == "" {
		return nil, &statusError{resp.StatusCode, resp.Status}
	}
	return nil, &statusError{resp.StatusCode, resp.Status + ": " + refusal.Message}
}

func readBody(resp *http.Response, limit int64) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err == nil && int64(len(body)) > limit {
		return nil, fmt.Errorf("the response is larger than %d MiB", limit>>20)
	}
	return body, err
}

// NotFound returns the URLs that a server has reported as missing, and whose path no other server has served.
func NotFound(responses []*Response) []string {
	served := map[string]bool{}
	for _, r := range responses {
		if r.Err == nil && r.url != nil {
			served[r.url.Path] = true
		}
	}
	var missing []string
	for _, r := range responses {
		if e, ok := errors.AsType[*statusError](r.Err); ok && e.code == http.StatusNotFound && r.url != nil && !served[r.url.Path] {
			missing = append(missing, r.Source)
		}
	}
	return missing
}
