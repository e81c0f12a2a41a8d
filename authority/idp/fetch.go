package idp

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Limits of a fetch.
const (
	fetchTime      = 10 * time.Second // for discovery and keys together, because a request may be waiting
	dialTime       = 5 * time.Second
	maxDocument    = 1 << 20 // the largest key sets have 20 KB
	maxHeaderBytes = 16 << 10
)

const discovery = "/.well-known/openid-configuration"

// Fetch is Proxy.Fetch without a proxy, and returns only the usable keys.
func Fetch(ctx context.Context, p *lifecycle.IDP) ([]lifecycle.IDPKey, error) {
	set, err := Proxy{}.Fetch(ctx, p)
	return set.Keys, err
}

// Fetch requests an identity provider's keys.
func (p Proxy) Fetch(ctx context.Context, provider *lifecycle.IDP) (KeySet, error) {
	client, err := newClient(provider.CA, p)
	if err != nil {
		return KeySet{}, err
	}
	defer client.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, fetchTime)
	defer cancel()
	from := provider.Source
	if from == "" {
		if from, err = discover(ctx, client, provider.Issuer); err != nil {
			return KeySet{}, err
		}
	}
	b, err := get(ctx, client, from)
	if err != nil {
		return KeySet{}, err
	}
	set, err := ParseKeySet(b)
	if err != nil {
		return set, fmt.Errorf("%s: %w", from, err)
	}
	return set, nil
}

// discover returns the URL of an issuer's keys. It must be on the issuer's host, because an
// admin has approved only that one.
func discover(ctx context.Context, client *http.Client, issuer string) (string, error) {
	at := strings.TrimSuffix(issuer, "/") + discovery
	b, err := get(ctx, client, at)
	if err != nil {
		return "", err
	}
	var doc struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	if err := json.Unmarshal(b, &doc); err != nil {
		return "", fmt.Errorf("%s is no discovery document: %w", at, err)
	}
	if doc.Issuer != issuer {
		return "", fmt.Errorf("%s is of the issuer %.200q, not %q: tokens name it to the letter", at, doc.Issuer, issuer)
	}
	keys, err := url.Parse(doc.Keys)
	if err != nil || keys.Scheme != "https" || keys.Host == "" || keys.User != nil {
		return "", fmt.Errorf("%s names %.200q as the address of the keys, which is no https URL", at, doc.Keys)
	}
	if own, err := url.Parse(issuer); err != nil || own.Host != keys.Host {
		return "", fmt.Errorf("the keys are at another host, %.200s: if you trust it for %s, name that address with --jwks", doc.Keys, issuer)
	}
	return doc.Keys, nil
}

// newClient returns a client that follows no redirects and ignores proxies in the environment.
func newClient(ca string, proxy Proxy) (*http.Client, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		pool, err := userinput.Pool("the CA of the identity provider", []byte(ca))
		if err != nil {
			return nil, err
		}
		config.RootCAs = pool
	}
	return &http.Client{
		Transport: &http.Transport{Proxy: proxy.forRequest, OnProxyConnectResponse: checkTunnel,
			DialContext: (&net.Dialer{Timeout: dialTime}).DialContext, TLSClientConfig: config,
			TLSHandshakeTimeout: dialTime, MaxResponseHeaderBytes: maxHeaderBytes, ForceAttemptHTTP2: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

func get(ctx context.Context, client *http.Client, from string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return nil, fmt.Errorf("ask for %s: %w", from, err)
	}
	req.Header.Set("Accept", "application/json, application/jwk-set+json") // Kubernetes serves keys only as the latter
	req.Header.Set("User-Agent", "chancery")
	resp, err := client.Do(req)
	if err != nil {
		if what, ok := errors.AsType[*url.Error](err); ok {
			err = what.Err
		}
		return nil, fmt.Errorf("%s does not answer: %w", from, err)
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode >= 300 && resp.StatusCode < 400:
		return nil, fmt.Errorf("%s answers with a redirect, and none is followed", from)
	case resp.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%s answers %d", from, resp.StatusCode)
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxDocument+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", from, err)
	case len(b) > maxDocument:
		return nil, fmt.Errorf("%s answers with more than %d bytes", from, maxDocument)
	}
	return b, nil
}
