package signing_test

import (
	"cmp"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// canary of ci's active instance, for a consumer that is registered.
func (f *fixture) canary() signing.Canary {
	f.t.Helper()
	if f.ledger.View().Consumer("deploy-eu") == nil {
		f.ledger.Must(f.t, &command.RegisterConsumer{Consumer: command.ConsumerRecord{Name: "deploy-eu", Owner: "deploy", Class: lifecycle.Required, Expect: 1,
			Keys: []lifecycle.KeyID{"ci"}, Lifetime: lifecycle.Day}, Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: f.ledger.Clock().At().Add(lifecycle.Day)}})
	}
	return signing.Canary{Consumer: "deploy-eu", Instance: "web-1", Key: "ci", KID: f.ledger.View().Instance("ci", 1, f.ledger.NodeID()).KID, Nonce: strings.Repeat("0", 32)}
}

func TestCanaries(t *testing.T) {
	f := build(t)
	c := f.canary()
	sigs, err := f.signer.SignCanaries(ctx, c, []int{0, 15})
	if err != nil || len(sigs) != 2 {
		t.Fatal(sigs, err)
	}
	i := f.ledger.View().Instance("ci", 1, f.ledger.NodeID())
	for n, item := range []int{0, 15} {
		if err := hsm.VerifySignature(lifecycle.ES256, i.SPKI, hsm.Digest(lifecycle.ES256, c.Message(f.ledger.View().Cluster().ID, item)), sigs[n]); err != nil {
			t.Errorf("item %d: %v", item, err)
		}
	}
	if got := f.audit.count(audit.SignIntent); got != 2 {
		t.Errorf("%d intents on record before the key was used", got)
	}
	if got := f.audit.count(audit.SignReleased); got != 2 {
		t.Errorf("%d releases on record", got)
	}
}

// TestCanaryRefusals: no lease, no canary; and none for whom or of what it is not.
func TestCanaryRefusals(t *testing.T) {
	f := build(t)
	good := f.canary()
	f.create("ci-other", lifecycle.ForArtifact, lifecycle.ES256, nil)
	for _, bad := range []struct {
		code string
		edit func(*signing.Canary)
	}{
		{"invalid", func(c *signing.Canary) { c.Instance = "a\nb" }},
		{"invalid", func(c *signing.Canary) { c.Nonce = "short" }},
		{"invalid", func(c *signing.Canary) { c.KID = "x" }},
		{"denied", func(c *signing.Canary) { c.Consumer = "nobody" }},
		{"denied", func(c *signing.Canary) { c.Key = "ci-other" }},
		{"unknown_kid", func(c *signing.Canary) { c.KID = strings.Repeat("A", 43) }},
		{"unknown_kid", func(c *signing.Canary) { c.KID = f.ledger.View().Instance("ci-other", 1, f.ledger.NodeID()).KID }},
	} {
		c := good
		bad.edit(&c)
		_, err := f.signer.SignCanaries(ctx, c, []int{0})
		code(t, err, bad.code)
	}
	for _, item := range []int{-1, signing.CanaryItems} {
		_, err := f.signer.SignCanaries(ctx, good, []int{item})
		code(t, err, "invalid")
	}
	f.seal.Store(&lifecycle.Seal{Reason: "drill", By: "root", At: 1})
	_, err := f.signer.SignCanaries(ctx, good, []int{0})
	code(t, err, "sealed")
	f.seal.Store(nil)
	f.ledger.Must(t, &command.Revoke{Key: "ci", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	_, err = f.signer.SignCanaries(ctx, good, []int{0})
	code(t, err, "instance_not_here")
	if got := f.audit.count(audit.SignReleased); got != 0 {
		t.Errorf("%d canaries were released", got)
	}
}

// TestCanaryIsCheckedAtRelease: what is revoked while the HSM works does not leave, and
// neither does what took too long.
func TestCanaryIsCheckedAtRelease(t *testing.T) {
	f := build(t)
	c := f.canary()
	looks := 0
	f.lease.hook = func() {
		if looks++; looks == 1 { // the first look admits, by a state from before it
			f.ledger.Must(t, &command.Revoke{Key: "ci", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
		}
	}
	if sigs, err := f.signer.SignCanaries(ctx, c, []int{0}); err == nil {
		t.Errorf("released %x", sigs)
	}
	f.lease.hook = nil

	f = build(t)
	c = f.canary()
	looks = 0
	f.lease.hook = func() {
		if looks++; looks == 2 {
			f.elapsed.Store(int64(2 * time.Minute))
		}
	}
	_, err := f.signer.SignCanaries(ctx, c, []int{0})
	code(t, err, "too_late")
	if got := f.audit.count(audit.SignReleased); got != 0 {
		t.Errorf("%d canaries were released", got)
	}
}

// laggingLedger serves an old state until a linearizable read makes it catch up.
type laggingLedger struct {
	ledger.Ledger
	old *state.View
}

func (l *laggingLedger) View() *state.View {
	return cmp.Or(l.old, l.Ledger.View())
}

func (l *laggingLedger) Read(ctx context.Context, f ledger.Freshness) (ledger.Snapshot, error) {
	snapshot, err := l.Ledger.Read(ctx, f)
	if err == nil && f.Level == ledger.Linearizable {
		l.old = nil
	}
	return snapshot, err
}

func TestCanariesOnLaggingFollower(t *testing.T) {
	f := build(t)
	f.signer.Ledger = &laggingLedger{Ledger: f.ledger, old: f.ledger.View()}
	c := f.canary() // registers the consumer
	if sigs, err := f.signer.SignCanaries(ctx, c, []int{0}); err != nil || len(sigs) != 1 {
		t.Errorf("SignCanaries() = %d signatures, %v; want 1", len(sigs), err)
	}
}
