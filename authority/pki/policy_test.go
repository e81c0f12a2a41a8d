package pki

import (
	"crypto/x509"
	"strings"
	"testing"
)

func TestPolicyWarnings(t *testing.T) {
	oid := func(last uint64) x509.OID {
		o, err := x509.OIDFromInts([]uint64{1, 2, 3, last})
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	ca := func(skip int, policies ...x509.OID) *x509.Certificate {
		return &x509.Certificate{RawIssuer: []byte("parent"), Policies: policies, RequireExplicitPolicy: max(skip, 0), RequireExplicitPolicyZero: skip == 0}
	}
	root, mapping := ca(0), ca(0, oid(1))
	root.RawSubject = root.RawIssuer
	mapping.PolicyMappings = []x509.PolicyMapping{{IssuerDomainPolicy: oid(1), SubjectDomainPolicy: oid(2)}}
	for name, tt := range map[string]struct {
		chain []*x509.Certificate
		want  string
	}{
		"no constraint":         {[]*x509.Certificate{ca(-1, oid(1))}, ""},
		"in the root":           {[]*x509.Certificate{ca(-1, oid(1)), root}, ""},
		"in the issuer":         {[]*x509.Certificate{ca(0, oid(1))}, "one of 1.2.3.1"},
		"reaches the leaf":      {[]*x509.Certificate{ca(-1, oid(1)), ca(2)}, "one of 1.2.3.1"},
		"skips the leaf":        {[]*x509.Certificate{ca(2, oid(1))}, ""},
		"mapped policy":         {[]*x509.Certificate{mapping}, "one of 1.2.3.2"},
		"issuer lacks a policy": {[]*x509.Certificate{ca(1)}, "has none"},
	} {
		if got := strings.Join(PolicyWarnings(tt.chain...), ""); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
	for last, want := range map[uint64]bool{1: false, 2: true} {
		if got := hasPolicyOf(ca(-1, oid(last)), mapping); got != want {
			t.Errorf("hasPolicyOf(%s) = %t, want %t", oid(last), got, want)
		}
	}
}
