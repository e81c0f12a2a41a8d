//go:build cgo && !nopkcs11

package pkcs11

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
)

// ckaNSSDB is the attribute in which NSS requires the public point of an EC private key.
const ckaNSSDB = 0xd5a0db00

// errUnwrap means that either the envelope is bad or the token cannot unwrap such keys.
var errUnwrap = errors.New("C_UnwrapKey failed")

func unwrapFailure(err error) error {
	if declined(err) && !broken(err) {
		return fmt.Errorf("%w: %w", errUnwrap, readable(err))
	}
	return fail("unwrap key", err)
}

// split returns the two parts of an envelope for k, or ErrEnvelope if its length is wrong.
func (k transportKey) split(sealed []byte) (encryptedAES, wrapped []byte, err error) {
	recipient, err := envelope.ParseRecipient(k.spki)
	if err != nil {
		return nil, nil, err
	}
	return envelope.Split(recipient, sealed)
}

// unwrapAES unwraps the first part of an envelope as a session key, and returns the second.
func (w *worker) unwrapAES(transport transportKey, sealed []byte, readable bool) (pkcs11.ObjectHandle, []byte, error) {
	encryptedAES, wrapped, err := transport.split(sealed)
	if err != nil {
		return 0, nil, err
	}
	attributes := []*pkcs11.Attribute{
		pkcs11.NewAttribute(pkcs11.CKA_CLASS, pkcs11.CKO_SECRET_KEY),
		pkcs11.NewAttribute(pkcs11.CKA_KEY_TYPE, pkcs11.CKK_AES),
		pkcs11.NewAttribute(pkcs11.CKA_TOKEN, false),
		pkcs11.NewAttribute(pkcs11.CKA_UNWRAP, true),
		pkcs11.NewAttribute(pkcs11.CKA_SENSITIVE, !readable),
		pkcs11.NewAttribute(pkcs11.CKA_EXTRACTABLE, readable),
	}
	aesKey, err := w.unwrapKey(oaepMechanism(), transport.private, encryptedAES, attributes)
	if refusalOf(err) != noRefusal { // a Luna may require the length, which other tokens reject
		attributes = append(attributes, pkcs11.NewAttribute(pkcs11.CKA_VALUE_LEN, envelope.AESKeySize))
		aesKey, err = w.unwrapKey(oaepMechanism(), transport.private, encryptedAES, attributes)
	}
	return aesKey, wrapped, unwrapFailure(err)
}

// unwrapPrivate creates the private object from an envelope.
func (w *worker) unwrapPrivate(d hsm.Delivery, public crypto.PublicKey, transport transportKey, persistent bool) error {
	candidates, err := w.store.mechanisms.Load().envelopeMechanisms(pkcs11.CKF_UNWRAP)
	if err != nil {
		return err
	}
	kind := []*pkcs11.Attribute{
		pkcs11.NewAttribute(pkcs11.CKA_CLASS, pkcs11.CKO_PRIVATE_KEY),
		pkcs11.NewAttribute(pkcs11.CKA_KEY_TYPE, keyType(public)),
	}
	if ec, ok := public.(*ecdsa.PublicKey); ok && strings.HasPrefix(w.store.conn.token.info.Model, "NSS") {
		point, err := ec.Bytes()
		if err != nil {
			return err
		}
		kind = append(kind, pkcs11.NewAttribute(ckaNSSDB, point))
	}
	for _, m := range candidates { // the wrong mechanism fails its integrity check
		if m == pkcs11.CKM_RSA_AES_KEY_WRAP {
			err = w.unwrapWhole(d, public, transport, kind, persistent)
		} else {
			err = w.unwrapParts(d, m, transport, kind, persistent)
		}
		if !errors.Is(err, errUnwrap) {
			break
		}
	}
	return err
}

// unwrapParts opens an envelope with one call for the AES key and one for the private key.
func (w *worker) unwrapParts(d hsm.Delivery, kwp uint, transport transportKey, kind []*pkcs11.Attribute, persistent bool) error {
	aesKey, wrapped, err := w.unwrapAES(transport, d.Envelope, false)
	if err != nil {
		return err
	}
	return unwrapFailure(w.createPrivate(d.Spec, persistent, func(private []*pkcs11.Attribute) (pkcs11.ObjectHandle, error) {
		return w.unwrapKey(mechanismOf(kwp), aesKey, wrapped, append(private, kind...))
	}))
}

