package hsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
)

// Errors of a Custodian. A retry with the same input fails in the same way.
var (
	ErrCannotWrap   = errors.New("the key store cannot wrap or unwrap this key")
	ErrEnvelope     = envelope.ErrOpen
	ErrNotAdoptable = errors.New("the object cannot be adopted")
)

// Properties of a transport key.
const (
	TransportLabel = "chancery-transport"
	TransportBits  = 3072
)

// Custodian is implemented by drivers that can hold a shared key: one that arrives in an
// envelope, or that another tool created in the device. Every method is safe to retry after
// an error or a crash.
//
// A transport key is an RSA key that only unwraps. A single-use one is addressed by the ID of the
// key pair that it will receive, and a reusable one by an ID that no key pair has. Find does not
// return it for that ID, and Inventory omits it.
type Custodian interface {
	// TransportKey returns the SPKI of the transport key for id, and generates the key if it
	// does not exist. It returns ErrExists if the key pair id has been received already, and
	// ErrCannotWrap if the device cannot open envelopes.
	TransportKey(ctx context.Context, id ObjectID) ([]byte, error)
	// TransportKeys lists the IDs that have a transport key.
	TransportKeys(ctx context.Context) ([]ObjectID, error)
	// DestroyTransportKey removes the transport key for id. It succeeds if there is none.
	DestroyTransportKey(ctx context.Context, id ObjectID) error

	// Deal generates a key of spec.Alg and spec.Bits and seals it for each recipient, an RSA
	// SPKI. It stores nothing, so the dealer needs an envelope like any other holder, and every
	// call returns a different key.
	Deal(ctx context.Context, spec Spec, recipients [][]byte) (Dealt, error)
	// Receive stores the key in an envelope as a non-extractable key pair, verifies it against
	// d.SPKI and destroys the transport key of d.Spec.ID. If the key pair exists, it completes the
	// remaining steps, so call it until it succeeds, even if Find finds the key pair.
	//
	// It returns ErrNotFound without a transport key, and ErrExists if a different key has the
	// ID. After ErrEnvelope, ErrMismatch (the envelope holds another key) and ErrCannotWrap,
	// nothing is stored and the transport key remains.
	Receive(ctx context.Context, d Delivery) (Object, error)

	// Locate looks up the private key that ref.Locator selects, and never modifies it. It
	// returns ErrNotFound, ErrAmbiguous, ErrMismatch, or ErrNotAdoptable for a key that is
	// extractable, cannot sign, or was created by Chancery. If the device has no public object,
	// only Sign detects a mismatch.
	//
	// The result's ID is the one under which Inventory lists the key, or zero if it does not.
	Locate(ctx context.Context, ref Ref) (Object, error)
}

// Importer is implemented by a Custodian that ties each transport key to an empty key pair, and
// therefore needs the algorithm first. An envelope with another key uses up that key pair, so the
// transport key is gone after Receive has returned ErrMismatch.
type Importer interface {
	// TransportKeyFor replaces Custodian.TransportKey. It renews a transport key that has expired.
	TransportKeyFor(ctx context.Context, spec Spec) ([]byte, error)
}

// TransportKeyFor is like Custodian.TransportKey, but also works if c is an Importer.
func TransportKeyFor(ctx context.Context, c Custodian, spec Spec) ([]byte, error) {
	if importer, ok := c.(Importer); ok {
		return importer.TransportKeyFor(ctx, spec)
	}
	return c.TransportKey(ctx, spec.ID)
}

// Dealt is a new key that exists only in envelopes.
type Dealt struct {
	SPKI      []byte
	Envelopes [][]byte // in the order of the recipients
}

// Delivery is an envelope and the key pair to create from it.
type Delivery struct {
	Spec     Spec
	SPKI     []byte
	Envelope []byte // sealed for the transport key of TransportID

	// Reusable selects a transport key that Receive does not destroy. If it is zero, the envelope is for
	// the transport key of Spec.ID. An Importer has no reusable transport keys.
	Reusable ObjectID

	// ThroughHost allows the driver to decrypt an Ed25519 key in process memory if the device
	// cannot unwrap it.
	ThroughHost bool
}

// TransportID returns the ID of the transport key that opens the envelope.
func (d Delivery) TransportID() ObjectID { return cmp.Or(d.Reusable, d.Spec.ID) }

// DealInMemory is like Custodian.Deal, but generates the key outside any key store.
func DealInMemory(spec Spec, recipients [][]byte) (Dealt, error) {
	private, err := GenerateInMemory(spec.Alg, spec.Bits)
	if err != nil {
		return Dealt{}, fmt.Errorf("deal key: %w", err)
	}
	var dealt Dealt
	if dealt.SPKI, err = MarshalSPKI(private.Public()); err != nil {
		return Dealt{}, fmt.Errorf("deal key: %w", err)
	}
	for _, recipient := range recipients {
		sealed, err := envelope.Seal(recipient, private)
		if err != nil {
			return Dealt{}, fmt.Errorf("deal key: %w: %w", ErrCannotWrap, err)
		}
		dealt.Envelopes = append(dealt.Envelopes, sealed)
	}
	return dealt, nil
}
