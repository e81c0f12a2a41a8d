package awskms

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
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

func (s *Store) identityAlias() string { return s.aliasPrefix() + identityName }

// isIdentityKey reports whether k was created as this node's identity key. It ignores the cluster
// ID, which changes with every failed attempt to create a cluster.
func (s *Store) isIdentityKey(k *key) bool {
	return k.description.Alias == s.identityAlias() && k.usage == types.KeyUsageTypeGenerateVerifyMac && k.origin == types.OriginTypeAwsKms
}

// IdentityKeys implements hsm.IdentityKeeper.
func (s *Store) IdentityKeys(ctx context.Context) ([][]byte, error) {
	if err := s.usable(ctx); err != nil {
		return nil, err
	}
	k, err := s.lookup(ctx, s.identityAlias())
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
	alias := s.identityAlias()
	created := func() string {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.creating[alias]
	}
	err := s.retryNewKey(ctx, func() bool { return created() != "" }, func() error {
		_, err := s.create(ctx, alias, identityName, types.KeySpecHmac256, types.KeyUsageTypeGenerateVerifyMac)
		if arn := created(); err != nil && arn != "" {
			return fmt.Errorf("this node created the identity key %s, but could not give it the alias %s: %w", arn, alias, err)
		}
		return err
	})
	if errors.Is(err, hsm.ErrExists) {
		if _, lookupErr := s.lookup(ctx, alias); !errors.Is(lookupErr, hsm.ErrNotFound) {
			return lookupErr
		}
	}
	return err
}

// checkNoSpareIdentityKey returns an error if a key without an alias claims to be this node's
// identity key. Creating another would add a billed key at every failed start. Using it is unsafe,
// because any principal that may create keys can write its description.
func (s *Store) checkNoSpareIdentityKey(ctx context.Context) error {
	alias := s.identityAlias()
	targets, err := s.listAliases(ctx)
	if err != nil {
		return err
	}
	if _, listed := targets[alias]; listed { // the listing can show it before a lookup does
		return fmt.Errorf("AWS KMS lists %s but does not resolve it yet, so retry in a few minutes: %w", alias, hsm.ErrNotVisible)
	}
	entries, err := s.listUnaliased(ctx, targets)
	if err != nil {
		return err
	}
	var spares []error
	for _, entry := range entries {
		k, err := s.describe(ctx, aws.ToString(entry.KeyArn))
		switch {
		case errors.Is(err, hsm.ErrDenied): // the key of another program
		case err != nil:
			return err
		case s.isIdentityKey(k) && k.enabled():
			spares = append(spares, fmt.Errorf("%[1]s is described as this node's identity key, but has no alias. "+
				"If an earlier start reported that it created this key, run `aws kms create-alias --region %[2]s --alias-name %[3]s --target-key-id %[1]s`. "+
				"Otherwise, unless a data directory is encrypted with it, run `aws kms schedule-key-deletion --region %[2]s --key-id %[1]s`",
				k.arn, s.client.Options().Region, alias))
		}
	}
	return errors.Join(spares...)
}

// retryNewKey retries a call that fails because a new key or its tag is not visible yet. Nothing
// else would retry for the commands that create an identity. A missing permission looks the same,
// so it logs the error for the operator who is waiting.
func (s *Store) retryNewKey(ctx context.Context, isNew func() bool, call func() error) error {
	const maxDelay = 5 * time.Second
	deadline := s.now().Add(consistencyWindow)
	for delay := 50 * time.Millisecond; ; delay = min(2*delay, maxDelay) {
		err := call()
		transient := errors.Is(err, hsm.ErrNotVisible) || errors.Is(err, hsm.ErrDenied) || errorCode(err) == codeInvalidState
		if !transient || !isNew() || s.now().After(deadline) {
			return err
		}
		if delay == maxDelay {
			s.log.Warn("waiting until AWS KMS accepts the new identity key; if this continues, check the IAM policy", "until", deadline, "err", err)
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(delay):
		}
	}
}
