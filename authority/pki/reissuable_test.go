package pki

import (
	"crypto/x509"
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestCheckReissuable(t *testing.T) {
	cert := &x509.Certificate{PermittedDNSDomains: []string{"corp.test"}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for name, tc := range map[string]struct {
		permitted []string
		chain     []*x509.Certificate
		want      string
	}{
		"its settings retain the constraint": {[]string{"web.corp.test"}, nil, "<nil>"},
		"its new chain retains it":           {nil, []*x509.Certificate{cert}, "<nil>"},
		"nothing retains it":                 {nil, nil, "permits only the DNS names corp.test"},
		"its settings are wider":             {[]string{"test"}, nil, "permits only the DNS names corp.test"},
	} {
		err := CheckReissuable(cert, &lifecycle.NameConstraints{PermittedDNS: tc.permitted}, tc.chain)
		if fmt.Sprint(err) != tc.want {
			t.Errorf("%s: got %v, want %s", name, err, tc.want)
		}
	}
}
