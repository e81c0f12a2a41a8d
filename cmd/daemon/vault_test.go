//go:build linux

package daemon

import (
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// If the Vault listener inherited the API's proxies, it would expect a PROXY header from this client.
func TestVaultListenerHasItsOwnProxies(t *testing.T) {
	testenv.NeedServers(t)
	config := authzConfig(t, "n1")
	config.Proxies.API, config.Proxies.APIHeader = []string{"127.0.0.1"}, "proxy-protocol"
	config.Proxies.Vault, config.Proxies.VaultHeader = []string{"127.0.0.2"}, "proxy-protocol"
	must(Init(t.Context(), config, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler)))(t)
	n := startAuthzNode(t, config)
	for from, served := range map[string]bool{"127.0.0.1": true, "127.0.0.2": false} {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		client := http.Client{Timeout: authzTimeout, Transport: &http.Transport{TLSClientConfig: n.clientTLS(), DialContext: dialer.DialContext, DisableKeepAlives: true}}
		resp, err := client.Get("https://" + config.Listen.Vault + "/v1/sys/leader")
		if got := err == nil && strings.Contains(readResponse(t, resp).body, "ha_enabled"); got != served {
			t.Errorf("from %s without a PROXY header: served = %t, %v", from, got, err)
		}
	}
}
