package config

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
)

const (
	proxyTimeout     = 5 * time.Second // for the connection to the proxy, and its own to the node
	maxProxyResponse = 64 << 10
)

// ProxyDialer returns a function that connects to nodes through the HTTP proxy in CHANCERY_PROXY, or
// nil if that variable is empty. The proxy only relays bytes, so TLS still ends at the node.
func ProxyDialer() (func(ctx context.Context, network, addr string) (net.Conn, error), error) {
	address := os.Getenv("CHANCERY_PROXY")
	if address == "" {
		return nil, nil
	}
	if !strings.Contains(address, "://") { // as in https_proxy
		address = "http://" + address
	}
	proxy, err := url.Parse(address)
	if err != nil || proxy.Scheme != "http" && proxy.Scheme != "https" || proxy.Hostname() == "" || strings.Trim(proxy.Path, "/")+proxy.RawQuery+proxy.Fragment != "" {
		// The error omits the address, which may contain a password.
		return nil, errors.New("CHANCERY_PROXY must be a URL such as http://proxy.example.com:3128; percent-encode any user name and password")
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, proxyTimeout)
		defer cancel()
		conn, err := new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), proxy.Scheme)))
		if err != nil {
			return nil, fmt.Errorf("proxy %s: %w", proxy.Host, err)
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // this only interrupts openTunnel
		tunnel, err := openTunnel(conn, proxy, addr)
		if !stop() {
			err = ctx.Err()
		}
		if err != nil {
			_ = conn.Close() // err matters more
			return nil, fmt.Errorf("proxy %s: %w", proxy.Host, err)
		}
		return tunnel, nil
	}, nil
}

// openTunnel sends a CONNECT request for addr.
func openTunnel(conn net.Conn, proxy *url.URL, addr string) (net.Conn, error) {
	if proxy.Scheme == "https" {
		conn = tls.Client(conn, &tls.Config{ServerName: proxy.Hostname(), MinVersion: tls.VersionTLS12})
	}
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: addr}, Host: addr, Header: http.Header{}}
	if proxy.User != nil {
		password, _ := proxy.User.Password()
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(proxy.User.Username()+":"+password)))
	}
	if err := req.Write(conn); err != nil {
		return nil, err
	}
	// A node sends nothing before the client does, so the reader buffers none of its bytes.
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxProxyResponse)), req) //nolint:bodyclose // the body is the tunnel
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 != 2 { // the proxy's own text could repeat the password
		return nil, fmt.Errorf("CONNECT failed with status %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return conn, nil
}
