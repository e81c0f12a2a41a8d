//go:build !clientonly && !windows

package servercmd

import (
	"bytes"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestOriginRequiresTheSignersOwnCA(t *testing.T) {
	const cluster = "00112233445566778899aabbccddeeff"
	written := time.Now().AddDate(0, -1, 0)
	var key *identity.Key // of the last node
	var cas []*identity.Authority
	for range 3 {
		key = must(identity.NewKey())
		cas = append(cas, must(identity.NewAuthority(cluster, key.NodeID(), written)))
	}
	for _, c := range []struct {
		name           string
		issuer, bundle int // index of the issuing CA, and number of CAs in the bundle
		want           string
	}{
		{"own certificate", 2, 3, "proves"},
		{"leader's certificate", 0, 3, "proves"},
		{"own certificate, removed", 2, 2, "may be forged"},
		{"leader's certificate, removed", 0, 2, "may be forged"},
		{"file from init", 0, 1, "may be forged"},
	} {
		var file []byte
		for _, ca := range cas[:c.bundle] {
			file = append(file, must(identity.NewBundle(ca.Certificate())).PEM()...)
		}
		s := &cmdutil.Session{Profile: config.Context{CA: "-"}, In: bytes.NewReader(file)}
		signer := must(cas[c.issuer].IssueNode(key.Public(), nil, written))
		got, err := origin(s, backup.Info{Cluster: cluster, Node: "n3", Signer: signer, Written: lifecycle.Instant(written.UnixMilli())})
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) || (err == nil) != (c.want == "proves") {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestOriginRequiresSignatureAndBundle(t *testing.T) {
	for want, info := range map[string]backup.Info{"not signed": {}, "pass --ca": {Signer: new(x509.Certificate)}} {
		_, err := origin(new(cmdutil.Session), info)
		if err == nil || cmdutil.DescribeError(err).Exit != cmdutil.ExitCheckFailed || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a failed check with %q", err, want)
		}
	}
}
