package kit

import (
	"reflect"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestCeremonyWarnsIfTheKitCannotRestore(t *testing.T) {
	k := newKit()
	c, public := newCluster(k), k.Public()
	c.Restore = &wire.RestoreAccess{AdminKeys: []string{public.RecoveryKeySHA256()}, BackupRecipients: []string{public.BackupRecipient}}
	if o := c.ceremony(t, k); len(o.plan.Warnings) > 0 || !reflect.DeepEqual(must(o.response.Kit.Record()), must(public.Record())) {
		t.Errorf("warnings %q, kit %+v", o.plan.Warnings, o.response.Kit)
	}
	c.Restore, c.Keys[1].EscrowKeySHA256 = new(wire.RestoreAccess), "other"
	o := c.ceremony(t, k)
	for _, want := range []string{"recovery key", "recipient", "firmware version 1"} {
		if !o.warns(want) {
			t.Errorf("no warning contains %q: %q", want, o.plan.Warnings)
		}
	}
}

func TestMoveIssuerToANewKit(t *testing.T) {
	old, k := newKit(), newKit()
	before, c := newCluster(old), newCluster(k)
	before.ceremony(t, old)
	c.CAs[0].Version = 2
	c.CAs, c.CSRs[before.CAs[0].KID] = append(c.CAs, before.CAs[0]), before.CSRs[before.CAs[0].KID]
	plan := func(move ...string) (*Plan, error) {
		return k.Plan(c.Request, RunOptions{Now: c.CreatedAt, CRLValidity: DefaultCRLValidity, Move: move})
	}
	if p := must(plan()); len(p.Certificates) > 0 || !(outcome{plan: p}).warns("--move tls") {
		t.Errorf("without --move: %+v", p)
	}
	if p := must(plan("tls")); len(p.Certificates) != 1 || p.Certificates[0].Version != 2 {
		t.Errorf("want only the version with the new escrow key: %+v", p.Certificates)
	}
	if _, err := plan("tsl"); err == nil {
		t.Error("a mistyped issuer is accepted")
	}
}
