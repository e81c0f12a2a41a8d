//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"crypto/elliptic"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/ThalesIgnite/crypto11"
	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Generate implements hsm.KeyStore. After an error other than ErrExists, ErrUnsupported,
// ErrBusy and ErrInput, the key pair may exist: look up the id.
func (s *Store) Generate(ctx context.Context, spec hsm.Spec) (hsm.Object, error) {
	if err := s.Check(spec.Alg, spec.Bits); err != nil {
		return hsm.Object{}, fmt.Errorf("generate key %s: %w", spec.ID, err)
	}
	var made hsm.Object
	generate := func(w *worker) (err error) {
		made, err = w.generate(spec)
		return err
	}
	err := s.add(ctx, generate)
	if errors.Is(err, errNothingMade) { // the module has been initialized again since then
		err = s.add(ctx, generate)
	}
	if err != nil {
		return hsm.Object{}, fmt.Errorf("generate key %s: %w", spec.ID, s.tidy(ctx, spec.ID, err))
	}
	return made, nil
}

// errNothingMade is an error after which certainly no part of the key pair exists.
var errNothingMade = errors.New("nothing was made")

func (w *worker) generate(spec hsm.Spec) (hsm.Object, error) {
	found, err := w.search(spec.ID[:])
	if err != nil {
		return hsm.Object{}, err
	}
	if !found.empty() || found.others > 0 {
		return hsm.Object{}, hsm.ErrExists
	}
	if err := w.create(spec); err != nil {
		return hsm.Object{}, err
	}
	// If the process ends here, the key pair is on the token and its plan in the log, and the
	// reconciler matches them.
	pair, err := w.locate(spec.ID)
	if isAbsent(err) {
		return hsm.Object{}, w.nameless(spec)
	}
	if err != nil {
		return hsm.Object{}, fmt.Errorf("read back: %w", err)
	}
	s := w.store
	s.quirks.learn(pair.object.Attributes)
	pair.object.Attributes = s.quirks.judge(pair.object.Attributes, true)
	if err := pair.object.Attributes.CheckGenerated(); err != nil {
		return hsm.Object{}, w.reject(spec, fmt.Errorf("the token does not protect the key pairs that it makes: %w", err))
	}
	if err := w.tryOut(spec, pair); err != nil {
		return hsm.Object{}, err
	}
	s.made.Store(spec.ID, struct{}{})
	return pair.object, nil
}

// create makes the key pair with the first template that the token accepts, beginning with
// the last accepted one.
func (w *worker) create(spec hsm.Spec) error {
	s := w.store
	var refused error
	first := s.firstTemplate(spec.Alg)
	for i := first; i < len(templates); i++ {
		err := w.attempt(spec, templates[i])
		if i == first && refusalOf(err) == doubtful { // try again, so that a temporary error does not lead to keys with less protection
			err = w.attempt(spec, templates[i])
		}
		_, worked := s.template[spec.Alg]
		switch {
		case worked && refusalOf(err) == doubtful: // the token is exhausted: some modules lose memory with each key pair
			return fail("generate", fmt.Errorf("%w: %w", errNothingMade, err))
		case err == nil:
			if refused != nil {
				s.log.Warn("token refuses fuller key templates; the attributes read back tell what it grants",
					"node", s.cfg.NodeName, "alg", spec.Alg, "template", i, "err", refused)
			}
			s.template[spec.Alg] = i
			return nil
		case refusalOf(err) == noRefusal:
			return fail("generate", err)
		case refused == nil:
			refused = err
		}
	}
	// The look-ups in between succeeded, so the device works.
	return fmt.Errorf("generate: %w: the token refuses every template: %w", hsm.ErrUnsupported, readable(refused))
}

// firstTemplate returns the template to begin with: the last that the token accepted for the
// algorithm, or the most complete that it accepted for another one. Refused attempts are not
// free, because the module of a TPM loses memory with each.
func (s *Store) firstTemplate(alg lifecycle.Algorithm) int {
	if i, ok := s.template[alg]; ok || len(s.template) == 0 {
		return i
	}
	return slices.Min(slices.Collect(maps.Values(s.template)))
}

