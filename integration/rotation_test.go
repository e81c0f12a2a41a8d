//go:build extended

package integration

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestRotationUnderTraffic rotates a key of short life again and again, by its policy
// alone, while tokens are signed on every node and verified by relying parties that go by
// Cache-Control: none of them ever meets a token that it cannot verify.
func TestRotationUnderTraffic(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	op, err := c.admin.CreateKey(ctx(t), wire.CreateKey{Name: "jwt", Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Owner: "lab@example.com", BusinessReason: "integration test",
		Policy: []byte(`{"rotate_every":"8s","lead":"4s","jwks_max_age":"4s","max_ttl":"5s","verify_window":"6s","destroy_wait":"1s"}`)}, client.Wait(wire.Activated, patience))
	if err != nil || !op.Has(wire.Activated) {
		t.Fatalf("create: %v", err)
	}
	for _, n := range c.nodes {
		c.waitReady(n, "?for=sign")
	}
	c.agree()
	stop := make(chan struct{})
	var verified atomic.Int64
	var parties sync.WaitGroup
	for _, n := range c.nodes {
		k := c.clientWith(func(cfg *client.Config) { cfg.Addrs = append([]string{n.api}, cfg.Addrs...) })
		defer k.Close()
		r := &relyingParty{web: c.web(), url: "http://" + n.public + wire.Path(wire.PathKeyJWKS, "jwt")}
		parties.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(20 * time.Millisecond): // a caller's pace, not a wait for anything
				}
				token, err := k.SignJWT(context.Background(), "jwt", wire.JWTRequest{Claims: []byte(`{"sub":"lab"}`)})
				if err != nil {
					t.Errorf("sign: %v", err)
					continue
				}
				if err := r.verify(token.Token); err != nil {
					t.Errorf("%s: version %d: %v", n.name, token.Version, err)
				}
				verified.Add(1)
			}
		})
	}
	eventually(t, 5*patience, "four rotations", func() string {
		k, err := c.admin.Key(ctx(t), "jwt", client.Consistency(wire.Linearizable))
		if err != nil {
			return err.Error()
		}
		if k.ActiveVersion < 5 {
			return fmt.Sprintf("version %d is active", k.ActiveVersion)
		}
		if n := verified.Load(); n < 100 {
			return fmt.Sprintf("only %d tokens were verified", n)
		}
		return ""
	})
	close(stop)
	parties.Wait()
	t.Logf("%d tokens verified through four rotations", verified.Load())
}
