package consumer_test

import (
	"context"
	"fmt"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (f *fixture) hsmSignatures() (n int) {
	for _, store := range f.store {
		n += store.Calls(hsmtest.OpSign)
	}
	return n
}

func TestHSMSignaturesDoNotGrowWithInstances(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const instances, nodes, kids = 50, 2, 2
		f := build(t, lifecycle.ES256)
		f.register("fleet", lifecycle.Required, 2*instances)
		f.l.Must(t, &command.PrepareVersion{Key: ci, Version: 2, Instances: f.intents(2), Alg: lifecycle.EdDSA})
		for _, cache := range []string{"cold", "warm"} {
			var wg sync.WaitGroup
			for n := range instances {
				wg.Go(func() {
					name := fmt.Sprint(cache, n)
					if r := f.confirm(f.statement("fleet", name, f.challenge(n%nodes, "fleet", name))); len(r.Proven) != kids {
						t.Errorf("%s: receipt %+v", name, r)
					}
				})
			}
			wg.Wait()
			if got, want := f.hsmSignatures(), nodes*kids*signing.CanaryItems/2; got != want {
				t.Errorf("%s cache: %d HSM signatures, want %d", cache, got, want)
			}
		}
	})
}

// If only the valid items repeated, comparing two challenges would reveal them.
func TestAllItemsRepeatOrNone(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := build(t, lifecycle.ES256)
		f.register("other", lifecycle.Required, 1)
		f.l.Must(t, &command.PrepareVersion{Key: ci, Version: 2, Instances: f.intents(2), Alg: lifecycle.EdDSA})
		first, next := f.challenge(0, eu, "web-1"), f.challenge(0, eu, "web-2")
		if !reflect.DeepEqual(first.KIDs, next.KIDs) || !reflect.DeepEqual(first.Algorithm, next.Algorithm) {
			t.Error("two instances got different items")
		}
		other := f.challenge(0, "other", "web-1")
		f.l.Pass(t, hour)
		later := f.challenge(0, eu, "web-1")
		seen := map[string]bool{}
		for n, k := range []consumer.CanaryKID{first.KIDs[0], other.KIDs[0], later.KIDs[0], first.Algorithm.CanaryKID, later.Algorithm.CanaryKID} {
			for _, sig := range k.Sigs {
				if seen[string(sig)] {
					t.Fatalf("set %d repeats a signature", n)
				}
				seen[string(sig)] = true
			}
		}
	})
}

type expiredLease struct{ ledger.Lease }

func (expiredLease) Usable(*state.View) error { return &ledger.NoLeaseError{Reason: "expired"} }

func TestCachedCanariesNeedTheReleaseCheck(t *testing.T) {
	for name, stop := range map[string]func(*fixture){
		"quarantine": func(f *fixture) {
			f.l.Must(f, &command.SetNodeStatus{ID: f.seats[1].id, Status: lifecycle.Quarantined})
		},
		"rollback":      func(f *fixture) { f.l.Must(f, &command.RollBack{Key: ci, Version: 2, Comment: "test"}) },
		"expired lease": func(f *fixture) { f.services[1].Signer.Lease = expiredLease{} },
		"local seal": func(f *fixture) {
			f.services[1].Signer.Sealed = func(lifecycle.KeyID) *lifecycle.Seal { return &lifecycle.Seal{} }
		},
	} {
		simulate(t, func(t *testing.T) {
			f := build(t, lifecycle.ES256).published()
			stale := f.l.View()
			f.challenge(0, eu, "web-1")
			f.challenge(1, eu, "web-1")
			stop(f)
			for node, s := range f.services {
				c, err := s.Challenge(ctx, stale, stale.Consumer(eu), ci, "web-2")
				if err != nil {
					t.Fatal(err)
				}
				for _, k := range c.KIDs {
					if k.Node == f.seats[1].id && k.Version == 2 {
						t.Errorf("%s: node %d released cached canaries", name, node)
					}
				}
			}
		})
	}
}

func TestRollbackWhileAChallengeWaits(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := build(t, lifecycle.ES256).published()
		release := f.store[1].Hang(hsmtest.OpSign)
		done := make(chan *consumer.Challenge)
		go func() { done <- f.challenge(0, eu, "web-1") }()
		synctest.Wait() // the first node has signed
		f.l.Must(t, &command.RollBack{Key: ci, Version: 2, Comment: "test"})
		release()
		if c := <-done; len(c.KIDs) != 2 || len(c.Missing) != 2 {
			t.Errorf("canaries of %d kids, and missing %+v", len(c.KIDs), c.Missing)
		}
	})
}

// olderPeers reject a request for no canaries, as released nodes do.
type olderPeers struct{ consumer.Peers }

func (p olderPeers) SignCanaries(ctx context.Context, node lifecycle.NodeID, c signing.Canary, items []int) ([][]byte, error) {
	if len(items) == 0 {
		return nil, authority.ErrAudit
	}
	return p.Peers.SignCanaries(ctx, node, c, items)
}

func TestOlderHolderSignsAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := build(t, lifecycle.ES256)
		f.services[0].Peers = olderPeers{f.peers}
		for _, name := range []string{"web-1", "web-2"} {
			if r := f.confirm(f.statement(eu, name, f.challenge(0, eu, name))); len(r.Proven) != 2 {
				t.Errorf("%s: receipt %+v", name, r)
			}
		}
	})
}
