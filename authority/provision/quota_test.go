package provision

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A quota allows one transport key in each interval, for all the tokens that share it.
type quota struct {
	clock    func() time.Time
	interval time.Duration
	next     time.Time
}

type throttledToken struct {
	*memoryToken
	quota *quota
}

func (s throttledToken) TransportKey(ctx context.Context, id hsm.ObjectID) ([]byte, error) {
	if s.quota.clock().Before(s.quota.next) {
		return nil, &hsm.Busy{After: time.Second}
	}
	s.quota.next = s.quota.clock().Add(s.quota.interval)
	return s.memoryToken.TransportKey(ctx, id)
}

func (c *custodyCluster) throttle(q *quota, nodes ...*holderNode) {
	q.clock = c.Clock().Now
	for _, n := range nodes {
		n.r.Store = throttledToken{n.token, q}
	}
}

// createKeys creates shared keys whose names sort in the opposite order of the result.
func (c *custodyCluster) createKeys(count int) (keys []lifecycle.KeyID) {
	for i := range count {
		name := fmt.Sprintf("key-%02d", count-i)
		c.ok(c.CreateKey(c.t.Context(), asAdmin, keySpec(name, withEscrow())))
		keys = append(keys, lifecycle.KeyID(name))
	}
	c.settle()
	return keys
}

func (c *custodyCluster) replaceKeys(keys []lifecycle.KeyID) {
	for _, key := range keys {
		c.ok(c.Replace(c.t.Context(), asAdmin, authority.ReplaceSpec{Key: string(key), Reason: "keyCompromise"}))
	}
}

// wantReplaced checks that each replacement is active, on this number of nodes.
func (c *custodyCluster) wantReplaced(keys []lifecycle.KeyID, holders int) {
	c.t.Helper()
	for _, key := range keys {
		ready := slices.DeleteFunc(c.View().Instances(key, 2), func(i *lifecycle.Instance) bool { return i.Condition != lifecycle.Ready })
		if v := c.View().Version(key, 2); v.State != lifecycle.Active || len(ready) != holders {
			c.t.Errorf("the replacement of %s is %s on %d nodes, want active on %d", key, v.State, len(ready), holders)
		}
	}
}

// The first node always wins the quota here, so the last one gets none for 40 seconds.
func TestEmergencyReplacementsWithinKMSQuota(t *testing.T) {
	c := newCustodyCluster(t)
	keys := c.createKeys(10)
	for _, n := range c.nodes {
		c.useAWSKMS(t, n)
	}
	c.throttle(&quota{interval: time.Second}, c.nodes...)
	c.replaceKeys(keys)
	c.settle()
	c.wantReplaced(keys, 3)

	activated := func(a, b lifecycle.KeyID) int {
		return int(c.View().Instances(a, 2)[0].ReadyAt - c.View().Instances(b, 2)[0].ReadyAt)
	}
	if !slices.IsSortedFunc(keys, activated) || activated(keys[0], keys[9]) == 0 {
		t.Error("the keys were not finished one by one, in the order of their replacement")
	}
}

func TestEmergencyReplacementsWaitForProgressingHolder(t *testing.T) {
	c := newCustodyCluster(t)
	keys := c.createKeys(10)
	c.throttle(&quota{interval: 10 * time.Second}, c.nodes[2])
	c.replaceKeys(keys)
	c.settle()
	c.wantReplaced(keys, 3)
}

func TestEmergencyWaitBeginsWithFirstTransportKey(t *testing.T) {
	c := newCustodyCluster(t)
	keys := c.createKeys(1)
	c.throttle(&quota{interval: time.Second, next: c.Clock().Now().Add(90 * time.Second)}, c.nodes...)
	c.replaceKeys(keys)
	c.settle()
	c.wantReplaced(keys, 3)
}

func TestStuckHolderDelaysAllReplacementsOnce(t *testing.T) {
	for driver, timeout := range map[string]time.Duration{hsm.DriverPKCS11: urgentTurnPatience, hsm.DriverAWSKMS: kmsHolderTimeout} {
		t.Run(driver, func(t *testing.T) {
			c := newCustodyCluster(t)
			keys := c.createKeys(5)
			if driver == hsm.DriverAWSKMS {
				c.useAWSKMS(t, c.nodes[2])
			}
			c.nodes[2].store.Fail(hsmtest.OpTransportKey, hsm.ErrBusy, -1)
			c.replaceKeys(keys)
			for deadline := c.Clock().Now().Add(timeout + 10*time.Second); c.Clock().Now().Before(deadline); {
				c.tick()
			}
			c.wantReplaced(keys, 2)
		})
	}
}

// Frequent passes must not renew the pause of all transport keys before it ends.
func TestThrottledAdoptionDoesNotExcludeHolder(t *testing.T) {
	c := newCustodyCluster(t)
	keys := c.createKeys(1)
	for _, n := range c.nodes {
		n.store.Fail(hsmtest.OpLocate, hsm.ErrBusy, -1)
	}
	c.create(&authority.SharingSpec{PublicKey: spkiOf(newP256()), Object: "pkcs11:object=bought"})
	passes := func(count int) {
		for range count {
			for _, n := range c.nodes {
				n.r.pass(t.Context())
			}
			c.Pass(t, 300*time.Millisecond)
		}
	}
	passes(1)
	c.replaceKeys(keys)
	passes(20)
	if c.View().Version(keys[0], 2).Shared.SPKI == nil {
		t.Error("the replacement has not been generated")
	}
}

// Adoptions that began at different times must not renew the pause in turns.
func TestThrottledAdoptionsShareOnePause(t *testing.T) {
	c := newCustodyCluster(t)
	keys := c.createKeys(1)
	for _, n := range c.nodes {
		n.store.Fail(hsmtest.OpLocate, hsm.ErrBusy, -1)
	}
	passes := func(count int) {
		for range count {
			for _, n := range c.nodes {
				n.r.pass(t.Context())
			}
			c.Pass(t, 300*time.Millisecond)
		}
	}
	for _, name := range []string{"first", "second"} {
		sharing := &authority.SharingSpec{PublicKey: spkiOf(newP256()), Object: "pkcs11:object=" + name}
		c.ok(c.CreateKey(t.Context(), asAdmin, keySpec(name, sharing)))
		passes(2)
	}
	c.replaceKeys(keys)
	passes(20)
	if c.View().Version(keys[0], 2).Shared.SPKI == nil {
		t.Error("the replacement has not been generated")
	}
}
