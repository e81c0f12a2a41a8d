package softkey

import (
	"bytes"
	"context"
	"crypto/rsa"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var _ hsm.Custodian = (*Store)(nil)

// transportID maps the ID of a key pair to the ID of its transport key's file, and back.
func transportID(id hsm.ObjectID) hsm.ObjectID {
	for i := range id {
		id[i] = ^id[i]
	}
	return id
}

func isTransportKey(o hsm.Object) bool { return o.Label == hsm.TransportLabel }

func (s *Store) findTransportKey(ctx context.Context, id hsm.ObjectID) (hsm.Object, error) {
	o, err := s.Find(ctx, transportID(id))
	if errors.Is(err, hsm.ErrNotFound) || err == nil && !isTransportKey(o) {
		return hsm.Object{}, fmt.Errorf("transport key: %w", hsm.ErrNotFound)
	}
	return o, err
}

// TransportKey implements hsm.Custodian.
func (s *Store) TransportKey(ctx context.Context, id hsm.ObjectID) ([]byte, error) {
	s.transport.Lock()
	defer s.transport.Unlock()
	if o, err := s.findTransportKey(ctx, id); !errors.Is(err, hsm.ErrNotFound) {
		return o.SPKI, err
	}
	if _, err := s.Find(ctx, id); err == nil {
		return nil, fmt.Errorf("create transport key %s: %w", id, hsm.ErrExists)
	} else if !errors.Is(err, hsm.ErrNotFound) {
		return nil, err
	}
	o, err := s.Generate(ctx, hsm.Spec{ID: transportID(id), Label: hsm.TransportLabel, Alg: lifecycle.RS256, Bits: hsm.TransportBits})
	return o.SPKI, err
}

// TransportKeys implements hsm.Custodian.
func (s *Store) TransportKeys(ctx context.Context) ([]hsm.ObjectID, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.usable(ctx); err != nil {
		return nil, fmt.Errorf("list transport keys: %w", err)
	}
	var ids []hsm.ObjectID
	for id, p := range s.pairs { // Open and Inventory load every file
		if isTransportKey(p.object) {
			ids = append(ids, transportID(id))
		}
	}
	return ids, nil
}

// DestroyTransportKey implements hsm.Custodian.
func (s *Store) DestroyTransportKey(ctx context.Context, id hsm.ObjectID) error {
	s.transport.Lock()
	defer s.transport.Unlock()
	return s.destroyTransportKey(ctx, id)
}

func (s *Store) destroyTransportKey(ctx context.Context, id hsm.ObjectID) error {
	o, err := s.findTransportKey(ctx, id)
	if errors.Is(err, hsm.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	return s.Destroy(ctx, o.ID, o.SPKI)
}

// Deal implements hsm.Custodian.
func (s *Store) Deal(ctx context.Context, spec hsm.Spec, recipients [][]byte) (hsm.Dealt, error) {
	s.mu.RLock()
	err := errors.Join(s.usable(ctx), s.Check(spec.Alg, spec.Bits))
	s.mu.RUnlock()
	if err != nil {
		return hsm.Dealt{}, fmt.Errorf("deal key: %w", err)
	}
	return hsm.DealInMemory(spec, recipients)
}

// Receive implements hsm.Custodian.
func (s *Store) Receive(ctx context.Context, d hsm.Delivery) (hsm.Object, error) {
	s.transport.Lock()
	defer s.transport.Unlock()
	object, err := s.Find(ctx, d.Spec.ID)
	switch {
	case errors.Is(err, hsm.ErrNotFound):
		object, err = s.unwrap(ctx, d)
	case err == nil && !bytes.Equal(object.SPKI, d.SPKI):
		err = hsm.ErrExists
	}
	if err == nil {
		err = s.destroyTransportKey(ctx, d.Spec.ID)
	}
	if err != nil {
		return hsm.Object{}, fmt.Errorf("receive key %s: %w", d.Spec.ID, err)
	}
	return object, nil
}

func (s *Store) unwrap(ctx context.Context, d hsm.Delivery) (hsm.Object, error) {
	o, err := s.findTransportKey(ctx, d.TransportID())
	if err != nil {
		return hsm.Object{}, err
	}
	transport, err := s.lookup(ctx, hsm.Ref{ID: o.ID, SPKI: o.SPKI, Alg: lifecycle.RS256})
	if err != nil {
		return hsm.Object{}, err
	}
	private, err := envelope.Open(transport.private.(*rsa.PrivateKey), d.Envelope)
	if err != nil {
		return hsm.Object{}, err
	}
	p, err := newPair(d.Spec.ID, d.Spec.Label, d.Spec.Alg, private)
	if err != nil || !bytes.Equal(p.object.SPKI, d.SPKI) {
		return hsm.Object{}, fmt.Errorf("the envelope contains a different key: %w", hsm.ErrMismatch)
	}
	s.files.RLock()
	defer s.files.RUnlock()
	key, err := s.reserve(ctx, d.Spec.ID)
	if err != nil {
		return hsm.Object{}, err
	}
	return p.object, s.store(key, p)
}

// errNoForeignKeys is the result of every locator, because only Chancery writes to the store.
var errNoForeignKeys = fmt.Errorf("%w: the software key store has no PKCS#11 objects to adopt; use `chancery key import`", hsm.ErrNotFound)

// Locate implements hsm.Custodian.
func (s *Store) Locate(context.Context, hsm.Ref) (hsm.Object, error) {
	return hsm.Object{}, errNoForeignKeys
}
