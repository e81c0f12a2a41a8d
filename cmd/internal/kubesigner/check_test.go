package kubesigner

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func wantMetadata(t *testing.T, a *Agent, maxTTL lifecycle.Milliseconds) {
	t.Helper()
	if got, err := a.handleMetadata(t.Context(), request{}); err != nil || !bytes.Equal(got, encodeMetadataResponse(maxTTL)) {
		t.Errorf("Metadata = %x, %v; want %s", got, err, maxTTL)
	}
}

// A saved max_ttl does not excuse a key or a node that Kubernetes cannot use.
func TestStartIsRefused(t *testing.T) {
	for want, change := range map[string]func(*fakeCluster){
		"needs a token key":  func(c *fakeCluster) { c.key.Purpose = lifecycle.ForArtifact },
		"signs with EdDSA":   func(c *fakeCluster) { c.key.Alg = lifecycle.EdDSA },
		"signs with PS256":   func(c *fakeCluster) { c.key.Versions[0].Alg = lifecycle.PS256 },
		"do not include JWT": func(c *fakeCluster) { c.key.Policy.Types = []string{"at+jwt"} },
		"at least 10m":       func(c *fakeCluster) { c.key.Policy.MaxTTL = 599 * lifecycle.Second },
		"header has x5t":     func(c *fakeCluster) { c.header = `{"alg":"ES256","kid":"v1","typ":"JWT","x5t":"x"}` },
		"no such key":        func(c *fakeCluster) { c.err = wire.Errorf(wire.KeyNotFound, "no such key") },
	} {
		t.Run(want, func(t *testing.T) {
			f := newFixture(t)
			f.mustStart()
			change(f.cluster)
			_, err := f.newAgent().Listen(t.Context(), f.dir)
			wantError(t, err, want)
			if _, err := os.Lstat(filepath.Join(f.dir, socketName)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the socket remains: %v", err)
			}
		})
	}
}

// After a reboot, kube-apiserver needs the agent to verify the tokens that are still valid.
func TestStartWithRefusedCredential(t *testing.T) {
	for name, tc := range map[string]struct {
		err, signErr error
		want         string
	}{
		"expired token":     {err: wire.Errorf(wire.Unauthenticated, "it expired"), want: "it expired; renew for apiserver"},
		"no role":           {err: wire.Errorf(wire.Denied, "no role").WithHint("grant it"), want: "no role; grant it"},
		"may read, not use": {signErr: wire.Errorf(wire.Denied, "no signer").WithHint("grant it"), want: "no signer; grant it"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			refuse := func() { f.cluster.err, f.cluster.signErr = tc.err, tc.signErr }
			accept := func() { f.cluster.err, f.cluster.signErr = nil, nil }
			wantRefusal := func(start string) {
				t.Helper()
				if _, err := f.start(); !isAccessRefused(err) {
					t.Errorf("%s: got %v, want the cluster's refusal", start, err)
				}
			}

			refuse()
			wantRefusal("the first start")
			wantRefusal("the start after a refused one")
			accept()
			f.mustStart()
			refuse()
			f.key = "other"
			wantRefusal("the first start with another key")

			f.key = "sa"
			a := f.mustStart()
			f.log.wantCount(t, "existing tokens work but new ones cannot be signed: "+tc.want, 1)
			wantMetadata(t, a, 24*lifecycle.Hour)
			wantKIDs(t, a.trusted.reload(), "v1")
			_, err := a.handleSign(t.Context(), request{b64("{}")})
			wantError(t, err, tc.want)

			accept()
			if _, err := a.handleSign(t.Context(), request{b64("{}")}); err != nil {
				t.Errorf("with a new credential: %v", err)
			}
		})
	}
}

func TestStartWarns(t *testing.T) {
	for want, change := range map[string]func(*fakeCluster){
		"is only 10m":       func(c *fakeCluster) { c.key.Policy.MaxTTL = 10 * lifecycle.Minute },
		"no active version": func(c *fakeCluster) { c.signErr = wire.Errorf(wire.NoActiveVersion, "no active version") },
		"no lease":          func(c *fakeCluster) { c.signErr = wire.Errorf(wire.NoLease, "no lease") },
		"which is not in":   func(c *fakeCluster) { c.private = newECKey(t) },
		"is rotating to EdDSA": func(c *fakeCluster) {
			c.key.Rotation = &wire.Rotation{}
			c.key.Versions = []wire.Version{{Version: 2, Alg: lifecycle.EdDSA}, {Version: 1}}
		},
	} {
		t.Run(want, func(t *testing.T) {
			f := newFixture(t)
			f.cluster.key.Policy.MaxTTL = lifecycle.Hour
			f.mustStart()
			f.log.wantCount(t, "level=WARN", 0)
			change(f.cluster)
			f.mustStart()
			f.log.wantCount(t, want, 1)
		})
	}
}

