package api

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestConsumerNamesWhatItStillTrusts(t *testing.T) {
	c := newEdgeCluster(t)
	check := func(want ...string) {
		t.Helper()
		var got []string
		for _, r := range get[wire.ConsumerList](t, c.ask("admin", "GET", wire.PathConsumers, nil)).Items[0].StillTrusts {
			got = append(got, r.Key+"/"+r.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("the consumer still trusts %v, want %v", got, want)
		}
	}
	c.revoke(c.pki.IssueClient(1, "loaded.test"))
	c.report(c.download(c.pki.Root.KID), nil)
	check()
	c.revoke(c.pki.IssueClient(1, "a.test"))
	c.revoke(c.pki.IssueClient(1, "b.test"))
	check("corp/b.test", "corp/a.test")
	c.ledger.Must(t, &command.Revoke{Key: "corp", Reason: lifecycle.KeyCompromise})
	c.wantShown("admin", wire.Path(wire.PathConsumer, "edge"), `"still_trusts":[`, true)
	c.wantShown("admin", wire.Path(wire.PathConsumer, "edge"), `{"key":"corp"}`, true)
}

func TestEmptyConsumerListReportsWhetherAnythingIsRevoked(t *testing.T) {
	const nothingRevoked = `"nothing_revoked":true`
	c := newEdgeCluster(t)
	c.pki.Sibling("mesh")
	c.addReader("of-mesh", lifecycle.Admin, "mesh")
	c.wantShown("admin", wire.PathConsumers, nothingRevoked, false) // it has a consumer
	c.wantShown("of-mesh", wire.PathConsumers, nothingRevoked, true)

	c.revoke(c.pki.IssueClient(1, "a.test"))
	c.wantShown("admin", wire.PathConsumers+"?key=mesh", nothingRevoked, false)
	c.wantShown("of-mesh", wire.PathConsumers, nothingRevoked, true)
	for _, secret := range []string{"edge", "corp", "a.test"} {
		c.wantShown("of-mesh", wire.PathConsumers, secret, false)
	}

	c.ledger.Must(t, &command.Revoke{Key: "mesh", Reason: lifecycle.KeyCompromise})
	c.wantShown("of-mesh", wire.PathConsumers, nothingRevoked, false)
}
