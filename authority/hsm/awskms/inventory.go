package awskms

import (
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-project/chancery/authority/hsm"
)

// parallelLookups limits the concurrent requests of an inventory.
const parallelLookups = 8

// Inventory implements hsm.KeyStore. It omits keys that are pending deletion.
func (s *Store) Inventory(ctx context.Context) ([]hsm.Object, error) {
	if err := s.usable(ctx); err != nil {
		return nil, err
	}
	targets, err := s.listAliases(ctx)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	for name, c := range s.keys { // the listing may lack recent aliases
		if _, listed := targets[name]; !listed && name != c.key.arn {
			targets[name] = keyID(c.key.arn)
		}
	}
	s.mu.Unlock()
	objects, err := s.aliased(ctx, slices.Sorted(maps.Keys(targets)))
	if err != nil {
		return nil, err
	}
	orphans, err := s.unaliased(ctx, targets)
	if err != nil {
		return nil, err
	}
	return append(objects, orphans...), nil
}

// listAliases returns the key ID of every alias in the account and region. KMS cannot filter them.
func (s *Store) listAliases(ctx context.Context) (map[string]string, error) {
	targets := map[string]string{}
	for pages := kms.NewListAliasesPaginator(s.client, &kms.ListAliasesInput{Limit: aws.Int32(100)}); pages.HasMorePages(); {
		page, err := nextPage(ctx, s, pages.NextPage)
		if err != nil {
			return nil, err
		}
		for _, a := range page.Aliases {
			targets[aws.ToString(a.AliasName)] = aws.ToString(a.TargetKeyId)
		}
	}
	return targets, nil
}

func nextPage[Out any](ctx context.Context, s *Store, next func(context.Context, ...func(*kms.Options)) (*Out, error)) (*Out, error) {
	return send(ctx, s, func(ctx context.Context, _ *struct{}, _ ...func(*kms.Options)) (*Out, error) { return next(ctx) }, nil)
}

// aliased looks up those aliases that name one of this node's key pairs.
func (s *Store) aliased(ctx context.Context, aliases []string) ([]hsm.Object, error) {
	found := make([]*hsm.Object, len(aliases))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelLookups)
	for i, alias := range aliases {
		id, ok := parseID(strings.TrimPrefix(alias, s.aliasPrefix()))
		if !ok || alias != s.alias(id) {
			continue
		}
		group.Go(func() error {
			switch k, err := s.lookup(ctx, alias); {
			case errors.Is(err, hsm.ErrNotFound):
			case err != nil:
				return err
			case s.otherCluster(k):
				s.log.Warn("ignoring an AWS KMS key of another cluster; give each cluster its own cluster.name", "alias", alias, "cluster_id", k.description.ClusterID)
			default:
				found[i] = new(k.object(id))
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	var objects []hsm.Object
	for _, o := range found {
		if o != nil {
			objects = append(objects, *o)
		}
	}
	return objects, nil
}

// otherCluster reports whether a cluster with the same name created the key. Such a key must not
// be offered for removal as an orphan. A node without a cluster sees every key in its namespace.
func (s *Store) otherCluster(k *key) bool {
	known := func(id string) bool { return id != "" && id != hsm.NoCluster }
	return known(s.clusterID) && known(k.description.ClusterID) && k.description.ClusterID != s.clusterID
}

// isKeyPair reports whether k was created as a key pair of this node.
func (s *Store) isKeyPair(k *key) bool {
	return k.signs() && strings.HasPrefix(k.description.Alias, s.aliasPrefix()) && !s.otherCluster(k)
}

// listUnaliased returns the keys in the account and region that are not among the targets of
// aliases.
func (s *Store) listUnaliased(ctx context.Context, targets map[string]string) ([]types.KeyListEntry, error) {
	hasAlias := map[string]bool{}
	for _, id := range targets {
		hasAlias[id] = true
	}
	var entries []types.KeyListEntry
	for pages := kms.NewListKeysPaginator(s.client, &kms.ListKeysInput{Limit: aws.Int32(1000)}); pages.HasMorePages(); {
		page, err := nextPage(ctx, s, pages.NextPage)
		if err != nil {
			return nil, err
		}
		entries = append(entries, page.Keys...)
	}
	return slices.DeleteFunc(entries, func(e types.KeyListEntry) bool { return hasAlias[aws.ToString(e.KeyId)] }), nil
}

// unaliased returns the keys that were created for this node and have no alias. Each gets its KMS
// key ID as its hsm.ObjectID, which Destroy accepts, but Find and Sign do not.
func (s *Store) unaliased(ctx context.Context, targets map[string]string) ([]hsm.Object, error) {
	entries, err := s.listUnaliased(ctx, targets)
	if err != nil {
		return nil, err
	}
	var objects []hsm.Object
	orphans := map[hsm.ObjectID]string{}
	for _, entry := range entries {
		kmsID := aws.ToString(entry.KeyId)
		id, ok := parseID(strings.ReplaceAll(kmsID, "-", ""))
		if !ok {
			continue
		}
		k, err := s.inspectUnaliased(ctx, aws.ToString(entry.KeyArn))
		if err != nil {
			return nil, err
		}
		if k == nil {
			continue
		}
		o := k.object(id)
		o.Label = "no alias: " + kmsID // not KEY/VERSION, so that no recovery selects it
		if s.isIdentityKey(k) {
			o.Label = hsm.IdentityKeyLabel
		}
		objects, orphans[id] = append(objects, o), k.arn
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orphans = orphans
	return objects, nil
}

// inspectUnaliased returns the key if it is an orphan of this node, and otherwise nil. A key of
// another program costs one request per process.
func (s *Store) inspectUnaliased(ctx context.Context, arn string) (*key, error) {
	s.mu.Lock()
	foreign := s.foreign[arn]
	s.mu.Unlock()
	if foreign {
		return nil, nil
	}
	k, err := s.describe(ctx, arn)
	if errors.Is(err, hsm.ErrDenied) || err == nil && !s.isIdentityKey(k) && !s.isKeyPair(k) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.foreign[arn] = true
		return nil, nil
	}
	if err == nil {
		if s.recent(k.created) { // its alias may be on the way
			return nil, nil
		}
		if used := s.cached(s.identityAlias()); used != nil && used.arn == arn { // its alias was moved or deleted
			return nil, nil
		}
		if used, err := s.isImportInUse(ctx, k); err != nil || used {
			return nil, err
		}
		if err = s.loadPublicKey(ctx, arn, k); err == nil {
			if k = s.record(arn, k); !k.pendingDeletion() {
				return k, nil
			}
		}
	}
	if errors.Is(err, hsm.ErrNotVisible) || errors.Is(err, hsm.ErrDenied) {
		return nil, nil
	}
	return nil, err
}

func parseID(text string) (hsm.ObjectID, bool) {
	raw, err := hex.DecodeString(text)
	if err != nil || len(raw) != len(hsm.ObjectID{}) {
		return hsm.ObjectID{}, false
	}
	return hsm.ObjectID(raw), true
}

func keyID(arn string) string { return arn[strings.LastIndexByte(arn, '/')+1:] }
