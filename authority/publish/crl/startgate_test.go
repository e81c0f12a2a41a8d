package crl_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/state"
)

type startingNode struct {
	view   func() *state.View
	synced chan struct{}
	err    error
}

func (n *startingNode) View() *state.View       { return n.view() }
func (n *startingNode) Synced() <-chan struct{} { return n.synced }
func (n *startingNode) CheckSynced() error      { return n.err }

func TestStartGate(t *testing.T) {
	for _, arrives := range []bool{true, false} {
		f := buildMaker(t)
		f.maker.RunDue(t.Context())
		missed := f.listOfOther(1)
		f.allocateOther(missed)
		synctest.Test(t, func(t *testing.T) {
			node := &startingNode{view: f.Ledger.View, synced: make(chan struct{})}
			gate := crl.NewStartGate(node, f.store)
			result := make(chan error, 1)
			go func() { result <- gate.Run(t.Context()) }()
			expect := func(situation string, own, other bool) {
				t.Helper()
				synctest.Wait()
				ownErr, otherErr, all := gate.AwaitList(t.Context(), f.Corp[0].KID, 0), gate.AwaitList(t.Context(), f.Corp[1].KID, 0), gate.Check()
				if (ownErr == nil) != own || (otherErr == nil) != other || (all == nil) != (own && other) {
					t.Errorf("%s: own CRL: %v; other CRL: %v; all: %v", situation, ownErr, otherErr, all)
				}
			}
			expect("without a leader", true, true)
			node.err = errors.New("a leader exists")
			expect("behind the log", false, false)
			node.err = nil
			close(node.synced)
			expect("caught up with the log", true, false)
			if !arrives {
				if err := <-result; err == nil {
					t.Error("Run did not report the missing CRL")
				}
				expect("after the timeout", true, true)
				return
			}
			list, err := crl.Read(missed)
			if err == nil {
				err = f.store.Put(f.Corp[1].KID, 0, list, missed)
			}
			if err != nil {
				t.Fatal(err)
			}
			expect("with the missed CRL", true, true)
		})
	}
}
