package idp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// Proxy is the egress proxy for requests to identity providers. It only tunnels TLS, so it cannot
// change a provider's keys. The zero value connects directly.
type Proxy struct {
	url    *url.URL
	direct []string
}

// ParseProxy validates a proxy URL, which may be empty, and the hosts that bypass the proxy. Each
// of those is an IP address, or a DNS name that includes its subdomains.
func ParseProxy(address string, direct []string) (Proxy, error) {
	if address == "" {
		return Proxy{}, nil
	}
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		// The error omits the address, which may contain a password.
		return Proxy{}, errors.New("proxy must be a URL such as http://proxy.example.com:3128")
	}
	p := Proxy{url: u}
	for _, host := range direct {
		name := strings.ToLower(strings.TrimPrefix(host, "."))
		if _, err := netip.ParseAddr(name); err != nil && (name == "" || strings.ContainsAny(name, "/:*, ")) {
			return Proxy{}, fmt.Errorf("no_proxy entry %q must be one host name or IP address", host)
		}
		p.direct = append(p.direct, name)
	}
	return p, nil
}

// Transport returns the transport for requests to a provider. ca is the provider's CA in PEM, or ""
// for the system's roots.
func (p Proxy) Transport(ca string) (http.RoundTripper, error) {
	client, err := newClient(ca, p)
	if err != nil {
		return nil, err
	}
	return client.Transport, nil
}

// forRequest implements http.Transport.Proxy.
func (p Proxy) forRequest(r *http.Request) (*url.URL, error) {
	host := strings.ToLower(r.URL.Hostname())
	if slices.ContainsFunc(p.direct, func(name string) bool { return host == name || strings.HasSuffix(host, "."+name) }) {
		return nil, nil
	}
	return p.url, nil
}

// checkTunnel names the proxy as the cause if it refuses a connection.
func checkTunnel(_ context.Context, proxy *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("proxy %s refused the connection with status %d", proxy.Host, resp.StatusCode)
	}
	return nil
}
