package daemon

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestConfigIDPProxy(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer proxy.Close()
	c, err := load(t, minimal+"[idp]\nproxy = \""+proxy.URL+"\"\n")
	if err != nil {
		t.Fatal(err)
	}
	provider := &lifecycle.IDP{Source: "https://" + proxy.Listener.Addr().String() + "/keys"}
	if _, err := c.idpProxy.Fetch(t.Context(), provider); err == nil || !strings.Contains(err.Error(), "refused the connection with status 403") {
		t.Errorf("Fetch() error = %v, want the proxy's refusal", err)
	}
	if _, err := load(t, minimal+"[idp]\nproxy = \"127.0.0.1:3128\"\n"); err == nil || !strings.Contains(err.Error(), "idp: proxy must be a URL") {
		t.Errorf("a proxy without a scheme: error = %v", err)
	}
}
