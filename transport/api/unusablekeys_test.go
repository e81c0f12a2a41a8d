package api

import (
	"crypto/x509"
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestPendingKeyPairsWarnOnlyWithoutRedundancy(t *testing.T) {
	for _, tt := range []struct{ signers, unusable, warnings int }{{1, 2, 2}, {2, 1, 0}} {
		t.Run(fmt.Sprint(tt.signers, " signers"), func(t *testing.T) {
			c := newPKICluster(t)
			create := &command.CreateKey{Name: "ci", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Distributed,
				Owner: "owner", Reason: "test", Policy: lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256)}
			for _, node := range c.pki.Nodes {
				create.Instances = append(create.Instances, command.Intent{Node: node, CKAID: ledgertest.CKAID("ci" + string(node))})
			}
			c.ledger.Must(t, create)
			for i, in := range create.Instances {
				if i == tt.signers {
					c.ledger.Must(t, &command.ActivateVersion{Key: "ci", Version: 1})
				}
				spki, err := x509.MarshalPKIXPublicKey(pkitest.Key(t).Public())
				if err != nil {
					t.Fatal(err)
				}
				kid, err := publish.Thumbprint(spki)
				if err != nil {
					t.Fatal(err)
				}
				c.ledger.Must(t, &command.BindInstance{Key: "ci", Version: 1, Node: in.Node, CKAID: in.CKAID, SPKI: spki, KID: kid, Driver: "soft"})
			}

			status := get[wire.Status](t, c.ask("admin", "GET", wire.PathStatus, nil))
			var unusable, warnings int
			for _, n := range status.Nodes {
				unusable += n.UnusableKeys
			}
			for _, p := range status.Problems {
				if p.Code == "node_keys_pending" {
					warnings++
				}
			}
			if unusable != tt.unusable || warnings != tt.warnings {
				t.Errorf("got %d unusable keys and %d warnings, want %d and %d", unusable, warnings, tt.unusable, tt.warnings)
			}
		})
	}
}
