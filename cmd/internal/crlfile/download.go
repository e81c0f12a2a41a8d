package crlfile

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// MaxFile limits a file of CRLs. A CRL with a million entries takes about 55 MB in PEM.
	MaxFile = 256 << 20
	// maxSignersFile limits the list of CA certificates, and with it the work to verify them.
	maxSignersFile = 1 << 20
	// maxAddresses limits how many addresses of one host name are queried.
	maxAddresses = 16
	// responseTimeout applies to connecting, and again to waiting for the response header.
	responseTimeout = 10 * time.Second
)

var errNotFound = errors.New("404 Not Found")

// A Response is what one server sent. Nothing in it has been verified.
type Response struct {
	Source  string // the URL and the server's address
	CRLs    [][]byte
	Signers []wire.CRLSigner
	Err     error
}

// A Downloader fetches CRLs from every server behind some URLs.
type Downloader struct {
	// Roots are trusted for HTTPS, in addition to the system's roots.
	Roots []*x509.Certificate
	// LookupHost resolves a host name, like net.Resolver.LookupHost.
	LookupHost func(ctx context.Context, host string) ([]string, error)
}

// Download queries all addresses of all URLs at once, because any one node may be outdated.
func (d Downloader) Download(ctx context.Context, urls []*url.URL) []*Response {
	var responses []*Response
	var running sync.WaitGroup
	for _, u := range urls {
		addrs, err := d.addresses(ctx, u)
		if err != nil {
			responses = append(responses, &Response{Source: u.Redacted(), Err: err})
		}
		for _, addr := range addrs {
			r := &Response{Source: u.Redacted()}
			if addr != "" && addr != u.Hostname() {
				r.Source += " at " + addr
			}
			responses = append(responses, r)
			running.Go(func() {
				client := d.client(addr)
				defer client.CloseIdleConnections()
				r.Err = r.fetch(ctx, client, u)
			})
		}
	}
	running.Wait()
	return responses
}

// addresses returns the IP addresses of u's host, or one empty address if a proxy resolves it.
func (d Downloader) addresses(ctx context.Context, u *url.URL) ([]string, error) {
	if proxy, err := http.ProxyFromEnvironment(&http.Request{URL: u}); err != nil || proxy != nil {
		return []string{""}, nil //nolint:nilerr // the request reports an invalid proxy
	}
	addrs, err := d.LookupHost(ctx, u.Hostname())
	return addrs[:min(len(addrs), maxAddresses)], err
}

// client returns a client that connects to ip, or to the proxy if ip is empty.
func (d Downloader) client(ip string) *http.Client {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	for _, root := range d.Roots {
		roots.AddCert(root)
	}
	dialer := &net.Dialer{Timeout: responseTimeout}
	return &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			Proxy:                 http.ProxyFromEnvironment,
			TLSClientConfig:       &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
			TLSHandshakeTimeout:   responseTimeout,
			ResponseHeaderTimeout: responseTimeout,
			DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				if _, port, err := net.SplitHostPort(addr); err == nil && ip != "" {
					addr = net.JoinHostPort(ip, port)
				}
				return dialer.DialContext(ctx, network, addr)
			},
		},
	}
}

// fetch downloads the CRLs first, so that the list of signers is at least as new as they are.
func (r *Response) fetch(ctx context.Context, client *http.Client, u *url.URL) error {
	body, err := get(ctx, client, u, MaxFile)
	if err != nil {
		return err
	}
	if r.CRLs, err = userinput.CRLs("the response", body); err != nil {
		return err
	}
	dir, isBundle := strings.CutSuffix(u.Path, ".pem")
	if !isBundle {
		return nil
	}
	body, err = get(ctx, client, u.ResolveReference(&url.URL{Path: dir + "/signers.json"}), maxSignersFile)
	if errors.Is(err, errNotFound) {
		return nil // not a node, for example the server of an external root's CRL
	}
	var list wire.CRLSigners
	if err == nil {
		err = json.Unmarshal(body, &list)
	}
	if err != nil {
		return fmt.Errorf("download the CA certificates: %w", err)
	}
	r.Signers = list.Signers
	return nil
}

func get(ctx context.Context, client *http.Client, u *url.URL, limit int64) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Cache-Control", "no-cache")
	resp, err := client.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, failed.Err // the caller adds the URL
	} else if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound:
		return nil, errNotFound
	default:
		var refusal wire.Error
		if json.NewDecoder(io.LimitReader(resp.Body, 4<<10)).Decode(&refusal) != nil || refusal.Message == "" {
			return nil, errors.New(resp.Status)
		}
		return nil, fmt.Errorf("%s: %s", resp.Status, refusal.Message)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err == nil && int64(len(body)) > limit {
		return nil, fmt.Errorf("the response is larger than %d MiB", limit>>20)
	}
	return body, err
}
