package api

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// echoMembers returns the nonce as its only statement.
type echoMembers struct{}

func (echoMembers) Digest() []string { return []string{"digest"} }

func (echoMembers) Collect(_ context.Context, nonce string) (wire.MemberStatements, error) {
	return wire.MemberStatements{Statements: []wire.MemberStatement{{CA: []byte{1}, Claims: []byte(nonce), Signature: []byte{1}}}}, nil
}

func TestMembersRoute(t *testing.T) {
	n := start(t, func(c *Config) { c.Members = echoMembers{} })
	if got := get[wire.MemberStatements](t, n.ask("", "GET", wire.PathMembers+"?nonce=abc", nil)); string(got.Statements[0].Claims) != "abc" {
		t.Errorf("got %+v", got)
	}
	if r := n.ask("", "GET", wire.PathWhoAmI, nil); r.header.Get(wire.HeaderMembers) != "digest" {
		t.Errorf("an error response lacks %s", wire.HeaderMembers)
	}
}

func TestOneAddressCannotTakeEveryMemberSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemberSlots()
		// request occupies a slot for the given time, and returns how long it waited for the slot.
		request := func(address string, hold time.Duration) (time.Duration, error) {
			began := time.Now()
			release, err := m.acquire(t.Context(), address)
			waited := time.Since(began)
			if err == nil {
				time.Sleep(hold)
				release()
			}
			return waited, err
		}
		var all sync.WaitGroup
		flood := func(address string) {
			for range 2 * maxCollecting {
				all.Go(func() { _, _ = request(address, time.Minute) })
			}
			synctest.Wait()
		}
		flood("a")
		if waited, err := request("b", 0); waited != 0 || err != nil {
			t.Errorf("beside a flood: waited %v, got %v", waited, err)
		}
		flood("b")
		if _, err := request("c", 0); wire.CodeOf(err) != wire.Busy {
			t.Errorf("with every slot taken: got %v", err)
		}
		all.Wait()
		for range 200 {
			all.Go(func() {
				if _, err := request("proxy", 50*time.Millisecond); err != nil {
					t.Errorf("a client behind a proxy: %v", err)
				}
			})
		}
		all.Wait()
		if len(m.all) != 0 || slices.ContainsFunc(m.shares[:], func(share chan struct{}) bool { return len(share) != 0 }) {
			t.Error("a slot was not released")
		}
	})
}
