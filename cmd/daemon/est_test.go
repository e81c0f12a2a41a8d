package daemon

import (
	"strings"
	"testing"
)

func TestESTConfig(t *testing.T) {
	for _, tc := range []struct {
		labels, proxies []string
		want            string
	}{
		{nil, nil, "requires est.labels"},
		{[]string{"tls"}, nil, "ISSUER.PROFILE"},
		{[]string{"tls.a/b"}, nil, "ISSUER.PROFILE"},
		{[]string{"tls.devices"}, []string{"proxy"}, "trusted_proxies.est"},
	} {
		c := Config{Listen: Listen{EST: "127.0.0.1:8443"}, EST: EST{Labels: tc.labels}, Proxies: TrustedProxies{EST: tc.proxies}}
		if _, _, err := c.parseEST(); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%+v: got %v", tc, err)
		}
	}
}
