package crlfile

import (
	"crypto/x509"
	"errors"
	"net/url"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestActiveCRLComesFirst(t *testing.T) {
	root := newCA(t, "a", nil)
	retired, active, other := newCA(t, "b", root), newCA(t, "d", root), newCA(t, "c", root)
	bundle := func(path string, cas ...*testCA) *Response {
		r := &Response{Source: "node", url: &url.URL{Path: path}}
		for _, ca := range cas {
			r.CRLs = append(r.CRLs, ca.crl(1))
			r.Signers = append(r.Signers, wire.CRLSigner{Certificate: ca.cert.Raw})
		}
		return r
	}
	down := &Response{Source: "node", url: &url.URL{Path: "/tls"}, Err: errors.New("connection refused")}
	for name, tc := range map[string]struct {
		installedFirst *testCA
		responses      []*Response
		want           string
	}{
		"file of an earlier release":   {root, []*Response{bundle("/tls", active, root)}, "da"},
		"after a rotation":             {retired, []*Response{bundle("/tls", active, retired, root)}, "dab"},
		"server lists the root first":  {active, []*Response{bundle("/tls", root, active)}, "da"},
		"first node is down":           {retired, []*Response{down, bundle("/tls", active, retired, root)}, "dab"},
		"only a lagging node responds": {active, []*Response{down, bundle("/tls", retired, active, root)}, "dab"},
		"one node disagrees":           {other, []*Response{bundle("/tls", active, root), bundle("/tls", other, root), bundle("/tls", other, root)}, "cad"},
		"two bundles":                  {root, []*Response{bundle("/other", other, root), bundle("/tls", active, root)}, "cad"},
		"first bundle is down":         {active, []*Response{down, bundle("/other", other, root)}, "dac"},
	} {
		result, err := Merge([][]byte{tc.installedFirst.crl(1)}, tc.responses, []*x509.Certificate{root.cert}, start)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		var got strings.Builder
		for _, l := range result.CRLs {
			got.WriteString(l.Issuer.CommonName)
		}
		if got.String() != tc.want {
			t.Errorf("%s: got the order %s, want %s", name, &got, tc.want)
		}
	}
}
