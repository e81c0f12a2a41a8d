package awskms

import (
	"bytes"
	"context"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/chancery-project/chancery/authority/hsm"
)

// deletionDays is the longest waiting period of KMS. A key is not billed and cannot sign during it.
const deletionDays = 30

// Destroy implements hsm.KeyStore by scheduling the deletion. The alias stays until KMS deletes it
// with the key, so Find can report the date, and Inventory notices a canceled deletion.
func (s *Store) Destroy(ctx context.Context, id hsm.ObjectID, spki []byte) error {
	if err := s.usable(ctx); err != nil {
		return err
	}
	name := s.alias(id)
	s.mu.Lock()
	if arn, ok := s.orphans[id]; ok {
		name = arn
	}
	s.mu.Unlock()
	k, err := s.lookup(ctx, name)
	switch {
	case err != nil:
		return err
	case name == k.arn && s.isIdentityKey(k) && len(spki) == 0: // an orphan, which has no public key
	case s.otherCluster(k):
		return fmt.Errorf("%s belongs to the cluster %s: %w", k.arn, k.description.ClusterID, hsm.ErrMismatch)
	case name == k.arn && k.state == types.KeyStatePendingImport && bytes.Equal(k.spki, spki): // an orphan without key material
	case k.spki == nil || !bytes.Equal(k.spki, spki):
		return fmt.Errorf("%s does not show the expected public key: %w", k.arn, hsm.ErrMismatch)
	}
	if name == k.arn && k.origin == types.OriginTypeExternal {
		if s.recent(s.opened) {
			return fmt.Errorf("%s may have received an alias just before this node started, so retry in five minutes: %w", k.arn, hsm.ErrNotVisible)
		}
		if used, err := s.isImportInUse(ctx, k); err != nil {
			return err
		} else if used {
			return fmt.Errorf("%s is in use as %s: %w", k.arn, k.description.Alias, hsm.ErrMismatch)
		}
	}
	return s.scheduleDeletion(ctx, name, k)
}

// scheduleDeletion schedules the deletion of k, and caches that under name.
func (s *Store) scheduleDeletion(ctx context.Context, name string, k *key) error {
	out, err := send(ctx, s, s.client.ScheduleKeyDeletion, &kms.ScheduleKeyDeletionInput{KeyId: &k.arn, PendingWindowInDays: aws.Int32(deletionDays)})
	if err != nil {
		return err
	}
	destroyed := *k
	destroyed.state, destroyed.deletion = types.KeyStatePendingDeletion, aws.ToTime(out.DeletionDate)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys[name] = &cachedKey{key: &destroyed, destroyedAt: s.now()}
	return nil
}
