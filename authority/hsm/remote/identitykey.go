//go:build unix

package remote

import (
	"context"

	"github.com/chancery-project/chancery/authority/hsm"
)

var _ hsm.IdentityKeeper = (*Store)(nil)

// IdentityKeys implements hsm.IdentityKeeper.
func (s *Store) IdentityKeys(ctx context.Context) ([][]byte, error) {
	out, err := s.ask(ctx, kindIdentityKeys, request{})
	return out.IdentityKeys, err
}

// CreateIdentityKey implements hsm.IdentityKeeper.
func (s *Store) CreateIdentityKey(ctx context.Context) error {
	_, err := s.ask(ctx, kindCreateIdentityKey, request{})
	return err
}

func (s *server) callIdentityKeeper(j *job, out *result) (err error) {
	keeper, ok := s.store.(hsm.IdentityKeeper)
	if !ok {
		return hsm.ErrNoNotes
	}
	if j.kind == kindCreateIdentityKey {
		return keeper.CreateIdentityKey(j.ctx)
	}
	out.IdentityKeys, err = keeper.IdentityKeys(j.ctx)
	return err
}
