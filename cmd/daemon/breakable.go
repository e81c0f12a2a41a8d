//go:build chancery_faults && linux

package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/fault"
)

// breakable lets tests delay, stop, break and falsify the key store.
func breakable(s hsm.KeyStore) hsm.KeyStore {
	if c, ok := s.(hsm.Custodian); ok {
		return breakableCustodian{&breakableStore{s}, c}
	}
	return &breakableStore{s}
}

type breakableCustodian struct {
	*breakableStore
	hsm.Custodian
}

// TransportKeyFor implements hsm.Importer, which the wrapper would otherwise hide.
func (b breakableCustodian) TransportKeyFor(ctx context.Context, spec hsm.Spec) ([]byte, error) {
	return hsm.TransportKeyFor(ctx, b.Custodian, spec)
}

// breakableStore passes calls to the key store, unless a test orders something else.
type breakableStore struct{ hsm.KeyStore }

// Sign can be slow, fail or return a wrong signature. (fault.SignInHSM is in the drivers.)
func (b *breakableStore) Sign(ctx context.Context, ref hsm.Ref, input []byte) ([]byte, error) {
	o := fault.Take(fault.KeyStoreSign)
	switch o.Do {
	case fault.Fail:
		return nil, fmt.Errorf("%w: by order of the laboratory", hsm.ErrUnavailable)
	case fault.Sleep: // a slow device does not notice that the caller has left
		time.Sleep(time.Duration(o.MS) * time.Millisecond)
	}
	sig, err := b.KeyStore.Sign(ctx, ref, input)
	if err == nil && o.Do == fault.Wrong {
		sig[len(sig)-1] ^= 1
	}
	return sig, err
}

// Health can be that of a missing device or of another token.
func (b *breakableStore) Health() hsm.Health {
	h := b.KeyStore.Health()
	switch fault.Take(fault.KeyStoreState).Do {
	case fault.Fail:
		h.OK, h.Why = false, "the device is gone by order of the laboratory"
	case fault.Wrong:
		h.Serial += "-another"
	}
	return h
}
