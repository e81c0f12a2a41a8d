package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httputil"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/consolelink"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// consoleRelay sends a login code to the node that created it; see package consolelink.
type consoleRelay struct {
	local http.Handler
	self  lifecycle.NodeID
	view  func() *state.View
	peers http.RoundTripper
}

func (c *consoleRelay) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost || r.URL.Path != wire.PathConsoleSession {
		c.local.ServeHTTP(w, r)
		return
	}
	var in wire.ConsoleSession
	if err := wire.Decode(r.Body, wire.MaxLoginBytes, &in); err != nil {
		transport.WriteError(w, transport.Failure(err))
		return
	}
	next := c.local
	if code, n := c.cutTag(in.Code); n != nil {
		// A code with a second tag would be relayed again.
		if _, again := c.cutTag(code); again == nil && n.ID != c.self {
			next = c.proxyTo(n)
		}
		in.Code = code
	}
	body, err := json.Marshal(in)
	if err != nil {
		transport.WriteError(w, transport.Failure(err))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), relayConnectTimeout)
	defer cancel()
	r = r.WithContext(ctx)
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	next.ServeHTTP(w, r)
}

// cutTag splits a tagged code. It returns no node unless the tag is that of a trusted member.
func (c *consoleRelay) cutTag(tagged string) (code string, creator *lifecycle.Node) {
	for _, n := range c.view().Nodes() {
		if code, ok := strings.CutSuffix(tagged, consolelink.Tag(n.Name)); ok && code != "" && n.Trusted() {
			return code, n
		}
	}
	return tagged, nil
}

// proxyTo preserves the Host header, from which the node derives the cookie's name and the expected origin.
func (c *consoleRelay) proxyTo(n *lifecycle.Node) http.Handler {
	return &httputil.ReverseProxy{
		Transport: c.peers,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "https", n.Addrs.API
			r.Out.Header = http.Header{"Content-Type": {wire.TypeJSON}, "Origin": r.In.Header["Origin"], "Sec-Fetch-Site": r.In.Header["Sec-Fetch-Site"]}
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			transport.WriteError(w, wire.Errorf(wire.LoginFailed, "node %s, which created the link, is unreachable", n.Name).WithHint("chancery console"))
		},
	}
}
