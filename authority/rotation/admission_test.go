package rotation

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// consumed creates the key k, which the required consumer c has confirmed.
func consumed(t *testing.T, format uint64, edit func(*lifecycle.Policy)) *fixture {
	l := ledgertest.New(t)
	f := &fixture{Ledger: l, t: t, nodes: ledgertest.GenesisIn(t, l, format, "node1", "node2", "node3")}
	policy := tokenPolicy()
	if edit != nil {
		edit(&policy)
	}
	f.active("k", policy)
	f.register("c", lifecycle.Required, 1, "k")
	f.register("dashboard", lifecycle.Advisory, 1, "k")
	f.confirm("c", "a", "k", 1)
	return f
}

// join adds a node with a key pair of k, and lets its lead pass.
func (f *fixture) join(name string, version uint64) lifecycle.NodeID {
	f.t.Helper()
	f.Clock().Advance(hour)
	node := ledgertest.Join(f.t, f.Ledger, name)
	f.Must(f.t, &command.PlanInstances{Key: "k", Version: version, Instances: []command.Intent{{Node: node, CKAID: f.draw()}}})
	f.bind("k", version, node)
	f.Clock().Advance(hour)
	return node
}

func TestAdmissionWaitsForRequiredConsumers(t *testing.T) {
	for name, open := range map[string]func(*fixture){
		"confirmed": func(f *fixture) { f.confirm("c", "a", "k", 1) },
		"waived": func(f *fixture) {
			f.Must(f.t, &command.WaiveConsumer{Consumer: "c", Key: "k", Version: 1, Gate: lifecycle.GateActivate, Until: f.now().Add(lifecycle.Day), Comment: "test"})
		},
		"skipped": func(f *fixture) {
			f.Must(f.t, &command.SkipGate{Key: "k", Version: 1, Gate: lifecycle.GateActivate, Comment: "test"})
		},
		"retired": func(f *fixture) { f.Must(f.t, &command.RetireConsumer{Name: "c"}) },
		"no other signer": func(f *fixture) {
			for _, node := range f.nodes {
				f.Must(f.t, &command.ReportCondition{Key: "k", Version: 1, Node: node, Condition: lifecycle.Lost, Detail: "wiped"})
			}
		},
	} {
		for suffix, edit := range map[string]func(*lifecycle.Policy){"": nil, " without a lead": func(p *lifecycle.Policy) { p.Lead = 0 }} {
			t.Run(name+suffix, func(t *testing.T) {
				f := consumed(t, command.Format9, edit)
				node := f.join("node4", 1)
				f.expect("before the confirmation")
				if !planAll(f.View(), f.now(), nil, nil).asks {
					t.Error("the loop would ignore the next confirmation")
				}
				if o := f.Do(t, &command.AdmitInstance{Key: "k", Version: 1, Node: node}); o.Code != state.NotConfirmed {
					t.Errorf("AdmitInstance: %+v", o)
				}
				w := Explain(f.View(), "k", f.now()).WaitsFor
				if len(w) != 1 || w[0].Name != "c" || !strings.HasPrefix(w[0].Detail, "node4 cannot sign") || !strings.Contains(w[0].Hint, "consumer waive c --key k --version 1") {
					t.Errorf("waits for %+v", w)
				}
				open(f)
				f.expect("afterwards", "AdmitInstance k/1")
			})
		}
	}
}

func TestAdmissionWithoutConfirmActivate(t *testing.T) {
	f := consumed(t, command.Format9, func(p *lifecycle.Policy) { p.ConfirmActivate = false })
	f.join("node4", 1)
	f.expect("its lead has passed", "AdmitInstance k/1")
}

func TestSkipDoesNotAdmitLaterNodes(t *testing.T) {
	f := consumed(t, command.Format9, nil)
	for _, name := range []string{"node4", "node5"} {
		f.join(name, 1)
		f.expect(name + " waits")
		f.Must(t, &command.SkipGate{Key: "k", Version: 1, Gate: lifecycle.GateActivate, Comment: "test"})
		f.expect(name+" was skipped", "AdmitInstance k/1")
	}
}

func TestEmergencyAdmitsOnlyItsOwnNodes(t *testing.T) {
	f := consumed(t, command.Format9, nil)
	f.Must(t, &command.Replace{Key: "k", Version: 2, Reason: lifecycle.KeyCompromise, Instances: f.creation("k", tokenPolicy(), f.nodes...).Instances})
	f.bind("k", 2, f.nodes[:2]...)
	f.Clock().Advance(hour)
	f.bind("k", 2, f.nodes[2])
	f.Clock().Advance(hour)
	f.expect("a node that was down", "AdmitInstance k/2")
	f.join("node4", 2)
	f.expect("a node that joined later")
}

func TestAdmissionNeedsNoConfirmationBeforeFormat7(t *testing.T) {
	f := consumed(t, command.Format6, nil)
	admit := &command.AdmitInstance{Key: "k", Version: 1, Node: f.join("node4", 1)}
	f.expect("before the confirmation")
	skip := &command.SkipGate{Key: "k", Version: 1, Gate: lifecycle.GateActivate, Comment: "test"}
	if o := f.Do(t, skip); o.Code != state.IllegalTransition {
		t.Errorf("skip: %+v", o)
	}
	f.Must(t, admit) // as proposed by a released leader
}

func TestWithdrawalHintNamesWindowAndSkip(t *testing.T) {
	f := rotating(t, func(p *lifecycle.Policy) { p.VerifyWindow, p.MaxTTL = 0, 0 })
	f.register("c", lifecycle.Required, 1, "k")
	f.confirm("c", "a", "k", 1, 2)
	f.Clock().Advance(hour)
	f.expect("confirmed", "ActivateVersion k/2")
	hint := Explain(f.View(), "k", f.now()).Retiring[0].WaitsFor[0].Hint
	if !strings.Contains(hint, "verify_window") || !strings.Contains(hint, "rotation skip k --version 1 --gate withdraw") {
		t.Errorf("hint %q", hint)
	}
}
