package api

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestDrainPlanListsKeysAndCRLs(t *testing.T) {
	n := start(t)
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathKeys, createCI))
	n.bind("ci", 1)
	ca, expires := n.rootOn("node2")
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	spki, err := x509.MarshalPKIXPublicKey(&private.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	kid, err := publish.Thumbprint(spki)
	if err != nil {
		t.Fatal(err)
	}
	n.ledger.Must(t, &command.BindInstance{Key: "ci", Version: 1, Node: ca.Node, CKAID: n.ledger.View().Instance("ci", 1, ca.Node).CKAID, SPKI: spki, KID: kid, Driver: "soft"})
	n.ledger.Must(t, &command.ActivateVersion{Key: "ci", Version: 1})

	plan := get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathQuarantine, "node2")+"?plan=true", wire.Quarantine{Drain: lifecycle.Hour}))
	for _, want := range []string{
		"other nodes would keep signing with ci",
		"no node would sign with root",
		"only node2 can renew its CRL for root version 1, which expires at " + expires.String(),
	} {
		if !slices.Contains(plan.Effects, want) {
			t.Errorf("got %q, want %q", plan.Effects, want)
		}
	}
}
