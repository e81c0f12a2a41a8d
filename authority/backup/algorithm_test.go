package backup

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestRestoreReportsLostAlgorithm(t *testing.T) {
	const es256, mldsa65 = lifecycle.ES256, lifecycle.MLDSA65
	for name, tc := range map[string]struct {
		format   uint64                // of the backup
		prepared bool                  // the backup has the first new version
		moves    []lifecycle.Algorithm // after the backup
		want     string
	}{
		"moved":           {command.Format6, false, []lifecycle.Algorithm{mldsa65}, "had moved to ML-DSA-65, but has ES256 again"},
		"older format":    {command.Format5, false, []lifecycle.Algorithm{mldsa65}, "had moved to ML-DSA-65, but has ES256 again"},
		"during the move": {command.Format6, true, []lifecycle.Algorithm{mldsa65}, "until version 2 is activated"},
		"moved twice":     {command.Format6, false, []lifecycle.Algorithm{lifecycle.ES384, mldsa65}, "had moved to ML-DSA-65"},
		"moved back":      {command.Format6, false, []lifecycle.Algorithm{mldsa65, es256}, ""},
		"only rotated":    {command.Format6, false, []lifecycle.Algorithm{es256}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			p := pkitest.NewPKIWithFormat(t, tc.format, 2)
			n := &node{t: t, ledger: p.Ledger}
			n.activeKey("firmware")
			backup := n.ledger.View()
			if tc.format < command.Format6 {
				n.ledger.Must(t, &command.RaiseFormat{Format: command.Format6})
			}
			for i, alg := range tc.moves {
				version := uint64(i + 2)
				n.ledger.Must(t, &command.PrepareVersion{Key: "firmware", Version: version, Alg: alg, Instances: n.intents("firmware", version)})
				n.bind("firmware", version)
				if tc.prepared {
					backup = n.ledger.View()
				}
				n.ledger.Must(t, &command.ActivateVersion{Key: "firmware", Version: version, Early: true, Comment: "now"})
			}
			f, _, err := collect(n.ledger.View(), backup.Position().LogSize, readBytes)
			if err != nil {
				t.Fatal(err)
			}
			e := new(Evidence)
			if err := e.AddRecords(backup, f.records, "file", p.Nodes[0]); err != nil {
				t.Fatal(err)
			}
			plan, v := restoreOn(t, e, backup)
			var got string
			for _, m := range plan.Manual {
				got += m.Why + "\n"
			}
			if len(plan.Manual) != min(1, len(tc.want)) || !strings.Contains(got, tc.want) {
				t.Errorf("the plan reports %q, want %q", got, tc.want)
			}
			if k := v.Key("firmware"); k.Active != 1 || !k.Policy.Allows(lifecycle.InputDigest) {
				t.Errorf("the plan has changed the key: %+v", k)
			}
			if unproven := planOn(t, &Evidence{Unproven: e.Proven}, backup); len(unproven.Manual) != len(plan.Manual) {
				t.Errorf("with unproven evidence, the plan reports %+v", unproven.Manual)
			}
			if again := planOn(t, e, n.ledger.View()); len(again.Manual) > 0 {
				t.Errorf("a state that has the move reports %+v", again.Manual)
			}
		})
	}
}
