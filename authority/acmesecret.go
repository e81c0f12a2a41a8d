package authority

import (
	"cmp"
	"context"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// RotateACMESecret draws a new secret for the bindings, orders and nonces of ACME clients,
// and records its digest in the log. Existing ones remain valid for command.FormerSecretKept.
// With atOnce they become invalid immediately, for when somebody may have stolen the secret.
func (s *Service) RotateACMESecret(ctx context.Context, req Request, atOnce bool) (Result, error) {
	return s.change(ctx, req, permission.ClusterEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		if s.acme == nil {
			return nil, nil, Refuse(state.NotAvailable, "chancery cluster show", "this node keeps no ACME secrets")
		}
		c := v.Cluster()
		digest, err := s.newACMESecret(req, c, atOnce)
		if err != nil {
			return nil, nil, err
		}
		return &command.RotateACMESecret{Digest: digest, AtOnce: atOnce}, []command.RowRef{state.RefCluster(c)}, nil
	})
}

// evictingRing is a KeyRing that can discard secrets. It is separate because KeyRing is released.
type evictingRing interface {
	MakeRoom(keep lifecycle.ACMESecret) error
}

// newACMESecret generates the next secret. Secrets that are revoked, or that this rotation revokes,
// do not count towards the ring's limit.
func (s *Service) newACMESecret(req Request, c *lifecycle.Cluster, atOnce bool) ([]byte, error) {
	if ring, ok := s.acme.(evictingRing); ok && c.ACMESecret != nil && !req.DryRun {
		keep := *c.ACMESecret
		if atOnce {
			keep.Former = nil
		}
		if err := ring.MakeRoom(keep); err != nil {
			return nil, err
		}
	}
	return s.newKey(req, s.acme, newestACMESecret(c))
}

func newestACMESecret(c *lifecycle.Cluster) *lifecycle.SharedKey {
	if c.ACMESecret == nil {
		return nil
	}
	return &c.ACMESecret.Newest
}

// lostSecretWait is how long a leader searches for the secret that the log names. If the
// leader that drew it was lost and no member has it, a new one is drawn.
const lostSecretWait = 5 * lifecycle.Second

// acmeSecretTask draws a secret once the cluster needs one, and when no member has the one that the
// log names.
type acmeSecretTask struct {
	lacksSince lifecycle.Instant // 0 = this leader has the secret
	retryAt    lifecycle.Instant
}

// run returns the time of the next check.
func (t *acmeSecretTask) run(ctx context.Context, s *Service, v *state.View, now lifecycle.Instant) lifecycle.Instant {
	later := now.Add(lifecycle.Milliseconds(maxSleep.Milliseconds()))
	c := v.Cluster()
	if s.acme == nil {
		return later
	}
	newest, due := newestACMESecret(c), t.retryAt
	switch {
	case newest == nil && !needsACMESecret(v):
		return later
	case newest != nil && !s.acme.Lacks(newest):
		t.lacksSince = 0
		return later
	case newest != nil:
		t.lacksSince = cmp.Or(t.lacksSince, now)
		due = max(due, t.lacksSince.Add(lostSecretWait))
	}
	if now < due {
		return due
	}
	if err := s.proposeACMESecret(ctx, c); err != nil && ctx.Err() == nil {
		s.log.Warn("draw a secret for ACME clients", "err", err)
	}
	t.retryAt = now.Add(lifecycle.Milliseconds(taskRetry.Milliseconds()))
	return t.retryAt
}

// needsACMESecret reports whether an issuer offers ACME, or a mount exists. The secret also encrypts
// the logins of Vault's clients.
func needsACMESecret(v *state.View) bool {
	return len(v.Cluster().Settings.VaultMounts) > 0 || slices.ContainsFunc(v.Issuers(), func(i *lifecycle.Issuer) bool { return len(i.ACME) > 0 })
}

// proposeACMESecret generates the secret that follows the one in c, and commits its digest.
func (s *Service) proposeACMESecret(ctx context.Context, c *lifecycle.Cluster) error {
	digest, err := s.newACMESecret(Request{}, c, false)
	if err != nil {
		return err
	}
	_, err = s.proposeAs(ctx, systemActor, &command.RotateACMESecret{Digest: digest}, state.RefCluster(c))
	return err
}