// attempt makes the key pair with one template. After an error, either no part of it is on
// the token, or the error says that the device is broken.
func (w *worker) attempt(spec hsm.Spec, t template) error {
	public, private := t.attributes(spec, true)
	err := w.request(spec, t, public, private)
	if err == nil || refusalOf(err) == noRefusal && isCode(err) {
		return err
	}
	found, searchErr := w.search(spec.ID[:])
	if searchErr != nil {
		return searchErr
	}
	if len(found.private) > 0 && len(found.public) > 0 {
		return nil // the key pair exists, but crypto11 could not read its public key
	}
	for _, half := range slices.Concat(found.private, found.public) { // there was no such key when this call began
		if err := w.remove(half.handle); err != nil {
			return err
		}
	}
	return err
}

// request makes a key pair, with crypto11 if that does not change the template.
func (w *worker) request(spec hsm.Spec, t template, public, private []*pkcs11.Attribute) error {
	p11 := w.store.conn.p11
	usual := w.store.mechanisms.Load().generator(spec.Alg) == needs[spec.Alg][0]
	w.undo = nil
	if p11 == nil || spec.Alg == lifecycle.EdDSA || spec.Alg.IsMLDSA() || !usual || !t.forCrypto11() {
		pub, priv, err := w.requestRaw(spec, public, private)
		w.undo = func() error { return errors.Join(w.remove(priv), w.remove(pub)) }
		return err
	}
	var signer crypto11.Signer
	publicSet, privateSet := crypto11.NewAttributeSet(), crypto11.NewAttributeSet()
	publicSet.AddIfNotPresent(public)
	privateSet.AddIfNotPresent(private)
	var err error
	switch spec.Alg {
	case lifecycle.ES256:
		signer, err = p11.GenerateECDSAKeyPairWithAttributes(publicSet, privateSet, elliptic.P256())
	case lifecycle.ES384:
		signer, err = p11.GenerateECDSAKeyPairWithAttributes(publicSet, privateSet, elliptic.P384())
	default:
		defer w.store.beginRSA()()
		signer, err = p11.GenerateRSAKeyPairWithAttributes(publicSet, privateSet, spec.Bits)
	}
	if err == nil {
		w.undo = signer.Delete
	}
	return err
}

// requestRaw makes a key pair without crypto11.
func (w *worker) requestRaw(spec hsm.Spec, public, private []*pkcs11.Attribute) (pub, priv pkcs11.ObjectHandle, err error) {
	raw, session, err := w.raw()
	if err != nil {
		return 0, 0, err
	}
	generator := []*pkcs11.Mechanism{pkcs11.NewMechanism(w.store.mechanisms.Load().generator(spec.Alg), nil)}
	if set, ok := parameterSets[spec.Alg]; ok {
		return raw.GenerateKeyPair(session, generator, append(slices.Clip(public), pkcs11.NewAttribute(ckaParameterSet, set)), private)
	}
	if spec.Alg.IsRSA() {
		defer w.store.beginRSA()()
	}
	for _, kind := range kinds[spec.Alg] {
		withKind := append(public[:len(public):len(public)], pkcs11.NewAttribute(pkcs11.CKA_EC_PARAMS, kind))
		if spec.Alg.IsRSA() {
			withKind = append(public[:len(public):len(public)],
				pkcs11.NewAttribute(pkcs11.CKA_MODULUS_BITS, spec.Bits), pkcs11.NewAttribute(pkcs11.CKA_PUBLIC_EXPONENT, kind))
		}
		pub, priv, err = raw.GenerateKeyPair(session, generator, withKind, private)
		if err == nil {
			return pub, priv, nil
		}
		if !errors.Is(err, pkcs11.Error(pkcs11.CKR_DOMAIN_PARAMS_INVALID)) && !errors.Is(err, pkcs11.Error(pkcs11.CKR_CURVE_NOT_SUPPORTED)) && refusalOf(err) == noRefusal {
			break
		}
	}
	return 0, 0, err
}

// kinds has the parameters for each algorithm but ML-DSA: a curve, for Ed25519 also its name for tokens
// from before RFC 8410, and for RSA the exponent.
var kinds = map[lifecycle.Algorithm][][]byte{
	lifecycle.ES256: {oidP256},
	lifecycle.ES384: {oidP384},
	lifecycle.EdDSA: {oidEd25519, []byte(ed25519PrintableParams)},
	lifecycle.RS256: {{1, 0, 1}},
	lifecycle.PS256: {{1, 0, 1}},
}
