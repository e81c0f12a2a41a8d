package pki

import (
	"crypto/x509"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestReissueKeepsNameConstraints(t *testing.T) {
	cert := &x509.Certificate{PermittedDNSDomains: []string{"corp.test"}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for name, tc := range map[string]struct {
		permitted []string
		chain     []*x509.Certificate
		want      string
	}{
		"its settings retain the constraint": {[]string{"web.corp.test"}, nil, ""},
		"its new chain retains it":           {nil, []*x509.Certificate{cert}, ""},
		"nothing retains it":                 {nil, nil, "permits only the DNS names corp.test"},
		"its settings are wider":             {[]string{"test"}, nil, "permits only the DNS names corp.test"},
	} {
		before, err := LimitsOf(cert)
		if err != nil {
			t.Fatal(err)
		}
		above, err := chainLimits(tc.chain)
		if err != nil {
			t.Fatal(err)
		}
		own := LimitsOfTerms(&lifecycle.IssuerTerms{Names: lifecycle.NameConstraints{PermittedDNS: tc.permitted}})
		var got string
		for _, widening := range append(ChainLimits{own}, above...).WiderThan(ChainLimits{before}) {
			if widening.Kind == LimitNames {
				got += widening.Limit
			}
		}
		if got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
