package awskms

import (
	"bytes"
	"context"
	"encoding/asn1"
	"encoding/json"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/chancery-project/chancery/authority/hsm"
)

// description is stored as JSON in the description of each key that Chancery creates.
type description struct {
	Label     string `json:"chancery_key"`
	ClusterID string `json:"cluster_id"`
	Alias     string `json:"alias"`
}

// key is what KMS reported about a key. It is not modified once it is cached.
type key struct {
	arn         string
	description description // zero if another tool created the key
	spki        []byte      // nil if the key does not sign, or was never seen enabled
	usage       types.KeyUsageType
	origin      types.OriginType
	state       types.KeyState
	created     time.Time
	deletion    time.Time
}

func newKey(m *types.KeyMetadata) (*key, error) {
	if m == nil || aws.ToString(m.Arn) == "" {
		return nil, fmt.Errorf("%w: the response of AWS KMS has no key ARN", hsm.ErrUnavailable)
	}
	k := &key{arn: *m.Arn, usage: m.KeyUsage, origin: m.Origin, state: m.KeyState,
		created: aws.ToTime(m.CreationDate), deletion: aws.ToTime(m.DeletionDate)}
	if json.Unmarshal([]byte(aws.ToString(m.Description)), &k.description) != nil || k.description.Label == "" {
		k.description = description{}
	}
	return k, nil
}

func (k *key) signs() bool { return k.usage == types.KeyUsageTypeSignVerify }

// enabled includes Updating, in which a multi-Region key keeps signing.
func (k *key) enabled() bool {
	return k.state == types.KeyStateEnabled || k.state == types.KeyStateUpdating
}

func (k *key) pendingDeletion() bool {
	return k.state == types.KeyStatePendingDeletion || k.state == types.KeyStatePendingReplicaDeletion
}

func (k *key) disabledReason() string {
	if k.enabled() {
		return ""
	}
	return fmt.Sprintf("AWS KMS key %s has the state %s", k.arn, k.state)
}

// object translates the key into the terms of PKCS#11. KMS never exports a private key, but a key
// with imported material has existed elsewhere.
func (k *key) object(id hsm.ObjectID) hsm.Object {
	generated := k.origin == types.OriginTypeAwsKms
	return hsm.Object{ID: id, Label: k.description.Label, SPKI: bytes.Clone(k.spki), Disabled: k.disabledReason(),
		Attributes: hsm.Attributes{Sensitive: true, Sign: k.signs(), Local: generated, AlwaysSensitive: generated, NeverExtractable: generated}}
}

// cachedKey is an entry of Store.keys. Store.mu guards its fields.
type cachedKey struct {
	key          *key
	missingSince time.Time // of the first "not found" since KMS last returned the key
	destroyedAt  time.Time // when this process scheduled the deletion
	importedAt   time.Time // when this process completed the import
}

func (s *Store) cached(name string) *key {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.keys[name]; c != nil {
		return c.key
	}
	return nil
}

// describe requests the metadata of a key by alias name or ARN.
func (s *Store) describe(ctx context.Context, name string) (*key, error) {
	out, err := send(ctx, s, s.client.DescribeKey, &kms.DescribeKeyInput{KeyId: &name}, inRegionOf(name))
	if err != nil {
		return nil, err
	}
	return newKey(out.KeyMetadata)
}

// lookup returns the current state of a key, and caches it. A key that is pending deletion is a
// *hsm.PendingDeletion. See the package comment for keys that KMS does not find.
func (s *Store) lookup(ctx context.Context, name string) (*key, error) {
	k, err := s.describe(ctx, name)
	switch {
	case errorCode(err) == codeNotFound:
		k, err = s.recordMissing(name)
	case err == nil:
		if err = s.loadPublicKey(ctx, name, k); err == nil {
			k = s.record(name, k)
		}
	}
	if err != nil {
		return nil, err
	}
	if k.pendingDeletion() {
		return nil, k.deletionError(name)
	}
	return k, nil
}

// deletionError is the error for a key that is pending deletion. A PendingDeletion is evidence of
// erasure, so it is not returned for an alias that was moved to an unrelated key.
func (k *key) deletionError(name string) error {
	if name != k.arn && name != k.description.Alias {
		return fmt.Errorf("%s refers to the unrelated key %s, which is pending deletion: %w", name, k.arn, hsm.ErrNotFound)
	}
	return &hsm.PendingDeletion{Name: k.arn, At: k.deletion}
}

// loadPublicKey sets k.spki. KMS only returns the public key of an enabled key.
func (s *Store) loadPublicKey(ctx context.Context, name string, k *key) error {
	if old := s.cached(name); old != nil && old.arn == k.arn {
		k.spki = old.spki
	}
	if k.spki != nil || !k.signs() || !k.enabled() {
		return nil
	}
	out, err := send(ctx, s, s.client.GetPublicKey, &kms.GetPublicKeyInput{KeyId: &k.arn}, inRegionOf(k.arn))
	if err != nil {
		return err
	}
	// A malformed response must not pass for another key, which Receive would delete.
	var spki struct{ Algorithm, PublicKey asn1.RawValue }
	if _, err := asn1.Unmarshal(out.PublicKey, &spki); err != nil {
		return fmt.Errorf("%w: AWS KMS returned an invalid public key for %s", hsm.ErrUnavailable, k.arn)
	}
	k.spki = out.PublicKey
	return nil
}

// record caches a response and returns the state to use. A stale response cannot revive a key that
// this process has just destroyed, or empty one that it has just imported.
func (s *Store) record(name string, k *key) *key {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := &cachedKey{key: k}
	if c := s.keys[name]; c != nil && c.key.arn == k.arn {
		predatesImport := k.state == types.KeyStatePendingImport && s.recent(c.importedAt)
		if predatesImport || s.recent(c.destroyedAt) {
			return c.key
		}
		entry.importedAt = c.importedAt
	}
	s.keys[name] = entry
	return k
}

func (s *Store) recordMissing(name string) (*key, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.keys[name]
	if c == nil && s.recent(s.opened) {
		return nil, fmt.Errorf("AWS KMS did not find %s: %w", name, hsm.ErrNotVisible)
	}
	if c != nil {
		if c.missingSince.IsZero() {
			c.missingSince = s.now()
		}
		if s.recent(c.missingSince) {
			return c.key, nil
		}
		delete(s.keys, name)
	}
	return nil, fmt.Errorf("AWS KMS did not find %s: %w", name, hsm.ErrNotFound)
}

// recent reports whether a change at time t may still be invisible.
func (s *Store) recent(t time.Time) bool { return s.now().Sub(t) < consistencyWindow }

// Find implements hsm.KeyStore.
func (s *Store) Find(ctx context.Context, id hsm.ObjectID) (hsm.Object, error) {
	if err := s.usable(ctx); err != nil {
		return hsm.Object{}, err
	}
	k, err := s.lookup(ctx, s.alias(id))
	if err != nil {
		return hsm.Object{}, err
	}
	return k.object(id), nil
}
