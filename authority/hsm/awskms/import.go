package awskms

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TransportKey implements hsm.Custodian. It always fails; use TransportKeyFor.
func (s *Store) TransportKey(context.Context, hsm.ObjectID) ([]byte, error) {
	return nil, fmt.Errorf("%w: AWS KMS needs the key's algorithm first, so call hsm.TransportKeyFor", hsm.ErrCannotWrap)
}

// Deal implements hsm.Custodian. It always fails.
func (s *Store) Deal(context.Context, hsm.Spec, [][]byte) (hsm.Dealt, error) {
	return hsm.Dealt{}, fmt.Errorf("%w: AWS KMS does not export keys", hsm.ErrCannotWrap)
}

// TransportKeyFor implements hsm.Importer. Like Generate, it does not wait for a new KMS key to
// become visible, and a retry continues with the same one.
func (s *Store) TransportKeyFor(ctx context.Context, spec hsm.Spec) ([]byte, error) {
	kmsSpec, err := keySpec(spec.Alg, spec.Bits)
	switch {
	case err != nil:
		return nil, err
	case spec.Alg == lifecycle.EdDSA || spec.Alg.IsMLDSA():
		return nil, fmt.Errorf("%w: the awskms driver imports only ECDSA and RSA keys", hsm.ErrCannotWrap)
	case s.imports == "":
		return nil, fmt.Errorf("%w: the awskms driver has no directory for import tokens", hsm.ErrCannotWrap)
	}
	s.importMu.Lock()
	defer s.importMu.Unlock()
	if err := s.usable(ctx); err != nil {
		return nil, err
	}
	if err := s.checkNotReceived(ctx, s.alias(spec.ID)); err != nil {
		return nil, err
	}
	p, err := s.imports.load(spec.ID)
	if err == nil && p == nil {
		p, err = s.beginImport(ctx, spec, kmsSpec)
	}
	if err != nil {
		return nil, err
	}
	if p.KeySpec != kmsSpec || p.Label != spec.Label {
		return nil, fmt.Errorf("%w: %s awaits another key, %s", hsm.ErrCannotWrap, p.ARN, p.Label)
	}
	if !s.now().Before(p.Expires) {
		if err := s.fetchImportParameters(ctx, spec.ID, p); err != nil {
			return nil, err
		}
	}
	return p.TransportKey, nil
}

// checkNotReceived returns hsm.ErrExists if a usable key has the alias. A former holder reuses its
// ID, so an unusable copy may have it too. Only the operator can decide what happens to that one.
func (s *Store) checkNotReceived(ctx context.Context, alias string) error {
	k, err := s.describe(ctx, alias)
	if errorCode(err) == codeNotFound {
		k = s.cached(alias)
		if k == nil || !k.enabled() {
			return nil
		}
	} else if err != nil {
		return err
	}
	if k.enabled() {
		return fmt.Errorf("%s refers to %s: %w", alias, k.arn, hsm.ErrExists)
	}
	s.record(alias, k)
	return fmt.Errorf("%w: an earlier copy is %s; enable it, or run: aws kms delete-alias --alias-name %s", hsm.ErrCannotWrap, k.state, alias)
}

// beginImport creates a KMS key without key material.
func (s *Store) beginImport(ctx context.Context, spec hsm.Spec, kmsSpec types.KeySpec) (*pendingImport, error) {
	alias := s.alias(spec.ID)
	k, err := s.unfinished(ctx, alias) // a full disk must not add a billed key at every retry
	if err == nil && k == nil {
		d := description{Label: spec.Label, ClusterID: s.clusterID, Alias: alias}
		k, err = s.createKey(ctx, d, kmsSpec, types.KeyUsageTypeSignVerify, types.OriginTypeExternal)
	}
	if errors.Is(err, hsm.ErrUnsupported) {
		return nil, fmt.Errorf("%w: %w", hsm.ErrCannotWrap, err)
	} else if err != nil {
		return nil, err
	}
	s.record(k.arn, k)
	p := &pendingImport{ARN: k.arn, KeySpec: kmsSpec, Label: k.description.Label}
	if err := s.imports.save(spec.ID, p); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.creating, alias)
	return p, nil
}

