package state_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// checkWithdrawals verifies the classification against every command that a fixture applies.
func (f *fixture) checkWithdrawals(body command.Body, index uint64) {
	f.Helper()
	v, records := f.l.View(), 0
	withdrew := v.LastWithdrawal() == index
	if withdrew && !state.DeclarationOf(body.Kind()).MayWithdraw {
		f.Errorf("%s withdrew trust but does not declare mayWithdraw", body.Kind())
	}
	err := v.Withdrawals(index-1, func(_ uint64, w *lifecycle.Withdrawal) bool {
		if err := command.CheckWithdrawal(w); err != nil {
			f.Errorf("%s: invalid record %s: %v", body.Kind(), w, err)
		}
		records++
		return true
	})
	if err != nil || v.Cluster().Format >= command.Format5 && withdrew != (records > 0) {
		f.Errorf("%s: withdrew = %t, but got %d records, %v", body.Kind(), withdrew, records, err)
	}
	for _, fence := range v.OpenFences() {
		// These may open a fence only to expire leases or cached authentications.
		refreshes := []string{state.EventClusterSettingsChanged, state.EventEpochChanged, state.EventIDPAdded,
			state.EventIDPChanged, state.EventPrincipalAdded, state.EventPrincipalChanged}
		nothingLeft := fence.Cause == state.EventKeyReplaced && len(fence.Versions) == 0
		if fence.Index == index && !withdrew && !nothingLeft && !slices.Contains(refreshes, fence.Cause) {
			f.Errorf("%s opened a fence for %s without a withdrawal record", body.Kind(), fence.Cause)
		}
	}
}

func TestEveryWithdrawalKindIsHandled(t *testing.T) {
	f := newFixture(t)
	for _, kind := range lifecycle.WithdrawalKinds {
		if state.EventFor(kind) == "" {
			t.Errorf("no event reports %s", kind)
		}
		w := lifecycle.Withdrawal{Kind: kind, Key: "missing", Version: 1, Reason: lifecycle.Superseded}
		if kind == lifecycle.CertificateRevoked || kind == lifecycle.CertificateReleased {
			w.Certificate = &lifecycle.WithdrawnCertificate{ID: lifecycle.UntrackedID{Serial: "02"}}
		}
		o := state.DryRun(f.l.View(), f.l.Command(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{w}}))
		if o.OK() == kind.Lifts() || o.OK() && o.Groups[0].Code == state.Unsupported {
			t.Errorf("reapply %s: %+v", kind, o)
		}
	}
}

func TestWithdrawalsAcrossFormats(t *testing.T) {
	f := newFixtureWithFormat(t, 3)
	start := f.l.View().Position().Index
	for i, name := range []string{"three", "four", "five"} {
		if i > 0 {
			f.l.Rows().Ascend(state.TableWithdrawals, "", func(string, []byte) bool {
				t.Fatal("a frozen format stores a record")
				return false
			})
			f.ok(&command.RaiseFormat{Format: uint64(3 + i)})
		}
		f.ok(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}})
		if o := f.ok(&command.RevokePrincipal{Name: name}); f.l.View().LastWithdrawal() != o.Index {
			t.Errorf("format %s: LastWithdrawal missed the revocation", name)
		}
	}
	var got []string
	err := f.l.View().Withdrawals(start, func(_ uint64, w *lifecycle.Withdrawal) bool {
		got = append(got, w.Name)
		return true
	})
	if want := []string{"three", "four", "five"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
