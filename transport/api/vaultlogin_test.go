package api

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

// A relayRecorder stores the request that a node relays.
type relayRecorder struct{ request *http.Request }

func (rec *relayRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	rec.request = r
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestOnlyNodesRelayVaultLogins(t *testing.T) {
	relayed := new(relayRecorder)
	receive := func(r *http.Request, fromNode bool) *call {
		r.TLS = new(tls.ConnectionState)
		return &call{r: r, API: &API{Config: Config{Node: "n1", ForwardTransport: relayed, IsNode: func([]*x509.Certificate) bool { return fromNode }}}}
	}
	for _, marked := range []bool{true, false} {
		r := httptest.NewRequest(http.MethodPost, wire.PathKeys, nil)
		r.Header[headerForwarded] = []string{"n2", forwardedVaultLogin}
		if marked {
			r = r.WithContext(WithVaultLogin(r.Context()))
		}
		first := receive(r, false)
		resp, err := first.sendTo(t.Context(), "127.0.0.1:1")
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if here, there := first.isVaultLogin(), receive(relayed.request, true).isVaultLogin(); here != marked || there != marked {
			t.Errorf("marked = %t: got %t on the first node, and %t on the second", marked, here, there)
		}
	}
}
