package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Follower keeps one instance of a registered consumer at a key's trust set, and tells
// the cluster so: a rotation goes on only once every required consumer has said that it
// can verify what comes next.
//
//	f := client.Follower{Client: c, Consumer: "deploy-eu", Key: "ci", Instance: "web-01",
//		Install: func(_ context.Context, set *client.KeySet, _ []byte) error { keys.Store(set); return nil }}
//	err := f.Run(ctx)
//
// Between polls, Run waits at a node for a change and installs it at once. It still polls, because
// only a response with a nonce proves that nothing was withheld. Unreachable nodes are skipped.
// A Follower is for one goroutine.
type Follower struct {
	Client   *Client // with the consumer's own token and the cluster's CA
	Consumer string
	Key      string
	Instance string // a name for this instance, such as its host or pod

	// Install puts a verified trust set into use. jwks is its exact text, over which the
	// digest is computed. The trust set is confirmed only after Install has returned nil.
	// After an error, it is called again at the next poll.
	Install func(ctx context.Context, set *KeySet, jwks []byte) error

	// Loaded returns the trust set that is in use. It is called after each successful poll and before each
	// confirmation, and Install is called again if the result is not the installed set.
	// nil = the installed one. Set it if the application reads the keys from a file.
	Loaded func() (jwks []byte, err error)

	// TestAlgorithm lets a rotation to another algorithm proceed. It must use the library that verifies
	// the application's signatures. If that is KeySet, set it to TestWithKeySet. nil = the rotation waits.
	TestAlgorithm AlgorithmTester

	Every time.Duration // time between two polls; 0 = 10 s
	Log   *slog.Logger  // nil = none

	epoch           uint64    // of the last trust set received
	nextAlgorithmOf uint64    // of the same set
	digest          string    // of the installed trust set; "" = none yet
	jwks            []byte    // the installed trust set
	next            time.Time // when to confirm again
	tested          uint64    // the last version with another algorithm that has caused a confirmation
}

const (
	defaultLook = 10 * time.Second
	retestPolls = 6   // between two attempts at an algorithm test, which costs the node 16 signatures
	renewAfter  = 0.6 // of the lifetime of a confirmation; the cluster does not need a new one sooner
)

// nextPoll varies the interval, so that instances do not all poll at the same time.
func nextPoll(every time.Duration) time.Time { return time.Now().Add(every - rand.N(every/8+1)) }

// retrySoon moves a distant poll forward, so that one failure does not cost a long interval.
func retrySoon(poll time.Time) time.Time { return time.Now().Add(min(time.Until(poll), retryDelay())) }

func retryDelay() time.Duration {
	const longest = 30 * time.Second
	return longest - rand.N(longest/2)
}

func (f *Follower) warn(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		f.log().Warn("follow the trust set; it is tried again", "key", f.Key, "consumer", f.Consumer, "err", err)
	}
}

func (f *Follower) every() time.Duration {
	if f.Every <= 0 {
		return defaultLook
	}
	return f.Every
}

// Step polls once. It installs a new trust set, and confirms it if a confirmation is due;
// otherwise the answer is nil.
func (f *Follower) Step(ctx context.Context) (*wire.Confirmed, error) {
	_, set, err := f.Client.TrustSet(ctx, f.Key)
	if err != nil {
		return nil, fmt.Errorf("look at the trust set: %w", err)
	}
	f.compareLoaded() // only now, because during an outage an operator may have removed a key by hand
	if err := f.use(ctx, set); err != nil {
		return nil, err
	}
	return f.confirmIfDue(ctx)
}

// compareLoaded schedules another installation if the installed trust set is no longer in use.
func (f *Follower) compareLoaded() {
	if f.Loaded == nil || f.digest == "" {
		return
	}
	if jwks, err := f.Loaded(); err != nil || !bytes.Equal(jwks, f.jwks) {
		f.log().Warn("the keys in use are not those that were installed; installing them again", "key", f.Key, "err", err)
		f.digest = ""
	}
}

// use installs a trust set, unless it is in use.
func (f *Follower) use(ctx context.Context, set *wire.TrustSetClaims) error {
	if f.epoch != set.Position.Epoch {
		f.next = time.Time{} // a recovery or restore may have lost the confirmation
	}
	f.epoch = set.Position.Epoch
	f.nextAlgorithmOf = set.NextAlgorithmOf
	if set.Digest == f.digest {
		return nil
	}
	return f.install(ctx, set)
}

func (f *Follower) confirmIfDue(ctx context.Context) (_ *wire.Confirmed, err error) {
	if time.Now().Before(f.next) && f.nextAlgorithmOf <= f.tested {
		return nil, nil
	}
	jwks := f.jwks
	if f.Loaded != nil {
		if jwks, err = f.Loaded(); err != nil {
			f.digest = "" // an unknown trust set may be in use
			return nil, fmt.Errorf("read the keys in use: %w", err)
		}
		if !bytes.Equal(jwks, f.jwks) {
			f.digest = ""
			return nil, errors.New("the keys in use are not those that were installed: somebody else writes there")
		}
	}
	done, err := f.Confirm(ctx, jwks)
	if err != nil {
		return nil, err
	}
	f.tested = f.nextAlgorithmOf
	f.schedule(done)
	return done, nil
}

