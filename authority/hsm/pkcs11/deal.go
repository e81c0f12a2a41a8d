//go:build cgo && !nopkcs11

package pkcs11

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Deal implements hsm.Custodian. The key is a session object, so a crash leaves nothing on the
// token.
func (s *Store) Deal(ctx context.Context, spec hsm.Spec, recipients [][]byte) (hsm.Dealt, error) {
	if err := s.Check(spec.Alg, spec.Bits); err != nil {
		return hsm.Dealt{}, fmt.Errorf("deal key: %w", err)
	}
	if spec.Alg.IsMLDSA() {
		return hsm.Dealt{}, errMLDSACustody
	}
	keys := make([]*rsa.PublicKey, len(recipients))
	for i, spki := range recipients {
		var err error
		if keys[i], err = envelope.ParseRecipient(spki); err != nil {
			return hsm.Dealt{}, fmt.Errorf("deal key: %w: %w", hsm.ErrCannotWrap, err)
		}
	}
	var dealt hsm.Dealt
	mechanism, err := s.sealMechanism(ctx, spec.Alg)
	if err == nil {
		err = s.add(ctx, func(w *worker) (err error) {
			dealt, err = w.deal(spec, mechanism, keys...)
			return err
		})
	}
	switch {
	case errors.Is(err, hsm.ErrCannotWrap) && spec.Alg == lifecycle.EdDSA:
		return hsm.Dealt{}, fmt.Errorf("use --alg ES256 instead of EdDSA: %w", err)
	case err != nil:
		return hsm.Dealt{}, fmt.Errorf("deal key: %w", err)
	}
	return dealt, nil
}

// sealMechanism returns the mechanism with which the token seals envelopes. It deals a
// throwaway key with each candidate and opens the envelope in Go: an escrow in another format
// would go unnoticed until it is needed.
func (s *Store) sealMechanism(ctx context.Context, alg lifecycle.Algorithm) (uint, error) {
	if m, ok := s.sealers.Load(alg); ok {
		return m.(uint), nil
	}
	candidates, err := s.mechanisms.Load().envelopeMechanisms(pkcs11.CKF_WRAP)
	if err != nil {
		return 0, err
	}
	recipient, err := rsa.GenerateKey(rand.Reader, envelope.MinRecipientBits)
	if err != nil {
		return 0, err
	}
	for _, m := range candidates {
		err = s.add(ctx, func(w *worker) error {
			dealt, err := w.deal(hsm.Spec{Alg: alg, Bits: lifecycle.MinRSABits}, m, &recipient.PublicKey)
			if err != nil {
				return err
			}
			if key, err := envelope.Open(recipient, dealt.Envelopes[0]); err == nil {
				if spki, err := hsm.MarshalSPKI(key.Public()); err == nil && bytes.Equal(spki, dealt.SPKI) {
					return nil
				}
			}
			return fmt.Errorf("%w: the token's %s does not produce PKCS#8 under RFC 5649", hsm.ErrCannotWrap, mechanismName(m))
		})
		if err == nil {
			s.sealers.Store(alg, m)
		}
		if !errors.Is(err, hsm.ErrCannotWrap) {
			return m, err
		}
	}
	return 0, err
}

func (w *worker) deal(spec hsm.Spec, mechanism uint, recipients ...*rsa.PublicKey) (dealt hsm.Dealt, err error) {
	defer w.dropSession() // destroys the session objects
	spec.Label = "chancery-deal"
	rand.Read(spec.ID[:])
	var pair sessionPair
	err = withTemplates(func(t template) (err error) {
		public, private := t.attributes(spec, false)
		pair.public, pair.private, err = w.requestRaw(spec, public, override(private, pkcs11.NewAttribute(pkcs11.CKA_EXTRACTABLE, true)))
		return err
	})
	if err != nil {
		return dealt, wrapFailure("generate extractable session key", err)
	}
	// dropSession ignores errors, and the deal must fail if the extractable key survives.
	defer func() { err = errors.Join(err, w.remove(pair.private)) }()

	if dealt.SPKI, err = w.publicKey(pair.public); err != nil {
		return dealt, err
	}
	for _, recipient := range recipients {
		sealed, err := w.seal(pair.private, mechanism, recipient)
		if err != nil {
			return dealt, err
		}
		dealt.Envelopes = append(dealt.Envelopes, sealed)
	}
	return dealt, nil
}

// seal builds one envelope in the token.
func (w *worker) seal(private pkcs11.ObjectHandle, mechanism uint, recipient *rsa.PublicKey) ([]byte, error) {
	attributes, err := publicAttributes(recipient)
	if err != nil {
		return nil, err
	}
	public, err := w.createObject(append(attributes, pkcs11.NewAttribute(pkcs11.CKA_TOKEN, false), pkcs11.NewAttribute(pkcs11.CKA_WRAP, true)))
	if err != nil {
		return nil, wrapFailure("import recipient key", err)
	}
	if mechanism == pkcs11.CKM_RSA_AES_KEY_WRAP {
		sealed, err := w.wrapKey(rsaAESMechanism(), public, private)
		return sealed, wrapFailure("wrap private key", err)
	}
	aesKey, err := w.generateWrappingKey()
	if err != nil {
		return nil, wrapFailure("generate AES key", err)
	}
	encryptedAES, err := w.wrapKey(oaepMechanism(), public, aesKey)
	if err != nil {
		return nil, wrapFailure("wrap AES key", err)
	}
	wrapped, err := w.wrapKey(mechanismOf(mechanism), aesKey, private)
	if err != nil {
		return nil, wrapFailure("wrap private key", err)
	}
	return append(encryptedAES, wrapped...), w.remove(aesKey)
}
