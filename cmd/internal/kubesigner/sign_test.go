package kubesigner

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestSignFailures(t *testing.T) {
	const secret = "private-audience"
	claims := b64(`{"aud":"` + secret + `"}`)
	fails := func(err error) func(*fakeCluster) { return func(c *fakeCluster) { c.signErr = err } }
	header := func(text string) func(*fakeCluster) { return func(c *fakeCluster) { c.header = text } }
	for _, tc := range []struct {
		name    string
		change  func(*fakeCluster)
		status  statusCode
		message string
	}{
		{"denied", fails(wire.Errorf(wire.Denied, "no role").WithHint("grant it")), statusPermissionDenied, "no role; grant it"},
		{"revoked", fails(wire.Errorf(wire.NoActiveVersion, "no active version")), statusPermissionDenied, "no active version"},
		{"expired API token", fails(wire.Errorf(wire.Unauthenticated, "it expired")), statusPermissionDenied, "it expired; renew for apiserver"},
		{"claims", fails(wire.Errorf(wire.ClaimsRefused, "aud %s is wrong", secret)), statusPermissionDenied, secret + " is wrong; if max_ttl was lowered, restart"},
		{"no quorum", fails(&client.Unavailable{Tried: []string{"n1: no lease"}, Err: wire.Errorf(wire.NoLease, "no lease")}), statusUnavailable, "n1: no lease"},
		{"rate limit", fails(wire.Errorf(wire.RateLimited, "slow down")), statusUnavailable, "slow down"},
		{"black hole", func(c *fakeCluster) { c.hangs = true }, statusUnavailable, "deadline exceeded"},
		{"changed claims", func(c *fakeCluster) { c.claims = b64("{}") }, statusFailedPrecondition, "did not sign the claims unchanged"},
		{"algorithm", header(`{"alg":"EdDSA","kid":"v1","typ":"JWT"}`), statusFailedPrecondition, "chancery key rotate sa --alg ES256"},
		{"x5t", header(`{"alg":"ES256","kid":"v1","typ":"JWT","x5t":"x"}`), statusFailedPrecondition, "header has x5t"},
		{"typ", header(`{"alg":"ES256","kid":"v1","typ":"at+jwt"}`), statusFailedPrecondition, "typ JWT"},
		{"long kid", header(fmt.Sprintf(`{"alg":"ES256","kid":"%01025d","typ":"JWT"}`, 0)), statusFailedPrecondition, "at most 1024"},
		{"untrusted kid", header(`{"alg":"ES256","kid":"v2","typ":"JWT"}`), statusFailedPrecondition, "v2, which is not in"},
		{"another key with that kid", func(c *fakeCluster) { c.private = newECKey(t) }, statusFailedPrecondition, "v1, which is not in"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				a := f.mustStart()
				tc.change(f.cluster)
				_, err := a.handleSign(t.Context(), request{claims})
				if err == nil || statusOf(err) != tc.status || !strings.Contains(err.Error(), tc.message) {
					t.Errorf("got status %d and %v, want %d and %q", statusOf(err), err, tc.status, tc.message)
				}
				f.log.wantCount(t, "cannot sign a service account token", 1)
				f.log.wantCount(t, secret, 0)
				f.log.wantCount(t, claims, 0)
			})
		})
	}
}

// A new key pair signs as soon as it is in the file, even if kube-apiserver has not fetched it yet.
func TestSignRereadsTrustedFiles(t *testing.T) {
	f := newFixture(t)
	a := f.mustStart()
	f.cluster.private = newECKey(t)
	writeFile(t, f.jwks, jwksOf(t, jwkOf("v1", f.cluster.private.Public())))
	if _, err := a.handleSign(t.Context(), request{b64("{}")}); err != nil {
		t.Error(err)
	}
}
