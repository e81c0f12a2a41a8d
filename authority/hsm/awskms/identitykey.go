package awskms

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/chancery-project/chancery/authority/hsm"
)

// KMS stores no data, so the identity encryption key is derived: it is the HMAC-SHA256 of
// identityMessage under a KMS key. Changing these constants makes existing identities unreadable.
const (
	identityName    = "identity"
	identityMessage = "chancery/identity-key/v1"
)

// identityTimeout limits the wait for a new identity key. It is shorter than consistencyWindow,
// because a missing permission looks the same and an operator is waiting.
const identityTimeout = time.Minute

// IdentityKeys implements hsm.IdentityKeeper.
func (s *Store) IdentityKeys(ctx context.Context) ([][]byte, error) {
	if err := s.usable(ctx); err != nil {
		return nil, err
	}
	k, err := s.lookup(ctx, s.aliasPrefix()+identityName)
	if errors.Is(err, hsm.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var mac []byte
	err = s.retryNewKey(ctx, func() bool { return s.recent(k.created) }, func() error {
		out, err := send(ctx, s, s.client.GenerateMac, &kms.GenerateMacInput{
			KeyId: &k.arn, MacAlgorithm: types.MacAlgorithmSpecHmacSha256, Message: []byte(identityMessage)})
		if err == nil {
			mac = out.Mac
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(mac) != hsm.IdentityKeySize {
		return nil, fmt.Errorf("%w: AWS KMS returned a MAC of %d bytes", hsm.ErrUnavailable, len(mac))
	}
	return [][]byte{mac}, nil
}

// CreateIdentityKey implements hsm.IdentityKeeper.
func (s *Store) CreateIdentityKey(ctx context.Context) error {
	if err := s.usable(ctx); err != nil {
		return err
	}
	alias := s.aliasPrefix() + identityName
	created := func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.creating[alias] != ""
	}
	err := s.retryNewKey(ctx, created, func() error {
		_, err := s.create(ctx, alias, identityName, types.KeySpecHmac256, types.KeyUsageTypeGenerateVerifyMac)
		return err
	})
	if errors.Is(err, hsm.ErrExists) {
		if _, lookupErr := s.lookup(ctx, alias); !errors.Is(lookupErr, hsm.ErrNotFound) {
			return lookupErr
		}
	}
	return err
}

// retryNewKey retries a call that fails because a new key or its tag is not visible yet. Nothing
// else would retry for the commands that create an identity.
func (s *Store) retryNewKey(ctx context.Context, isNew func() bool, call func() error) error {
	deadline := s.now().Add(identityTimeout)
	for delay := 50 * time.Millisecond; ; delay = min(2*delay, 5*time.Second) {
		err := call()
		transient := errors.Is(err, hsm.ErrNotVisible) || errors.Is(err, hsm.ErrDenied) || errorCode(err) == codeInvalidState
		if !transient || !isNew() || s.now().After(deadline) {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(delay):
		}
	}
}
