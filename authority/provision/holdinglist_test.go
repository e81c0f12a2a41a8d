package provision

import (
	"fmt"
	"math/rand"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestHoldingListEqualsFullScan(t *testing.T) {
	f, random := newFixture(t), rand.New(rand.NewSource(1))
	views := []*state.View{f.r.Ledger.View()}
	for _, n := range random.Perm(60) {
		name := lifecycle.KeyID(fmt.Sprint("k", n))
		f.key(name)
		views = append(views, f.r.Ledger.View())
		if n%3 == 0 {
			f.Must(t, &command.Revoke{Key: name, Reason: lifecycle.KeyCompromise})
			views = append(views, f.r.Ledger.View())
		}
	}
	for range 100 { // a restore can also move backward
		views = append(views, views[random.Intn(len(views))])
	}
	var list holdingList
	self := f.r.Ledger.NodeID()
	for step, view := range views {
		var want []holding
		view.EachInstance(func(i *lifecycle.Instance) bool {
			if i.Node == self {
				want = append(want, holding{i, view.Version(i.Key, i.Version), view.Key(i.Key)})
			}
			return true
		})
		if got := list.update(view, self); !slices.Equal(got, want) {
			t.Fatalf("step %d: got %v, want %v", step, got, want)
		}
	}
}
