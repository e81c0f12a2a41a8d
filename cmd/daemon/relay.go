package daemon

import (
	"crypto/tls"
	"net/http"
	"time"

	"github.com/chancery-project/chancery/transport/tlsmux"
)

const (
	// relayProtocol is offered in ALPN and never selected. It asks for the node's own certificate,
	// even if tls.browser_cert is valid for the node's host name.
	relayProtocol = "chancery-relay"
	// relayConnectTimeout is needed because net/http continues to connect after a request is canceled.
	relayConnectTimeout = 10 * time.Second
)

// newRelayTransport returns the transport for requests to the API ports of other nodes.
func newRelayTransport(c *tls.Config, dial tlsmux.DialFunc) *http.Transport {
	return &http.Transport{
		TLSClientConfig: asMember(c), DialContext: dial, TLSHandshakeTimeout: relayConnectTimeout,
		MaxIdleConnsPerHost: 512, // a fleet's confirmations end in batches of hundreds
		IdleConnTimeout:     50 * time.Second,
	}
}

// asMember returns a copy of c that makes the server present its node CA's certificate.
func asMember(c *tls.Config) *tls.Config {
	c = c.Clone()
	c.NextProtos = []string{"http/1.1", relayProtocol}
	return c
}
