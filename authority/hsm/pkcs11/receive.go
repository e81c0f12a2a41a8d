//go:build cgo && !nopkcs11

package pkcs11

import (
	"bytes"
	"context"
	"crypto"
	"errors"
	"fmt"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Receive implements hsm.Custodian.
//
// It creates the public object first, so that Destroy can identify what a crash leaves behind.
// It destroys the transport key last: while that exists, the key pair has not been returned to
// any caller, and Receive may remove it. With a reusable transport key, it removes only a key pair
// that fails verification, and which the envelope can restore.
func (s *Store) Receive(ctx context.Context, d hsm.Delivery) (hsm.Object, error) {
	if d.Spec.Alg.IsMLDSA() {
		return hsm.Object{}, errMLDSACustody
	}
	d.SPKI, d.Envelope = bytes.Clone(d.SPKI), bytes.Clone(d.Envelope)
	public, err := hsm.ParseSPKI(d.SPKI)
	if err == nil {
		err = errors.Join(hsm.CheckKey(d.Spec.Alg, public), s.Check(d.Spec.Alg, d.Spec.Bits))
	}
	var object hsm.Object
	if err == nil {
		err = s.destroyAlone(ctx, func(w *worker) (err error) {
			defer w.dropSession() // destroys the AES key
			object, err = w.receive(d, public)
			return err
		})
	}
	if errors.Is(err, errUnwrap) && !broken(err) {
		err = s.diagnose(ctx, d.Spec, d.TransportID())
	}
	if err != nil {
		return hsm.Object{}, fmt.Errorf("receive key: %w", err)
	}
	return object, nil
}

func (w *worker) receive(d hsm.Delivery, public crypto.PublicKey) (hsm.Object, error) {
	id := d.Spec.ID
	stored, err := w.alreadyStored(d)
	if err != nil {
		return hsm.Object{}, err
	}
	transport, err := w.findTransportKey(d.TransportID())
	if isAbsent(err) && stored {
		pair, err := w.locate(id)
		if err != nil {
			return hsm.Object{}, err
		}
		return pair.object, errors.Join(checkReceived(pair.object), w.destroyTransportKey(id))
	} else if err != nil {
		return hsm.Object{}, err
	}

	var object hsm.Object
	if stored {
		object, err = w.verifyReceived(d)
	}
	if !stored || err != nil && !broken(err) {
		if err = w.storePair(d, public, transport); err == nil {
			object, err = w.verifyReceived(d)
		}
	}
	switch {
	case err == nil:
		return object, w.destroyTransportKey(id)
	case broken(err):
		return hsm.Object{}, err
	}
	if removeErr := w.discard(id); removeErr != nil {
		return hsm.Object{}, removeErr
	}
	return hsm.Object{}, err
}

// alreadyStored reports whether an earlier call stored both objects. It returns ErrExists if
// the ID belongs to any other key.
func (w *worker) alreadyStored(d hsm.Delivery) (bool, error) {
	found, err := w.search(d.Spec.ID[:])
	if err != nil || found.empty() {
		return false, err
	}
	if len(found.public) != 1 || len(found.private) > 1 {
		return false, hsm.ErrExists
	}
	spki, err := w.publicKey(found.public[0].handle)
	if err == nil && !bytes.Equal(spki, d.SPKI) {
		err = hsm.ErrExists
	}
	return len(found.private) == 1, err
}

// discard removes the objects of an unfinished Receive.
func (w *worker) discard(id hsm.ObjectID) error {
	w.store.known.Delete(id)
	w.store.conn.keys.Delete(keyName{id: id})
	return w.takeBack(id)
}

func (w *worker) storePair(d hsm.Delivery, public crypto.PublicKey, transport transportKey) error {
	value, err := publicAttributes(public)
	if err != nil {
		return err
	}
	err = withTemplates(func(t template) error {
		if err := w.discard(d.Spec.ID); err != nil {
			return err
		}
		attributes, _ := t.attributes(d.Spec, true)
		_, err := w.createObject(append(attributes, value...))
		return err
	})
	// A token that stores no public objects shows one for the private object instead.
	if err != nil && (!transport.privateOnly || refusalOf(err) != plain) {
		return wrapFailure("create public object", err)
	}
	err = w.unwrapPrivate(d, public, transport, true)
	if errors.Is(err, errUnwrap) && d.ThroughHost && d.Spec.Alg == lifecycle.EdDSA {
		return w.importThroughHost(d, transport)
	}
	return err
}

// verifyReceived checks that the private object is protected and belongs to the public key.
func (w *worker) verifyReceived(d hsm.Delivery) (hsm.Object, error) {
	pair, err := w.locate(d.Spec.ID)
	if err == nil {
		err = w.setName(pair.public, d.Spec)
	}
	if err != nil {
		return hsm.Object{}, err
	}
	input := hsm.Digest(d.Spec.Alg, append([]byte(probeDomain), d.Spec.ID[:]...))
	sig, err := w.signWith(&key{private: pair.private}, d.Spec.Alg, input)
	if code, _ := errors.AsType[pkcs11.Error](err); declined(err) {
		return hsm.Object{}, wrapFailure("sign with the unwrapped key", code)
	} else if err != nil {
		return hsm.Object{}, err
	}
	if hsm.VerifySignature(d.Spec.Alg, d.SPKI, input, sig) != nil {
		return hsm.Object{}, errWrongKey
	}
	return pair.object, checkReceived(pair.object)
}

var errWrongKey = fmt.Errorf("the envelope contains a different key: %w", hsm.ErrMismatch)

func checkReceived(o hsm.Object) error {
	if err := o.Attributes.CheckReceived(); err != nil {
		return fmt.Errorf("%w: the token does not restrict the unwrapped key: %w", hsm.ErrCannotWrap, err)
	}
	return nil
}

// diagnose returns why the token declined an envelope. Error codes do not distinguish a bad
// envelope from a missing feature, so it tries a valid envelope with a throwaway key.
func (s *Store) diagnose(ctx context.Context, spec hsm.Spec, transportID hsm.ObjectID) error {
	sample, err := hsm.GenerateInMemory(spec.Alg, lifecycle.MinRSABits)
	if err != nil {
		return err
	}
	err = s.add(ctx, func(w *worker) error {
		defer w.dropSession()
		transport, err := w.findTransportKey(transportID)
		if err != nil {
			return err
		}
		d := hsm.Delivery{Spec: spec}
		if d.Envelope, err = envelope.Seal(transport.spki, sample); err != nil {
			return err
		}
		return w.unwrapPrivate(d, sample.Public(), transport, false)
	})
	switch {
	case err == nil:
		return hsm.ErrEnvelope
	case !errors.Is(err, errUnwrap):
		return err
	case spec.Alg == lifecycle.EdDSA:
		return fmt.Errorf("%w: use --through-host with key import, key share --request or ceremony request, to let the node decrypt an Ed25519 key in memory: %w", hsm.ErrCannotWrap, err)
	}
	return fmt.Errorf("%w: %w", hsm.ErrCannotWrap, err)
}
