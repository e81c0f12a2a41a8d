// Package vaultlogin issues, verifies, renews and revokes the logins of Vault's clients.
//
// A login is a credential, encrypted with a key that derives from the secret which the nodes share for
// ACME. Issuing one therefore stores nothing. A login grants nothing by itself: the API authenticates
// the credential inside it on every request. Vault's clients keep their token after a renewal, so
// renewals are in the replicated state, beside revocations.
//
// Threat model: the holder of a login must not learn its credential, or use it after it has expired or
// was revoked. Nodes are trusted with the credential, because they see it at the login anyway. All
// logins become invalid when the secret is revoked, as after the removal of a compromised node, and in
// a new epoch, whose state may lack revocations.
package vaultlogin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// The reasons for which a login is rejected. Each wraps ErrInvalid.
var (
	ErrInvalid = errors.New("the login is not valid")

	errUnknown = fmt.Errorf("%w: it is unknown, or predates a recovery or the revocation of the cluster's secret", ErrInvalid)
	errExpired = fmt.Errorf("%w: it has expired", ErrInvalid)
	errRevoked = fmt.Errorf("%w: it was revoked", ErrInvalid)
)

const (
	// secretTimeout is how long a request waits for a new secret to reach this node.
	secretTimeout = 3 * time.Second
	secretPoll    = 20 * time.Millisecond

	// fenceTimeout is how long a revocation waits for the other nodes. It is longer than any lease.
	fenceTimeout = 20 * time.Second

	// minExtension is the smallest gain for which a renewal is stored. Vault's agent renews a login as
	// soon as it has it.
	minExtension = lifecycle.Second
)

// Service serves the logins on one node. All fields are required.
type Service struct {
	Ledger ledger.Ledger
	Lease  ledger.Lease
	Clock  func() time.Time

	// Secrets returns the accepted secrets, the one for new logins first, or a *ledger.MissingKeyError.
	Secrets func() ([][]byte, error)
	// CreateSecret has the leader create the cluster's first secret.
	CreateSecret func(context.Context) error
	// Propose has the leader propose a command.
	Propose func(context.Context, command.Body) (state.Outcome, error)
}

// A Login is the content of a token.
type Login struct {
	command.VaultLogin
	Credential string // an API token or a JWT
}

// now is never before the cluster's time, by which expired revocations are deleted.
func (s *Service) now(v *state.View) lifecycle.Instant {
	return max(lifecycle.Instant(s.Clock().UnixMilli()), v.Clock())
}

// Issue returns a new login and its token. The caller has authenticated credential as principal.
func (s *Service) Issue(ctx context.Context, principal, credential string) (login *Login, token string, err error) {
	if s.Ledger.View().Cluster().ACMESecret == nil {
		if err := s.CreateSecret(ctx); err != nil {
			return nil, "", fmt.Errorf("create the secret for logins: %w", err)
		}
	}
	secrets, err := s.awaitSecrets(ctx)
	if err != nil {
		return nil, "", err
	}
	v := s.Ledger.View()
	h := newHeader(v.Position())
	login = &Login{Credential: credential,
		VaultLogin: command.VaultLogin{Principal: principal, ID: h.id, FirstExpiry: s.now(v).Add(lifecycle.VaultLoginTTL)}}
	token, err = seal(secrets[0], v.Cluster().ID, h, login)
	return login, token, err
}

// Verify returns the login in a token. It does not authenticate the login's credential.
func (s *Service) Verify(ctx context.Context, token string) (*Login, error) {
	h, ciphertext, ok := parse(token)
	if !ok || h.epoch != s.Ledger.View().Position().Epoch {
		return nil, errUnknown
	}
	// The node that issued the login may be ahead of this one.
	snap, err := s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Stale, MinEpoch: h.epoch, MinIndex: h.index})
	if err != nil {
		return nil, err
	}
	cluster := snap.Cluster()
	if cluster == nil || cluster.ACMESecret == nil {
		return nil, errUnknown
	}
	secrets, err := s.awaitSecrets(ctx)
	if err != nil {
		return nil, err
	}
	login := open(secrets, cluster.ID, h, ciphertext)
	if login == nil {
		return nil, errUnknown
	}
	v, err := s.fencedView(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := s.expiry(v, login); err != nil {
		return nil, err
	}
	return login, nil
}

// fencedView returns a state that contains every revocation whose fence is complete. A fence waits only
// for the nodes that hold a lease, so any other node must ask the leader.
func (s *Service) fencedView(ctx context.Context) (*state.View, error) {
	if v := s.Ledger.View(); s.Lease.Usable(v) == nil {
		return v, nil
	}
	snap, err := s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	return snap.View, err
}

// Expiry returns when a verified login expires. It fails if the login has become invalid since.
func (s *Service) Expiry(login *Login) (lifecycle.Instant, error) {
	return s.expiry(s.Ledger.View(), login)
}

func (s *Service) expiry(v *state.View, login *Login) (lifecycle.Instant, error) {
	at := v.VaultLoginExpiry(login.VaultLogin)
	switch {
	case at == 0:
		return 0, errRevoked
	case at <= s.now(v):
		return 0, errExpired
	}
	return at, nil
}

// Renew extends a verified login, unless its credential expires first or the cluster has no room for
// the renewal. Expiry returns the result.
func (s *Service) Renew(ctx context.Context, login *Login, credentialExpiry lifecycle.Instant) error {
	v := s.Ledger.View()
	current, err := s.expiry(v, login)
	if err != nil {
		return err
	}
	if min(s.now(v).Add(lifecycle.VaultLoginTTL), credentialExpiry) < current.Add(minExtension) {
		return nil
	}
	o, err := s.Propose(ctx, &command.RenewVaultLogin{Login: login.VaultLogin})
	if err != nil {
		return fmt.Errorf("renew the login: %w", err)
	}
	_, err = s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Stale, MinIndex: o.Index})
	return err
}

// Revoke revokes a verified login, and returns when no node accepts it.
func (s *Service) Revoke(ctx context.Context, login *Login) error {
	o, err := s.Propose(ctx, &command.RevokeVaultLogin{Login: login.VaultLogin})
	if err != nil {
		return fmt.Errorf("revoke the login: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	for {
		v := s.Ledger.View()
		if f := v.Fence(o.Index); f != nil && f.FencedAt != 0 {
			return nil
		}
		select {
		case <-s.Ledger.Changed(v.Position().Index):
		case <-ctx.Done():
			return fmt.Errorf("%w: the login is revoked, but not every node has confirmed it", ledger.ErrIndeterminate)
		}
	}
}

// awaitSecrets returns the secrets once this node has fetched the newest from another node.
func (s *Service) awaitSecrets(ctx context.Context) ([][]byte, error) {
	deadline := time.Now().Add(secretTimeout)
	for {
		secrets, err := s.Secrets()
		if _, missing := errors.AsType[*ledger.MissingKeyError](err); !missing || time.Now().After(deadline) {
			return secrets, err
		}
		select {
		case <-time.After(secretPoll):
		case <-ctx.Done():
			return nil, err
		}
	}
}
