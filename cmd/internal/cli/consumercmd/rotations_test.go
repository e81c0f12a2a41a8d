package consumercmd

import (
	"flag"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var rotations = flag.Int("rotations", 9, "rotate each key `N` times")

const (
	rotatingKey = "daily"
	// maxStoredPairs allows for the next and the active version, verify_window, destroy_wait and a root CA.
	maxStoredPairs = 8
)

// A useCase is a kind of key, with its signer and its verifier.
type useCase struct {
	name   string
	create func(*rotatingCluster)
	policy func(*lifecycle.Policy)
	format func(*rotatingCluster, *agent)
	// sign returns a function that verifies the result with only the agent's file.
	sign func(*rotatingNode) (verify func(file string) error)
	// lasting means that signatures never expire.
	lasting bool
}

// TestUnattendedRotations rotates each kind of key daily on five nodes. The rotation loop, reconcilers, API,
// SDK and agent are real; Raft and the HSMs are stand-ins.
func TestUnattendedRotations(t *testing.T) {
	for _, u := range useCases {
		t.Run(u.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				defer time.Sleep(time.Second) // lets the batchers' goroutines exit
				u.run(newRotatingCluster(t))
			})
		})
	}
}

func (u useCase) run(c *rotatingCluster) {
	a := u.setUp(c)
	first := u.sign(c.nodes[0])
	previous := first
	for n := 1; n <= *rotations; n++ {
		c.jump(23 * time.Hour)
		c.settle()
		c.runAgent(a)
		c.jump(time.Hour)
		c.runLoops()
		if active := c.log.View().Key(rotatingKey).Active; active != uint64(n+1) {
			c.t.Fatalf("rotation %d has not finished: %+v", n, must(c.nodes[0].admin.Rotation(c.t.Context(), rotatingKey)).Rotation.Step)
		}
		latest := u.sign(c.nodes[n%len(c.nodes)])
		c.check(latest(a.files.out))
		c.check(previous(a.files.out))
		previous = latest
		for _, node := range c.nodes {
			if pairs := node.store.count.Load(); pairs > maxStoredPairs {
				c.t.Fatalf("after %d rotations, %s stores %d key pairs", n, node.name, pairs)
			}
		}
		if n%100 == 0 || n == *rotations {
			c.t.Logf("%d rotations; node1 stores %d key pairs", n, c.nodes[0].store.count.Load())
			c.checkReads()
		}
	}
	if u.lasting {
		c.check(first(a.files.out))
	}
	c.replace(a)
	if first(a.files.out) == nil || previous(a.files.out) == nil {
		c.t.Error("a signature verifies after the revocation was confirmed")
	}
	c.check(u.sign(c.nodes[1])(a.files.out))
}

func (u useCase) setUp(c *rotatingCluster) *agent {
	u.create(c)
	c.settle()
	policy := c.log.View().Key(rotatingKey).Policy
	policy.RotateEvery, policy.Lead, policy.DestroyWait = lifecycle.Day, lifecycle.Hour, 2*lifecycle.Day
	u.policy(&policy)
	c.log.Must(c.t, &command.SetPolicy{Key: rotatingKey, Policy: policy, ConfirmBy: c.log.Clock().At().Add(command.MaxConfirmAhead)})
	must(c.nodes[0].admin.RegisterConsumer(c.t.Context(), wire.RegisterConsumer{Name: "fleet", Owner: "o", Contact: "o", Keys: []string{rotatingKey}}))
	follower := &client.Follower{Client: c.nodes[0].connect("fleet"), Consumer: "fleet", Key: rotatingKey, Instance: "web", Log: quiet}
	a := newAgent(follower, filepath.Join(c.t.TempDir(), "trusted"), nil, 10*time.Second)
	u.format(c, a)
	c.runAgent(a)
	return a
}

func (c *rotatingCluster) runAgent(a *agent) {
	c.t.Helper()
	_, err := a.runOnce(c.t.Context())
	c.check(err)
}

// checkReads requires that the responses which grow with the history are readable, and show no problem of the key.
func (c *rotatingCluster) checkReads() {
	ctx, admin := c.t.Context(), c.nodes[0].admin
	must(admin.Key(ctx, rotatingKey))
	must(admin.KeyStatus(ctx, rotatingKey))
	for _, p := range must(admin.Status(ctx)).Problems {
		if p.Subject == rotatingKey || p.Subject == "fleet" {
			c.t.Errorf("status reports %s: %s", p.Code, p.Message)
		}
	}
}

// replace revokes all versions, which must be confirmed once the agent has run, and no earlier.
func (c *rotatingCluster) replace(a *agent) {
	ctx, admin := c.t.Context(), c.nodes[0].admin
	op := must(admin.Replace(ctx, rotatingKey, wire.Replace{Emergency: true, Reason: lifecycle.KeyCompromise}))
	c.settle()
	if must(admin.Operation(ctx, op.RequestID)).Has("confirmed") {
		c.t.Error("the revocation is confirmed before the agent has run")
	}
	c.runAgent(a)
	if op = must(admin.Operation(ctx, op.RequestID)); !op.Has("confirmed") {
		c.t.Errorf("the revocation is not confirmed: %+v", op.StillTrusting)
	}
}