func (f *Follower) install(ctx context.Context, claims *wire.TrustSetClaims) error {
	set, err := ParseKeySet(claims.JWKS)
	if err != nil {
		return err
	}
	if f.Install != nil {
		if err := f.Install(ctx, set, claims.JWKS); err != nil {
			return fmt.Errorf("install the trust set %s: %w", claims.Digest, err)
		}
	}
	f.digest, f.jwks, f.next = claims.Digest, slices.Clone(claims.JWKS), time.Time{}
	f.log().Info("the trust set is in use", "key", f.Key, "digest", claims.Digest, "kids", set.KIDs())
	return nil
}

// schedule decides when to confirm again: at the next poll while a proof is missing,
// otherwise well before the confirmation expires.
func (f *Follower) schedule(c *wire.Confirmed) {
	f.log().Info("confirmed", "key", f.Key, "digest", c.Digest, "proven", c.Proven, "unproven", c.Unproven, "expires_at", c.ExpiresAt.String())
	if len(c.Unproven) > 0 || !c.Current {
		f.next = time.Time{}
		return
	}
	life := float64(time.Until(c.ExpiresAt.Time()))
	delay := time.Duration(life * renewAfter * (0.9 + 0.2*rand.Float64()))
	if c.UnprovenAlgorithm != "" && f.TestAlgorithm != nil { // the verifier may be upgraded at any time
		delay = min(delay, retestPolls*f.every())
	}
	f.next = time.Now().Add(delay)
}

func (f *Follower) log() *slog.Logger {
	if f.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return f.Log
}

// Confirm reports that an instance of a consumer has loaded a trust set. As a proof, it
// verifies test signatures with the keys in jwks, which must be exactly the text that was
// fetched.
func (c *Client) Confirm(ctx context.Context, consumer, key, instance string, jwks []byte) (*wire.Confirmed, error) {
	return (&Follower{Client: c, Consumer: consumer, Key: key, Instance: instance}).Confirm(ctx, jwks)
}

// Confirm is Client.Confirm that also runs TestAlgorithm if a rotation waits for it. A failed test is
// logged and does not prevent the confirmation, whose UnprovenAlgorithm is then set.
func (f *Follower) Confirm(ctx context.Context, jwks []byte) (*wire.Confirmed, error) {
	s, err := f.Confirmation(ctx, jwks)
	if err != nil {
		return nil, err
	}
	done, err := f.Client.ConfirmTrustSet(ctx, f.Consumer, *s, f.Client.closeInLargeFleet)
	if err != nil {
		return nil, fmt.Errorf("confirm: %w", err)
	}
	return done, nil
}

// Confirmation returns the request that Confirm would send, for callers that add to it. Pass it to
// Client.ConfirmTrustSet at once, because its challenge expires.
func (f *Follower) Confirmation(ctx context.Context, jwks []byte) (*wire.ConfirmTrustSet, error) {
	set, err := ParseKeySet(jwks)
	if err != nil {
		return nil, err
	}
	ch, err := f.Client.CanaryChallenge(ctx, f.Consumer, f.Key, f.Instance)
	if err != nil {
		return nil, fmt.Errorf("ask for canaries: %w", err)
	}
	s := &wire.ConfirmTrustSet{Key: f.Key, Instance: f.Instance, Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(jwks)), KIDs: set.KIDs(), Challenge: ch.Challenge}
	slices.Sort(s.KIDs)
	s.Empty = len(s.KIDs) == 0
	s.Verified = set.canaries(ch)
	if t := ch.Algorithm; t != nil {
		if s.VerifiedAlgorithm, err = f.TestAlgorithm.run(ctx, t); err != nil {
			f.log().Warn("a rotation waits for this verifier to support another algorithm", "key", f.Key, "alg", t.Alg, "err", err)
		}
	}
	if len(s.Verified)+len(s.VerifiedAlgorithm) == 0 {
		s.Challenge = "" // there is nothing to prove, or this set cannot prove it
	}
	return s, nil
}

// canaries verifies the test signatures with the keys of this set and returns the valid ones
// by kid. It omits kids that are not in the set: without the key there is no proof.
func (ks *KeySet) canaries(ch *wire.CanaryChallenge) map[string][]int {
	out := map[string][]int{}
	for _, k := range ch.KIDs {
		if !slices.Contains(ks.KIDs(), k.KID) {
			continue
		}
		good := []int{}
		for _, i := range k.Items {
			if _, err := ks.Verify(bytes.NewReader(i.Message), i.Signature, canaryFormat(k.Alg, ch.Format), k.KID); err == nil {
				good = append(good, i.Item)
			}
		}
		out[k.KID] = good
	}
	return out
}

// canaryFormat returns the format of a signature. Only ECDSA has two.
func canaryFormat(alg lifecycle.Algorithm, asked string) string {
	if alg == lifecycle.ES256 || alg == lifecycle.ES384 {
		return asked
	}
	return wire.FormatRaw
}