// unwrapWhole opens an envelope with CKM_RSA_AES_KEY_WRAP. Unlike createPrivate, it makes no
// trial copy of the key, which a YubiHSM 2 would store permanently.
func (w *worker) unwrapWhole(d hsm.Delivery, public crypto.PublicKey, transport transportKey, kind []*pkcs11.Attribute, persistent bool) error {
	if _, _, err := transport.split(d.Envelope); err != nil {
		return err
	}
	var handle pkcs11.ObjectHandle
	err := withTemplates(func(t template) (err error) {
		_, private := t.attributes(d.Spec, persistent)
		private = append(private, kind...)
		// A YubiHSM 2 must be told the curve or size, and other tokens reject that.
		handle, err = w.unwrapKey(rsaAESMechanism(), transport.private, d.Envelope, append(private, sizeAttribute(public)))
		if refusalOf(err) != noRefusal {
			handle, err = w.unwrapKey(rsaAESMechanism(), transport.private, d.Envelope, private)
		}
		return err
	})
	if err != nil {
		return unwrapFailure(err)
	}
	if persistent {
		if err = w.setName(handle, d.Spec); err == nil {
			return nil
		}
	}
	return errors.Join(err, w.remove(handle))
}

// setName gives an object its CKA_ID and label, unless it has that ID. A YubiHSM 2 ignores both
// when it unwraps a key.
func (w *worker) setName(handle pkcs11.ObjectHandle, spec hsm.Spec) error {
	id, err := w.attributes(handle, pkcs11.CKA_ID)
	if err != nil || bytes.Equal(id[0], spec.ID[:]) {
		return err
	}
	raw, session, err := w.raw()
	if err != nil {
		return err
	}
	return wrapFailure("set the CKA_ID of the unwrapped key", raw.SetAttributeValue(session, handle, []*pkcs11.Attribute{
		pkcs11.NewAttribute(pkcs11.CKA_ID, spec.ID[:]),
		pkcs11.NewAttribute(pkcs11.CKA_LABEL, spec.Label),
	}))
}

// createPrivate creates a private object with the strictest template that the token accepts.
// It tries each template on a session object first, because SoftHSM leaves an empty object
// without a CKA_ID behind when it rejects one.
func (w *worker) createPrivate(spec hsm.Spec, persistent bool, create func([]*pkcs11.Attribute) (pkcs11.ObjectHandle, error)) error {
	scratch := spec
	rand.Read(scratch.ID[:])
	return withTemplates(func(t template) error {
		_, private := t.attributes(scratch, false)
		handle, err := create(private)
		if err == nil {
			err = w.remove(handle)
		}
		if err == nil && persistent {
			_, private = t.attributes(spec, true)
			_, err = create(private)
		}
		return err
	})
}

// importThroughHost decrypts an Ed25519 key in this process and creates the private object
// from its value.
func (w *worker) importThroughHost(d hsm.Delivery, transport transportKey) error {
	aesKey, wrapped, err := w.unwrapAES(transport, d.Envelope, true)
	if errors.Is(err, errUnwrap) {
		if _, _, again := w.unwrapAES(transport, d.Envelope, false); again == nil {
			return errSecretAES
		}
		return hsm.ErrEnvelope
	} else if err != nil {
		return err
	}
	value, err := w.attributes(aesKey, pkcs11.CKA_VALUE)
	if declined(err) {
		return errSecretAES
	} else if err != nil {
		return err
	}
	defer clear(value[0])
	opened, err := envelope.Unwrap(value[0], wrapped)
	if err != nil {
		return err
	}
	key, ok := opened.(ed25519.PrivateKey)
	if !ok {
		return errWrongKey
	}
	defer clear(key)
	err = w.createPrivate(d.Spec, true, func(private []*pkcs11.Attribute) (pkcs11.ObjectHandle, error) {
		return w.createObject(append(private,
			pkcs11.NewAttribute(pkcs11.CKA_CLASS, pkcs11.CKO_PRIVATE_KEY),
			pkcs11.NewAttribute(pkcs11.CKA_KEY_TYPE, ckkECEdwards),
			pkcs11.NewAttribute(pkcs11.CKA_EC_PARAMS, oidEd25519),
			pkcs11.NewAttribute(pkcs11.CKA_VALUE, []byte(key[:ed25519.SeedSize]))))
	})
	return wrapFailure("import Ed25519 key", err)
}

var errSecretAES = fmt.Errorf("%w: the token does not release the envelope's AES key to the host", hsm.ErrCannotWrap)
