package identity_test

import (
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/nodetrust"
)

const clusterID = "00112233445566778899aabbccddeeff"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestOnlyMembersAreTrusted(t *testing.T) {
	now := time.Now()
	var keys []*identity.Key
	var cas []*identity.Authority
	for i := range 3 {
		keys = append(keys, must(identity.NewKey()))
		cas = append(cas, must(identity.NewAuthority(clusterID, keys[i].NodeID(), now)))
	}
	certs := func(nodes []int) (out []*x509.Certificate) {
		for _, i := range nodes {
			out = append(out, cas[i].Certificate())
		}
		return out
	}
	const subject = 2
	for _, c := range []struct {
		name           string
		issuer         int
		roots, members []int
		ok, notMember  bool
	}{
		{name: "own CA", issuer: 2, roots: []int{0, 1, 2}, ok: true},
		{name: "own CA, removed", issuer: 2, roots: []int{0, 1}},
		{name: "own CA, retired", issuer: 2, roots: []int{0, 1, 2}, members: []int{0, 1}, notMember: true},
		{name: "leader's CA", roots: []int{0, 1, 2}, ok: true},
		{name: "leader's CA, removed", roots: []int{0, 1}, notMember: true},
		{name: "retired leader's CA", roots: []int{0, 1, 2}, members: []int{1, 2}, ok: true},
		{name: "file from init", roots: []int{0}, ok: true},
		{name: "list with one member", roots: []int{0}, members: []int{0}, notMember: true},
	} {
		opts := x509.VerifyOptions{Roots: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
		for _, ca := range certs(c.roots) {
			opts.Roots.AddCert(ca)
		}
		for kind, leaf := range map[string]*x509.Certificate{
			"TLS":    must(cas[c.issuer].IssueNode(keys[subject].Public(), nil, now)),
			"status": must(cas[c.issuer].IssueStatus(keys[subject].NodeID(), must(identity.NewKey()).Public(), now)),
		} {
			if _, err := nodetrust.Verify(leaf, opts, certs(c.members)); (err == nil) != c.ok || errors.Is(err, nodetrust.ErrNotMember) != c.notMember {
				t.Errorf("%s, %s certificate: got %v", c.name, kind, err)
			}
		}
	}
}