func (s *Store) fetchImportParameters(ctx context.Context, id hsm.ObjectID, p *pendingImport) error {
	k, err := s.lookup(ctx, p.ARN)
	if err != nil {
		return err
	}
	out, err := send(ctx, s, s.client.GetParametersForImport, &kms.GetParametersForImportInput{
		KeyId:             &p.ARN,
		WrappingAlgorithm: types.AlgorithmSpecRsaAesKeyWrapSha1,
		WrappingKeySpec:   types.WrappingKeySpecRsa3072,
	})
	switch code := errorCode(err); {
	case code == codeValidation || code == codeUnsupported: // as in the China Regions
		return fmt.Errorf("%w: %s", hsm.ErrCannotWrap, err.Error())
	case code == codeAccessDenied && !s.recent(k.created): // until then, IAM may not see the key's tag
		return fmt.Errorf("%w: allow kms:GetParametersForImport and kms:ImportKeyMaterial: %w", hsm.ErrCannotWrap, err)
	case err != nil:
		return err
	}
	if _, err := envelope.ParseRecipient(out.PublicKey); err != nil || len(out.ImportToken) == 0 || out.ParametersValidTo == nil {
		return fmt.Errorf("%w: AWS KMS returned invalid import parameters", hsm.ErrUnavailable)
	}
	p.TransportKey, p.Token, p.Expires = out.PublicKey, out.ImportToken, aws.ToTime(out.ParametersValidTo)
	return s.imports.save(id, p)
}

// TransportKeys implements hsm.Custodian.
func (s *Store) TransportKeys(ctx context.Context) ([]hsm.ObjectID, error) {
	if err := s.usable(ctx); err != nil {
		return nil, err
	}
	return s.imports.list()
}

// Receive implements hsm.Custodian.
func (s *Store) Receive(ctx context.Context, d hsm.Delivery) (hsm.Object, error) {
	s.importMu.Lock()
	defer s.importMu.Unlock()
	if err := s.usable(ctx); err != nil {
		return hsm.Object{}, err
	}
	p, err := s.imports.load(d.Spec.ID)
	if err != nil {
		return hsm.Object{}, err
	}
	if p != nil {
		if err := s.completeImport(ctx, d, p); err != nil {
			return hsm.Object{}, err
		}
	}
	o, err := s.Find(ctx, d.Spec.ID)
	switch {
	case err != nil:
		return hsm.Object{}, err
	case o.Disabled != "":
		return hsm.Object{}, fmt.Errorf("%s: %w", o.Disabled, hsm.ErrUnavailable)
	case !bytes.Equal(o.SPKI, d.SPKI):
		return hsm.Object{}, fmt.Errorf("%s has a different public key: %w", s.alias(o.ID), hsm.ErrExists)
	}
	return o, nil
}

// completeImport imports the envelope, and ends the import once KMS shows which key it contained.
func (s *Store) completeImport(ctx context.Context, d hsm.Delivery, p *pendingImport) error {
	k, err := s.lookup(ctx, p.ARN)
	if err == nil && k.state == types.KeyStatePendingImport {
		if err := s.importKeyMaterial(ctx, p, d.Envelope); err != nil {
			return err
		}
		k, err = s.lookup(ctx, p.ARN)
	}
	switch {
	case err != nil:
		return err
	case !k.enabled(): // the import may not be visible yet
		return fmt.Errorf("%s: %w", k.disabledReason(), hsm.ErrUnavailable)
	case !bytes.Equal(k.spki, d.SPKI): // KMS never accepts other material for this key
		if err := s.endImport(ctx, d.Spec.ID, p); err != nil {
			return err
		}
		return fmt.Errorf("the envelope contains a different key: %w", hsm.ErrMismatch)
	}
	p.Verified = true
	if err := s.imports.save(d.Spec.ID, p); err != nil {
		return err
	}
	return s.endImport(ctx, d.Spec.ID, p)
}

