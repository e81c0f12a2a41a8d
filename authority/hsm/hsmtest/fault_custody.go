package hsmtest

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"fmt"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// The methods of hsm.Custodian that a Fault can disturb.
const (
	OpTransportKey        Op = "TransportKey"
	OpTransportKeys       Op = "TransportKeys"
	OpDestroyTransportKey Op = "DestroyTransportKey"
	OpDeal                Op = "Deal"
	OpReceive             Op = "Receive"
	OpLocate              Op = "Locate"
)

var _ hsm.Custodian = (*Fault)(nil)

func disturbCustodian[T any](ctx context.Context, f *Fault, op Op, call func(hsm.Custodian) (T, error)) (T, error) {
	return disturb(ctx, f, op, func() (zero T, _ error) {
		c, ok := f.inner.(hsm.Custodian)
		if !ok {
			return zero, hsm.ErrCannotWrap
		}
		return call(c)
	})
}

// TransportKey implements hsm.Custodian.
func (f *Fault) TransportKey(ctx context.Context, id hsm.ObjectID) ([]byte, error) {
	return disturbCustodian(ctx, f, OpTransportKey, func(c hsm.Custodian) ([]byte, error) { return c.TransportKey(ctx, id) })
}

// TransportKeys implements hsm.Custodian.
func (f *Fault) TransportKeys(ctx context.Context) ([]hsm.ObjectID, error) {
	return disturbCustodian(ctx, f, OpTransportKeys, func(c hsm.Custodian) ([]hsm.ObjectID, error) { return c.TransportKeys(ctx) })
}

// DestroyTransportKey implements hsm.Custodian.
func (f *Fault) DestroyTransportKey(ctx context.Context, id hsm.ObjectID) error {
	_, err := disturbCustodian(ctx, f, OpDestroyTransportKey, func(c hsm.Custodian) (struct{}, error) {
		return struct{}{}, c.DestroyTransportKey(ctx, id)
	})
	return err
}

// Deal implements hsm.Custodian.
func (f *Fault) Deal(ctx context.Context, spec hsm.Spec, recipients [][]byte) (hsm.Dealt, error) {
	return disturbCustodian(ctx, f, OpDeal, func(c hsm.Custodian) (hsm.Dealt, error) { return c.Deal(ctx, spec, recipients) })
}

// Receive implements hsm.Custodian.
func (f *Fault) Receive(ctx context.Context, d hsm.Delivery) (hsm.Object, error) {
	return disturbCustodian(ctx, f, OpReceive, func(c hsm.Custodian) (hsm.Object, error) { return c.Receive(ctx, d) })
}

// Plant simulates a non-extractable key that another tool created, so that adoption can be
// tested without a token. A nil key removes it.
func (f *Fault) Plant(locator hsm.Locator, key crypto.Signer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.planted[locator] = key
}

// plantedKey returns the planted key that ref selects, or nil if there is none.
func (f *Fault) plantedKey(ref hsm.Ref) (crypto.Signer, error) {
	f.mu.Lock()
	key := f.planted[ref.Locator]
	f.mu.Unlock()
	if key == nil {
		return nil, nil
	}
	if spki, err := hsm.MarshalSPKI(key.Public()); err != nil || !bytes.Equal(spki, ref.SPKI) {
		return nil, fmt.Errorf("%s: %w", ref.Locator, hsm.ErrMismatch)
	}
	return key, nil
}

// Locate implements hsm.Custodian.
func (f *Fault) Locate(ctx context.Context, ref hsm.Ref) (hsm.Object, error) {
	return disturbCustodian(ctx, f, OpLocate, func(c hsm.Custodian) (hsm.Object, error) {
		key, err := f.plantedKey(ref)
		if key == nil && err == nil {
			return c.Locate(ctx, ref)
		}
		return hsm.Object{SPKI: ref.SPKI, Attributes: hsm.Attributes{Sensitive: true, Sign: true}}, err
	})
}

// signInner signs with a planted key, or else with the wrapped store.
func (f *Fault) signInner(ctx context.Context, ref hsm.Ref, input []byte) ([]byte, error) {
	key, err := f.plantedKey(ref)
	if err != nil {
		return nil, err
	}
	if key == nil {
		return f.inner.Sign(ctx, ref, input)
	}
	var opts crypto.SignerOpts = crypto.SHA256
	switch ref.Alg {
	case lifecycle.ES384:
		opts = crypto.SHA384
	case lifecycle.EdDSA, lifecycle.MLDSA44, lifecycle.MLDSA65, lifecycle.MLDSA87:
		opts = crypto.Hash(0)
	case lifecycle.PS256:
		opts = &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash, Hash: crypto.SHA256}
	}
	return key.Sign(rand.Reader, input, opts)
}