func TestStartDuringOutage(t *testing.T) {
	for name, outage := range map[string]*fakeCluster{
		"connection refused": {err: &client.Unavailable{Tried: []string{"n1: connection refused"}}},
		"no leader":          {err: wire.Errorf(wire.NotLeader, "no leader")},
		"black hole":         {hangs: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.mustStart()
				f.cluster = outage

				began := time.Now()
				a := f.mustStart()
				wantMetadata(t, a, 24*lifecycle.Hour)
				if took := time.Since(began); took > 2*outageTimeout {
					t.Errorf("the start and Metadata took %s", took)
				}
				f.log.wantCount(t, "the cluster is unavailable", 1)

				f.key = "other"
				_, err := f.start()
				wantError(t, err, "must be reachable for the first start")

				f.key = "sa"
				writeFile(t, a.stateFile, `{"key":"sa","max_ttl":"2`)
				_, err = f.start()
				wantError(t, err, "must be reachable for the first start")
			})
		})
	}
}

// Reading the key does not show that the agent can sign with it.
func TestRecoveryNeedsSignature(t *testing.T) {
	const recovered = "have no warnings"
	for name, fail := range map[string]func(*fixture, *Agent) *Agent{
		"at the start": func(f *fixture, _ *Agent) *Agent { return f.mustStart() },
		"after an outage": func(f *fixture, a *Agent) *Agent {
			f.cluster.err = &client.Unavailable{}
			a.checkAndLog(f.t.Context(), checkTimeout)
			f.cluster.err = nil
			return a
		},
		"after a request": func(f *fixture, a *Agent) *Agent {
			_, err := a.handleSign(f.t.Context(), request{b64("{}")})
			wantError(f.t, err, "test refusal")
			return a
		},
	} {
		for _, code := range []wire.Code{wire.NoActiveVersion, wire.Denied} {
			t.Run(name+"/"+string(code), func(t *testing.T) {
				f := newFixture(t)
				a := f.mustStart()
				f.cluster.signErr = wire.Errorf(code, "test refusal")
				a = fail(f, a)
				a.checkAndLog(t.Context(), checkTimeout)
				f.log.wantCount(t, recovered, 0)

				f.cluster.signErr = nil
				before := f.cluster.signed
				a.checkAndLog(t.Context(), checkTimeout)
				a.checkAndLog(t.Context(), checkTimeout)
				f.log.wantCount(t, recovered, 1)
				if got := f.cluster.signed - before; got != 1 {
					t.Errorf("%d test tokens were signed, want 1", got)
				}
			})
		}
	}
}

func TestMaxTTLChanges(t *testing.T) {
	f := newFixture(t)
	a := f.mustStart()
	f.cluster.key.Policy.MaxTTL = 2 * lifecycle.Hour
	wantMetadata(t, a, 2*lifecycle.Hour)
	f.log.wantCount(t, "max_ttl has changed; restart kube-apiserver", 1)

	// kube-apiserver would exit with this value, and could not even verify tokens.
	f.cluster.key.Policy.MaxTTL = lifecycle.Minute
	wantMetadata(t, a, 2*lifecycle.Hour)
	f.log.wantCount(t, "Kubernetes requires at least 10m", 1)

	f.cluster.err = &client.Unavailable{}
	wantMetadata(t, f.mustStart(), 2*lifecycle.Hour)
}

func TestCredentialExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const warning = "the agent's credential expires at"
		f := newFixture(t)
		f.cluster.identity.ExpiresAt = wire.AsTime(time.Now().Add(expiryNotice + time.Hour))
		a := f.mustStart()
		go a.checkPeriodically(t.Context())
		sleep := func(d time.Duration) {
			time.Sleep(d)
			synctest.Wait()
		}

		sleep(time.Hour - checkInterval)
		f.log.wantCount(t, warning, 0)
		sleep(10 * checkInterval)
		f.log.wantCount(t, warning, 1)
		f.log.wantCount(t, "renew for apiserver", 1)
		sleep(warningInterval)
		f.log.wantCount(t, warning, 2)

		// After many failed authentications, nodes report only their rate limit.
		f.cluster.err = wire.Errorf(wire.RateLimited, "slow down")
		sleep(expiryNotice)
		_, err := a.handleSign(t.Context(), request{b64("{}")})
		wantError(t, err, "slow down; renew for apiserver")

		f.cluster.err = nil
		f.cluster.identity.ExpiresAt = wire.AsTime(time.Now().Add(3 * expiryNotice))
		sleep(checkInterval)
		f.log.wantCount(t, "have no warnings", 1)
	})
}
