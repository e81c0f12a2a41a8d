//go:build unix

package remote

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/authority/hsm"
)

var _ hsm.Custodian = (*Store)(nil)

// TransportKey implements hsm.Custodian.
func (s *Store) TransportKey(ctx context.Context, id hsm.ObjectID) ([]byte, error) {
	out, err := s.ask(ctx, kindTransportKey, request{ID: id})
	return out.TransportKey, err
}

// TransportKeys implements hsm.Custodian.
func (s *Store) TransportKeys(ctx context.Context) ([]hsm.ObjectID, error) {
	out, err := s.ask(ctx, kindTransportKeys, request{})
	return out.IDs, err
}

// DestroyTransportKey implements hsm.Custodian.
func (s *Store) DestroyTransportKey(ctx context.Context, id hsm.ObjectID) error {
	_, err := s.ask(ctx, kindDestroyTransportKey, request{ID: id})
	return err
}

// Deal implements hsm.Custodian.
func (s *Store) Deal(ctx context.Context, spec hsm.Spec, recipients [][]byte) (hsm.Dealt, error) {
	out, err := s.ask(ctx, kindDeal, request{Alg: spec.Alg, Bits: spec.Bits, Recipients: recipients})
	if n := len(out.Dealt.Envelopes); err == nil && n != len(recipients) {
		return hsm.Dealt{}, fmt.Errorf("%w: %w: %d envelopes for %d recipients", hsm.ErrUnavailable, errFrame, n, len(recipients))
	}
	return out.Dealt, err
}

// Receive implements hsm.Custodian.
func (s *Store) Receive(ctx context.Context, d hsm.Delivery) (hsm.Object, error) {
	return s.one(ctx, kindReceive, request{
		ID: d.Spec.ID, Label: []byte(d.Spec.Label), Alg: d.Spec.Alg, Bits: d.Spec.Bits,
		SPKI: d.SPKI, Envelope: d.Envelope, ThroughHost: d.ThroughHost, Reusable: d.Reusable,
	})
}

// Locate implements hsm.Custodian.
func (s *Store) Locate(ctx context.Context, ref hsm.Ref) (hsm.Object, error) {
	return s.one(ctx, kindLocate, request{ID: ref.ID, SPKI: ref.SPKI, Alg: ref.Alg, Locator: ref.Locator})
}

// callCustodian handles the calls above in the key store's process.
func (s *server) callCustodian(j *job, r *request, out *result) (err error) {
	c, ok := s.store.(hsm.Custodian)
	if !ok {
		return hsm.ErrCannotWrap
	}
	var o hsm.Object
	switch j.kind {
	case kindTransportKey:
		out.TransportKey, err = c.TransportKey(j.ctx, r.ID)
	case kindTransportKeys:
		out.IDs, err = c.TransportKeys(j.ctx)
	case kindDestroyTransportKey:
		err = c.DestroyTransportKey(j.ctx, r.ID)
	case kindDeal:
		out.Dealt, err = c.Deal(j.ctx, r.spec(), r.Recipients)
	case kindReceive:
		o, err = c.Receive(j.ctx, hsm.Delivery{Spec: r.spec(), SPKI: r.SPKI, Envelope: r.Envelope, ThroughHost: r.ThroughHost, Reusable: r.Reusable})
		out.Objects = objectsOf([]hsm.Object{o})
	case kindLocate:
		o, err = c.Locate(j.ctx, hsm.Ref{ID: r.ID, SPKI: r.SPKI, Alg: r.Alg, Locator: r.Locator})
		out.Objects = objectsOf([]hsm.Object{o})
	}
	return err
}