// importKeyMaterial is safe to retry, because KMS accepts the same material again.
func (s *Store) importKeyMaterial(ctx context.Context, p *pendingImport, sealed []byte) error {
	recipient, err := envelope.ParseRecipient(p.TransportKey)
	if err != nil {
		return fmt.Errorf("transport key: %w", hsm.ErrNotFound)
	}
	if _, _, err := envelope.Split(recipient, sealed); err != nil {
		return err
	}
	_, err = send(ctx, s, s.client.ImportKeyMaterial, &kms.ImportKeyMaterialInput{
		KeyId:                &p.ARN,
		ImportToken:          p.Token,
		EncryptedKeyMaterial: sealed,
		ExpirationModel:      types.ExpirationModelTypeKeyMaterialDoesNotExpire,
	})
	switch errorCode(err) {
	case codeExpiredImportToken:
		return fmt.Errorf("%w: its transport key expired at %s; start again with chancery ceremony request or chancery key share",
			hsm.ErrCannotWrap, p.Expires.UTC().Format(time.RFC3339))
	case codeInvalidCiphertext:
		return fmt.Errorf("%w: %s", hsm.ErrEnvelope, err.Error())
	case codeIncorrectKeyMaterial, codeInvalidImportToken, codeUnsupported, codeValidation:
		return fmt.Errorf("%w: %s", hsm.ErrCannotWrap, err.Error())
	}
	return err
}

// DestroyTransportKey implements hsm.Custodian. If Receive has already verified the key pair, it
// remains for Find and Destroy.
func (s *Store) DestroyTransportKey(ctx context.Context, id hsm.ObjectID) error {
	s.importMu.Lock()
	defer s.importMu.Unlock()
	if err := s.usable(ctx); err != nil {
		return err
	}
	p, err := s.imports.load(id)
	if errors.Is(err, hsm.ErrCorrupt) { // Inventory reports its KMS key as an orphan
		return s.imports.remove(id)
	}
	if err != nil || p == nil {
		return err
	}
	return s.endImport(ctx, id, p)
}

// endImport aliases the KMS key if it is verified, and otherwise schedules its deletion. It removes
// the file last, so that a retry can continue.
func (s *Store) endImport(ctx context.Context, id hsm.ObjectID, p *pendingImport) error {
	alias := s.alias(id)
	k, err := s.lookup(ctx, p.ARN)
	switch {
	case errors.Is(err, hsm.ErrNotFound):
		return s.imports.remove(id)
	case err != nil:
		return err
	case k.description.Alias != alias || s.otherCluster(k):
		s.log.Warn("ignoring the import of another node or cluster", "arn", k.arn, "alias", k.description.Alias)
	case p.Verified:
		err = s.aliasImported(ctx, alias, k)
	default:
		err = s.discardImported(ctx, k)
	}
	if err != nil {
		return err
	}
	return s.imports.remove(id)
}

func (s *Store) aliasImported(ctx context.Context, alias string, k *key) error {
	err := s.createAlias(ctx, alias, k)
	if errors.Is(err, hsm.ErrExists) { // an earlier copy has become visible
		return s.discardImported(ctx, k)
	} else if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.keys, k.arn)
	s.keys[alias] = &cachedKey{key: k, importedAt: s.now()}
	return nil
}

// discardImported schedules the deletion of k, unless it has its alias. The file of a key in use
// can return with an older copy of the data directory.
func (s *Store) discardImported(ctx context.Context, k *key) error {
	if aliased, err := s.hasAlias(ctx, k); err != nil || aliased {
		return err
	}
	return s.scheduleDeletion(ctx, k.arn, k)
}

// hasAlias reports whether the alias in the description of k refers to k.
func (s *Store) hasAlias(ctx context.Context, k *key) (bool, error) {
	owner, err := s.describe(ctx, k.description.Alias)
	if errorCode(err) == codeNotFound {
		owner = s.cached(k.description.Alias)
	} else if err != nil {
		return false, err
	}
	return owner != nil && owner.arn == k.arn, nil
}

// isImportInUse reports whether k belongs to a pending or completed import. Such a key gets its alias
// up to a day after its creation, so its age does not show that it is an orphan.
func (s *Store) isImportInUse(ctx context.Context, k *key) (bool, error) {
	id, ok := parseID(strings.TrimPrefix(k.description.Alias, s.aliasPrefix()))
	if !ok || k.origin != types.OriginTypeExternal || k.pendingDeletion() {
		return false, nil
	}
	p, err := s.imports.load(id) // first, because a concurrent Receive removes the file last
	if err != nil && !errors.Is(err, hsm.ErrCorrupt) {
		return false, err
	}
	if p != nil && p.ARN == k.arn {
		return true, nil
	}
	return s.hasAlias(ctx, k)
}
