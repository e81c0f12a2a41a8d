package crlfile

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// MaxFile limits a file of CRLs. A CRL with a million entries takes about 55 MB in PEM.
	MaxFile = 256 << 20
	// maxSignersFile limits an index or a list of CA certificates, and with it the work to verify them.
	maxSignersFile = 1 << 20
	// maxAddresses limits how many addresses of one host name are queried.
	maxAddresses = 16
	// responseTimeout applies to connecting, and again to waiting for the response header.
	responseTimeout = 10 * time.Second
)

var errLate = errors.New("the download is still running")

// A Response is what one server sent. Nothing in it has been verified.
type Response struct {
	Source  string // the URL and the server's address
	CRLs    [][]byte
	Signers []wire.CRLSigner
	Err     error // CRLs can still contain what arrived before the error

	url     *url.URL
	ip      string // empty behind a proxy
	retried bool   // a Follower has queried the server again after a failure
	reports int    // changes that the server has reported since a Follower last installed a new CRL

	poll *longPoll      // set by a Follower
	late chan *Response // receives the result of a Follower's download that is still running
}

// addressSeparator separates the URL from the address in Response.Source.
const addressSeparator = " at "

// A Downloader fetches CRLs from every server behind some URLs.
type Downloader struct {
	// Roots are trusted for HTTPS, in addition to the system's roots.
	Roots []*x509.Certificate
	// LookupHost resolves a host name, like net.Resolver.LookupHost.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// Cache may be nil. Otherwise, the caller must call its Save after each download.
	Cache *Cache
	// Direct is for the addresses of nodes. It ignores http_proxy, and treats HTTPS like HTTP, because a
	// node's certificate need not contain its host name. Only its signature authenticates a CRL.
	Direct bool
	// Tunnel may be nil. Otherwise, it resolves host names and opens all connections.
	Tunnel func(ctx context.Context, network, addr string) (net.Conn, error)

	transport http.RoundTripper // replaces the network in tests
}

// Download queries all addresses of all URLs at once, because any one node may be outdated.
func (d Downloader) Download(ctx context.Context, urls []*url.URL) []*Response {
	if d.Cache == nil {
		d.Cache = newCache()
	}
	responses := d.resolve(ctx, urls)
	wait := d.start(ctx, responses, func() {})
	wait()
	for _, r := range responses {
		r.collect()
	}
	return responses
}

// resolve returns an empty response for each server, and a failed one for each unknown host.
func (d Downloader) resolve(ctx context.Context, urls []*url.URL) (responses []*Response) {
	for _, u := range urls {
		addrs, err := d.addresses(ctx, u)
		if err != nil {
			responses = append(responses, &Response{Source: u.Redacted(), Err: err, url: u})
		}
		for _, addr := range addrs {
			r := &Response{Source: u.Redacted(), url: u, ip: addr}
			if addr != "" && addr != u.Hostname() {
				r.Source += addressSeparator + addr
			}
			responses = append(responses, r)
		}
	}
	return responses
}

// start queries the servers that have not failed. Their responses have errLate until they are collected.
// It calls completed after each successful download. The caller must call wait.
func (d Downloader) start(ctx context.Context, responses []*Response, completed func()) (wait func()) {
	t := newTurns(ctx)
	var running sync.WaitGroup
	for _, r := range responses {
		if r.Err != nil {
			continue
		}
		s, late := d.server(r, responseTimeout), make(chan *Response, 1)
		r.CRLs, r.Signers, r.Err, r.late = nil, nil, errLate, late
		running.Go(func() {
			defer s.client.CloseIdleConnections()
			got := new(Response)
			if got.Err = s.fetch(ctx, got, t); got.Err == nil {
				defer completed()
			}
			late <- got
		})
	}
	return func() {
		running.Wait()
		t.overdue.Stop()
	}
}

// collect takes the result of the download if that has ended.
func (r *Response) collect() {
	select {
	case got := <-r.late:
		r.finish(got)
	default:
	}
}

func (r *Response) finish(got *Response) {
	r.CRLs, r.Signers, r.Err, r.late = got.CRLs, got.Signers, got.Err, nil
}

// turns lets one server at a time send CRLs, so that the others need not send the same ones. It
// periodically admits one more, so that a server cannot hide a CRL by stalling.
type turns struct {
	free    chan struct{}
	overdue *time.Ticker
}

func newTurns(ctx context.Context) *turns {
	period := responseTimeout
	if deadline, ok := ctx.Deadline(); ok {
		period = min(period, max(time.Until(deadline)/4, time.Millisecond))
	}
	t := &turns{free: make(chan struct{}, 1), overdue: time.NewTicker(period)}
	t.pass()
	return t
}

func (t *turns) take(ctx context.Context) {
	select {
	case <-t.free:
	case <-t.overdue.C:
	case <-ctx.Done():
	}
}

func (t *turns) pass() {
	select {
	case t.free <- struct{}{}:
	default:
	}
}

func (d Downloader) server(r *Response, headerTimeout time.Duration) *server {
	return &server{url: r.url, source: r.Source, client: d.client(r.ip, headerTimeout), cache: d.Cache}
}

// addresses returns the IP addresses of u's host, or one empty address if a proxy resolves it.
func (d Downloader) addresses(ctx context.Context, u *url.URL) ([]string, error) {
	if proxy, err := http.ProxyFromEnvironment(&http.Request{URL: u}); d.Tunnel != nil || !d.Direct && (err != nil || proxy != nil) {
		return []string{""}, nil //nolint:nilerr // the request reports an invalid proxy
	}
	addrs, err := d.LookupHost(ctx, u.Hostname())
	return addrs[:min(len(addrs), maxAddresses)], err
}

// client returns a client that connects to ip, or to the proxy if ip is empty.
func (d Downloader) client(ip string, headerTimeout time.Duration) *http.Client {
	if d.transport != nil {
		return &http.Client{Transport: d.transport}
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	for _, root := range d.Roots {
		roots.AddCert(root)
	}
	proxy := http.ProxyFromEnvironment
	if d.Direct {
		proxy = nil
	}
	dial := d.Tunnel
	if dial == nil {
		dial = (&net.Dialer{Timeout: responseTimeout}).DialContext
	}
	return &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			Proxy:                 proxy,
			TLSClientConfig:       &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12, InsecureSkipVerify: d.Direct}, //nolint:gosec // see Direct
			TLSHandshakeTimeout:   responseTimeout,
			ResponseHeaderTimeout: headerTimeout,
			DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				if _, port, err := net.SplitHostPort(addr); err == nil && ip != "" {
					addr = net.JoinHostPort(ip, port)
				}
				return dial(ctx, network, addr)
			},
		},
	}
}
