package awskms

import (
	"context"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/authority/hsm"
)

// Locate implements hsm.Custodian.
func (s *Store) Locate(ctx context.Context, ref hsm.Ref) (hsm.Object, error) {
	if err := s.usable(ctx); err != nil {
		return hsm.Object{}, err
	}
	arn, err := s.adoptedARN(ref.Locator)
	if err != nil {
		return hsm.Object{}, err
	}
	k, err := s.lookup(ctx, arn)
	if err != nil {
		return hsm.Object{}, err
	}
	if err := k.checkAdoptable(); err != nil {
		return hsm.Object{}, err
	}
	if err := k.match(ref); err != nil {
		return hsm.Object{}, err
	}
	return k.object(hsm.ObjectID{}), nil
}

// adoptedARN returns the ARN under which this node uses an adopted key. For a multi-Region key,
// that is the replica in the node's own region.
func (s *Store) adoptedARN(locator hsm.Locator) (string, error) {
	arn, err := locator.KeyARN()
	switch {
	case err != nil:
		return "", fmt.Errorf("%w: %w", hsm.ErrNotAdoptable, err)
	case arn.MultiRegion():
		return strings.Replace(string(locator), ":"+arn.Region+":", ":"+s.config.Region+":", 1), nil
	case arn.Region != s.config.Region && s.config.Endpoint != "":
		return "", fmt.Errorf("%w: the key is in %s, but keystore.endpoint serves %s", hsm.ErrNotAdoptable, arn.Region, s.config.Region)
	}
	return string(locator), nil
}

func (k *key) checkAdoptable() error {
	switch {
	case k.description.Label != "":
		return fmt.Errorf("%w: Chancery created %s for %s and may delete it", hsm.ErrNotAdoptable, k.arn, k.description.Label)
	case !k.signs():
		return fmt.Errorf("%w: the key usage of %s must be SIGN_VERIFY, got %s", hsm.ErrNotAdoptable, k.arn, k.usage)
	case !k.enabled():
		return fmt.Errorf("%w: %s", hsm.ErrNotAdoptable, k.disabledReason())
	}
	return nil
}
