package issuing

import (
	"crypto/x509"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestPlanSkipsQuarantinedNode(t *testing.T) {
	f := build(t)
	f.keep()
	other := ledgertest.Join(t, f.ledger, "other")
	newSPKI := func() []byte {
		spki, err := x509.MarshalPKIXPublicKey(newKey(t).Public())
		if err != nil {
			t.Fatal(err)
		}
		return spki
	}
	intents := func(key string) []command.Intent {
		return []command.Intent{{Node: other, CKAID: ledgertest.CKAID(key)}}
	}
	f.ledger.Must(t, &command.AnnounceResponder{Node: other, SPKI: newSPKI()})
	f.ledger.Must(t, &command.PrepareVersion{Key: "corp", Version: 2, Instances: intents("corp")})
	f.ledger.Must(t, &command.CreateKey{Name: "app", Purpose: lifecycle.ForCode, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
		Issuer: "corp", Policy: lifecycle.DefaultPolicy(lifecycle.ForCode, lifecycle.ES256), Instances: intents("app")})
	for key, version := range map[lifecycle.KeyID]uint64{"corp": 2, "app": 1} {
		spki := newSPKI()
		kid, err := publish.Thumbprint(spki)
		if err != nil {
			t.Fatal(err)
		}
		f.ledger.Must(t, &command.BindInstance{Key: key, Version: version, Node: other, CKAID: ledgertest.CKAID(string(key)), SPKI: spki, KID: kid, Driver: "soft"})
		f.ledger.Must(t, &command.PublishVersion{Key: key, Version: version})
	}

	all := []string{"ca", "instance", "ocsp"}
	for _, step := range []struct {
		name   string
		status lifecycle.NodeStatus
		until  lifecycle.Instant
		want   []string
	}{
		{"drained", lifecycle.Quarantined, f.service.now().Add(lifecycle.Hour), all},
		{"quarantined", lifecycle.Quarantined, 0, nil},
		{"released", lifecycle.Member, 0, all},
	} {
		f.ledger.Must(t, &command.SetNodeStatus{ID: other, Status: step.status, Until: step.until})
		var got []string
		for _, task := range Plan(f.ledger.View(), f.ledger.NodeID(), f.service.now()) {
			got = append(got, task.Kind)
		}
		if got = slices.Compact(got); !slices.Equal(got, step.want) {
			t.Errorf("%s: planned certificates %v, want %v", step.name, got, step.want)
		}
	}
}
