package consumercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// retryDelay keeps one failure from costing a long polling interval.
const retryDelay = 30 * time.Second

// An agent implements consumer run. It installs in other goroutines than it reports, so that neither
// the token nor a slow probe can delay a revocation.
type agent struct {
	follower     *client.Follower // has the client, the names and the logger; it is never run
	every        time.Duration
	files        *installer
	reporter     *reporter
	savePosition func()
	digest       string // of the last trust set that was received
	missedPoll   bool   // a poll has failed since the last trust set was received

	// encode returns --out for a trust set. It is nil unless that file has public keys. With an error,
	// it may still return a text, which is installed but not reported.
	encode func(ctx context.Context, set *client.KeySet, jwks []byte) ([]byte, error)
	lists  revocationLists // nil if the format has none
}

// revocationLists installs a KRL or CRLs.
type revocationLists interface {
	update(ctx context.Context) error
	// follow logs errors, and returns when ctx ends.
	follow(ctx context.Context, every time.Duration)
}

func newAgent(f *client.Follower, out string, reload func(context.Context) error, every time.Duration) *agent {
	files := newInstaller(out, reload, f.Log)
	return &agent{follower: f, every: every, files: files, reporter: &reporter{follower: f, files: files, every: every}, savePosition: func() {}}
}

func encodeJWKS(_ context.Context, _ *client.KeySet, jwks []byte) ([]byte, error) { return jwks, nil }

// runOnce reports even if a part of the update has failed, as long as it knows what is loaded.
func (a *agent) runOnce(ctx context.Context) (*outcome, error) {
	var errLists, errKeys error
	if a.lists != nil {
		errLists = a.lists.update(ctx)
	}
	if a.encode != nil {
		_, claims, err := a.follower.Client.TrustSet(ctx, a.follower.Key)
		if err != nil {
			return nil, fmt.Errorf("fetch the trust set: %w", err)
		}
		errKeys = a.useTrustSet(ctx, claims)
	}
	errInstall := errors.Join(errLists, errKeys)
	if p := a.reporter.probes; p != nil {
		defer p.stop()
	}
	result, err := a.reporter.step(ctx)
	if result == nil {
		if errInstall == nil && err != nil && a.files.out != "" {
			err = fmt.Errorf("%s is up to date, but the report failed: %w", a.files.out, err)
		}
		return nil, cmp.Or(errors.Join(errInstall, err), errNotInstalled)
	}
	return result, errors.Join(result.check(), errInstall)
}

// run returns when ctx ends, or with a usage error that only the cluster's response reveals.
func (a *agent) run(ctx context.Context) (err error) {
	ctx, stop := context.WithCancel(ctx)
	if a.encode != nil {
		a.reloadInBackground(ctx)
		defer a.files.wait()
	}
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	if a.lists != nil {
		if a.encode != nil { // the KRL comes first
			warn(ctx, a.follower, "cannot update the revocation list; will retry", a.lists.update(ctx))
		}
		running.Go(func() { a.lists.follow(ctx, a.every) })
	}
	running.Go(func() { a.reporter.run(ctx) })
	running.Go(func() {
		for sleepUntil(ctx, time.Now().Add(min(a.every, retryDelay))) {
			warn(ctx, a.follower, "the verifier has not loaded its files; will retry", a.files.retry(ctx))
		}
	})
	var digest string
	a.follower.Client.WatchTrustSet(ctx, a.follower.Key, a.every, func(claims *wire.TrustSetClaims, failed error) {
		failed = a.usePoll(ctx, claims, failed)
		if isUsageError(failed) {
			err = failed
			stop()
		}
		warn(ctx, a.follower, "cannot update the trust set; will retry", failed)
		if claims != nil && claims.Digest != digest {
			digest = claims.Digest
			a.savePosition()
			sleepUntil(ctx, time.Now().Add(a.reporter.quietPeriod()))
		}
	})
	return err
}

// reloadInBackground keeps a slow --exec from delaying the next write of the public keys. A verifier may
// read that file by itself, and use --exec only to wait for the result. CRLs are not written during a
// reload, because continuous revocations would then prevent every report.
func (a *agent) reloadInBackground(ctx context.Context) {
	a.files.reloadFailed = func(err error) {
		warn(ctx, a.follower, "cannot update the trust set; will retry", err)
	}
}

// usePoll handles the result of a poll of the trust set.
func (a *agent) usePoll(ctx context.Context, claims *wire.TrustSetClaims, failed error) error {
	if failed != nil {
		a.missedPoll = true
		return failed
	}
	return a.useTrustSet(ctx, claims)
}

// useTrustSet installs a trust set, and repairs the files. If the format has no public keys, a new set
// only wakes the reporter.
func (a *agent) useTrustSet(ctx context.Context, claims *wire.TrustSetClaims) error {
	if p := a.reporter.probes; p != nil && a.digest != "" && a.digest != claims.Digest {
		p.interrupt()
	}
	a.digest = claims.Digest
	var text []byte
	var kids []string
	var errEncode error
	if a.encode != nil {
		set, err := client.ParseKeySet(claims.JWKS)
		if err != nil {
			return err
		}
		kids = set.KIDs()
		text, errEncode = a.encode(ctx, set, claims.JWKS)
	}
	err := errors.Join(errEncode, a.files.update(ctx, func(c *contents) {
		if c.trustSet.digest != claims.Digest {
			a.files.announce = nil
			if text != nil && errEncode == nil {
				a.files.announce = func() {
					a.follower.Log.Info("the trust set is in use", "key", a.follower.Key, "digest", claims.Digest, "kids", loggedKIDs(kids))
				}
			}
		}
		if a.missedPoll || c.trustSet.digest != claims.Digest {
			c.trustSet.changes++
		}
		a.missedPoll, c.trustSet = false, trustSetID{claims.Digest, claims.NextAlgorithmOf, claims.Position.Epoch, c.trustSet.changes}
		if text != nil {
			a.files.stage(a.files.out, text, cmdutil.ReplacePublicFile)
		}
		if c.jwks = nil; text != nil && errEncode == nil {
			c.jwks = claims.JWKS
		}
	}))
	if text != nil || a.encode == nil { // otherwise the last text may have a revoked key
		err = errors.Join(err, a.files.repair(ctx))
	}
	return err
}

// loggedKIDs shortens a list of kids, which has thousands after years of rotation.
func loggedKIDs(kids []string) []string {
	const limit = 32
	if len(kids) <= limit {
		return kids
	}
	return append(kids[:limit:limit], fmt.Sprintf("and %d more", len(kids)-limit))
}

// warn logs err unless it is nil or the command is stopping.
func warn(ctx context.Context, f *client.Follower, message string, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	e := cmdutil.DescribeError(err) // redacts a token that was given as a file name
	args := []any{"consumer", f.Consumer, "key", f.Key, "err", e.Message}
	if e.Hint != "" {
		args = append(args, "hint", e.Hint)
	}
	f.Log.Warn(message, args...)
}

// jitter shortens an interval at random, so that a fleet does not act in step.
func jitter(d time.Duration) time.Duration { return d - rand.N(d/8+1) }

// sleepUntil reports whether ctx is still active.
func sleepUntil(ctx context.Context, t time.Time) bool {
	background.Sleep(ctx, time.Until(t))
	return ctx.Err() == nil
}
