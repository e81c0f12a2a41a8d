package awskms

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// tagKey is the tag that IAM policies select a node's keys by. Its value is the namespace.
const tagKey = "chancery"

var rsaSpecs = map[int]types.KeySpec{2048: types.KeySpecRsa2048, 3072: types.KeySpecRsa3072, 4096: types.KeySpecRsa4096}

func keySpec(alg lifecycle.Algorithm, bits int) (types.KeySpec, error) {
	switch {
	case alg == lifecycle.ES256 && bits == 0:
		return types.KeySpecEccNistP256, nil
	case alg == lifecycle.ES384 && bits == 0:
		return types.KeySpecEccNistP384, nil
	case alg == lifecycle.EdDSA && bits == 0:
		return types.KeySpecEccNistEdwards25519, nil
	case alg == lifecycle.MLDSA44 && bits == 0:
		return types.KeySpecMlDsa44, nil
	case alg == lifecycle.MLDSA65 && bits == 0:
		return types.KeySpecMlDsa65, nil
	case alg == lifecycle.MLDSA87 && bits == 0:
		return types.KeySpecMlDsa87, nil
	case alg.IsRSA() && rsaSpecs[bits] != "":
		return rsaSpecs[bits], nil
	}
	return "", fmt.Errorf("AWS KMS has no key spec for %q with %d bits: %w", alg, bits, hsm.ErrUnsupported)
}

// Check implements hsm.KeyStore.
func (s *Store) Check(alg lifecycle.Algorithm, bits int) error {
	_, err := keySpec(alg, bits)
	return err
}

// Generate implements hsm.KeyStore. It does not wait for a new key to become visible. The caller
// retries, and the retry continues with the same key.
func (s *Store) Generate(ctx context.Context, spec hsm.Spec) (hsm.Object, error) {
	kmsSpec, err := keySpec(spec.Alg, spec.Bits)
	if err != nil {
		return hsm.Object{}, err
	}
	if err := s.usable(ctx); err != nil {
		return hsm.Object{}, err
	}
	k, err := s.create(ctx, s.alias(spec.ID), spec.Label, kmsSpec, types.KeyUsageTypeSignVerify)
	if err != nil {
		return hsm.Object{}, err
	}
	return k.object(spec.ID), nil
}

// create creates a key and its alias. KMS rejects a duplicate alias, so at most one key gets it.
func (s *Store) create(ctx context.Context, alias, label string, spec types.KeySpec, usage types.KeyUsageType) (*key, error) {
	k, err := s.unfinished(ctx, alias)
	if err != nil {
		return nil, err
	}
	if k == nil {
		if err := s.checkAliasFree(ctx, alias); err != nil {
			return nil, err
		}
		if alias == s.identityAlias() {
			if err := s.checkNoSpareIdentityKey(ctx); err != nil {
				return nil, err
			}
		}
		if k, err = s.createKey(ctx, description{Label: label, ClusterID: s.clusterID, Alias: alias}, spec, usage, types.OriginTypeAwsKms); err != nil {
			return nil, err
		}
	}
	if err := s.loadPublicKey(ctx, alias, k); err != nil {
		return nil, err
	}
	err = s.createAlias(ctx, alias, k)
	if err == nil || errors.Is(err, hsm.ErrExists) {
		s.mu.Lock()
		delete(s.creating, alias)
		s.mu.Unlock()
	}
	if err != nil {
		return nil, err
	}
	return s.record(alias, k), nil
}

// createAlias returns hsm.ErrExists if another key has the alias.
func (s *Store) createAlias(ctx context.Context, alias string, k *key) error {
	_, err := send(ctx, s, s.client.CreateAlias, &kms.CreateAliasInput{AliasName: &alias, TargetKeyId: &k.arn})
	if errorCode(err) == codeAlreadyExists { // an earlier attempt may have lost its response
		var owner *key
		if owner, err = s.describe(ctx, alias); err == nil && owner.arn != k.arn {
			err = fmt.Errorf("%s refers to %s: %w", alias, owner.arn, hsm.ErrExists)
		}
	}
	return err
}

// unfinished returns the key that an earlier call of this process created for the alias, or nil.
func (s *Store) unfinished(ctx context.Context, alias string) (*key, error) {
	s.mu.Lock()
	arn := s.creating[alias]
	s.mu.Unlock()
	if arn == "" {
		return nil, nil
	}
	k, err := s.describe(ctx, arn)
	if err != nil || k.pendingDeletion() {
		return nil, err
	}
	return k, nil
}

func (s *Store) checkAliasFree(ctx context.Context, alias string) error {
	k, err := s.describe(ctx, alias)
	if errorCode(err) == codeNotFound {
		if k = s.cached(alias); k == nil || k.pendingDeletion() {
			return nil
		}
	} else if err != nil {
		return err
	}
	if k.pendingDeletion() {
		return fmt.Errorf("%w, but is pending deletion. To create a new one, run: aws kms delete-alias --alias-name %s", hsm.ErrExists, alias)
	}
	return fmt.Errorf("%s refers to %s: %w", alias, k.arn, hsm.ErrExists)
}

func (s *Store) createKey(ctx context.Context, d description, spec types.KeySpec, usage types.KeyUsageType, origin types.OriginType) (*key, error) {
	text, err := json.Marshal(d)
	if err != nil {
		return nil, err
	}
	out, err := send(ctx, s, s.client.CreateKey, &kms.CreateKeyInput{
		KeySpec: spec, KeyUsage: usage, Origin: origin, Description: aws.String(string(text)),
		Tags: []types.Tag{{TagKey: aws.String(tagKey), TagValue: &s.config.Namespace}},
	}, func(o *kms.Options) { o.Retryer = aws.NopRetryer{} }) // each attempt could create a key
	if code := errorCode(err); code == codeValidation || code == codeUnsupported {
		return nil, fmt.Errorf("%w: %s", hsm.ErrUnsupported, err.Error())
	} else if err != nil {
		return nil, err
	}
	k, err := newKey(out.KeyMetadata)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.creating[d.Alias] = k.arn
	s.mu.Unlock()
	s.log.Info("created an AWS KMS key", "arn", k.arn, "alias", d.Alias, "label", d.Label)
	return k, nil
}
