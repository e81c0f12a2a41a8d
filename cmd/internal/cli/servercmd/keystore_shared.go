//go:build !clientonly && !windows

package servercmd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// sharedKeySupport is what a key store did with a throwaway shared key.
type sharedKeySupport struct {
	Receives  bool   `json:"receives"`
	Generates bool   `json:"generates"`
	InMemory  bool   `json:"generate_in_memory"` // the setting
	Why       string `json:"why,omitempty"`      // it cannot do both
	Failed    bool   `json:"failed,omitempty"`   // the test did not finish, so support is unknown
	Untested  bool   `json:"untested,omitempty"` // the test was skipped or not permitted, so support is unknown

	failure error
}

// checkSharedKeys generates and receives a shared key as a node would, with the algorithm of the
// production layout. The error describes an object that it could not remove afterwards.
func checkSharedKeys(ctx context.Context, ks hsm.KeyStore, inMemory bool) (s sharedKeySupport, _ error) {
	s.InMemory = inMemory
	store, ok := ks.(hsm.Custodian)
	switch {
	case !ok:
		s.Why = "the driver does not support them"
		return s, nil
	case ks.Driver() == hsm.DriverSoft: // it has no device that could refuse
		s.Receives, s.Generates = true, true
		return s, nil
	}
	spec := hsm.Spec{Label: "chancery-probe", Alg: lifecycle.ES256}
	rand.Read(spec.ID[:]) // never fails
	spki, err := s.transfer(ctx, store, spec)
	if err != nil {
		s.Why = err.Error()
		// A node without shared keys needs no IAM permission to import.
		s.Untested = ks.Driver() == hsm.DriverAWSKMS && errors.Is(err, hsm.ErrDenied)
		s.Failed = !s.Untested && !isDeviceLimit(err)
		if s.Failed {
			s.failure = fmt.Errorf("test a shared key: %w", err)
		}
	}

	ctx = context.WithoutCancel(ctx)
	transportErr := store.DestroyTransportKey(ctx, spec.ID) // first, because it can complete an import
	if spki != nil {
		err = ks.Destroy(ctx, spec.ID, spki)
	}
	neverStored := !s.Receives && errors.Is(err, hsm.ErrNotVisible)
	if spki == nil || neverStored || errors.Is(err, hsm.ErrNotFound) {
		err = nil
	}
	if err = errors.Join(err, transportErr); err != nil {
		return s, fmt.Errorf("the test key %s may be left on the token; see chancery node orphans: %w", spec.ID, err)
	}
	return s, nil
}

// isDeviceLimit reports whether err means that a working device lacks a feature.
func isDeviceLimit(err error) bool {
	return (errors.Is(err, hsm.ErrCannotWrap) || errors.Is(err, hsm.ErrUnsupported)) && !errors.Is(err, hsm.ErrUnavailable)
}

// transfer records in s which steps work. It returns the public key that it has tried to store.
func (s *sharedKeySupport) transfer(ctx context.Context, store hsm.Custodian, spec hsm.Spec) (spki []byte, _ error) {
	transport, err := retryImport(ctx, store, func() ([]byte, error) { return hsm.TransportKeyFor(ctx, store, spec) })
	if err != nil {
		return nil, err
	}
	dealt, err := store.Deal(ctx, spec, [][]byte{transport})
	if s.Generates = err == nil; errors.Is(err, hsm.ErrCannotWrap) && isDeviceLimit(err) {
		s.Why = err.Error()
		dealt, err = hsm.DealInMemory(spec, [][]byte{transport})
	}
	if err != nil {
		return nil, err
	}
	delivery := hsm.Delivery{Spec: spec, SPKI: dealt.SPKI, Envelope: dealt.Envelopes[0]}
	_, err = retryImport(ctx, store, func() (hsm.Object, error) { return store.Receive(ctx, delivery) })
	s.Receives = err == nil
	return dealt.SPKI, err
}

// retryImport retries a step of an hsm.Importer for half a minute. AWS KMS throttles imports, and
// takes time to show a new key, its state, and the tag that permits access to it.
func retryImport[T any](ctx context.Context, store hsm.Custodian, step func() (T, error)) (T, error) {
	const maxDelay = 16 * time.Second
	transient := []error{hsm.ErrNotVisible, hsm.ErrBusy, hsm.ErrDenied, hsm.ErrUnavailable}
	_, isImporter := store.(hsm.Importer)
	for delay := time.Second; ; delay *= 2 {
		result, err := step()
		if !isImporter || delay > maxDelay || !slices.ContainsFunc(transient, func(e error) bool { return errors.Is(err, e) }) {
			return result, err
		}
		select {
		case <-ctx.Done():
			return result, ctx.Err()
		case <-time.After(delay):
		}
	}
}

// sharedKeysText says in one line whether shared keys work, and what to do if not.
func sharedKeysText(s sharedKeySupport) string {
	switch {
	case s.Failed:
		return "unknown, because the test failed: " + s.Why
	case s.Untested:
		return "not tested: " + s.Why
	case !s.Receives:
		return "none: " + s.Why + ". The production layout and key import need them; give each node its own key (--custody distributed), or adopt one"
	case s.Generates:
		return "the key store can generate and receive them"
	case s.InMemory:
		return "the key store can receive them, and the node generates them in memory"
	}
	return "the key store can receive them, but not generate them: for the production layout, set generate_in_memory = true under [keystore] on every node"
}
