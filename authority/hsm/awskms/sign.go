package awskms

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"

	"filippo.io/mldsa"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// maxMessage is the longest message that KMS signs with Ed25519, in bytes.
const maxMessage = 4096

var signingAlgorithms = map[lifecycle.Algorithm]types.SigningAlgorithmSpec{
	lifecycle.ES256: types.SigningAlgorithmSpecEcdsaSha256,
	lifecycle.ES384: types.SigningAlgorithmSpecEcdsaSha384,
	lifecycle.EdDSA: types.SigningAlgorithmSpecEd25519Sha512,
	lifecycle.RS256: types.SigningAlgorithmSpecRsassaPkcs1V15Sha256,
	lifecycle.RS384: types.SigningAlgorithmSpecRsassaPkcs1V15Sha384,
	lifecycle.RS512: types.SigningAlgorithmSpecRsassaPkcs1V15Sha512,
	lifecycle.PS256: types.SigningAlgorithmSpecRsassaPssSha256,

	lifecycle.MLDSA44: types.SigningAlgorithmSpecMlDsaShake256,
	lifecycle.MLDSA65: types.SigningAlgorithmSpecMlDsaShake256,
	lifecycle.MLDSA87: types.SigningAlgorithmSpecMlDsaShake256,
}

var publicKeys = hsm.KeyCache{Parse: hsm.ParseSPKI}

// Sign implements hsm.KeyStore. Once the key is cached, it sends one request.
func (s *Store) Sign(ctx context.Context, ref hsm.Ref, input []byte) ([]byte, error) {
	if err := hsm.CheckInput(ref.Alg, input); err != nil {
		return nil, err
	}
	if ref.Alg == lifecycle.EdDSA && (len(input) == 0 || len(input) > maxMessage) {
		return nil, fmt.Errorf("AWS KMS signs EdDSA messages of 1 to %d bytes, not %d: %w", maxMessage, len(input), hsm.ErrInput)
	}
	if err := s.acquire(ctx); err != nil {
		return nil, err
	}
	defer s.release()
	k, err := s.signingKey(ctx, ref)
	if err != nil {
		return nil, err
	}
	in, err := signInput(k, ref.Alg, input)
	if err != nil {
		return nil, err
	}
	out, err := send(ctx, s, s.client.Sign, in, inRegionOf(k.arn))
	if errors.Is(err, hsm.ErrDenied) {
		s.signDenied.Store(true)
		s.requestHealthCheck()
	}
	if err != nil {
		return nil, err
	}
	return out.Signature, nil
}

func signInput(k *key, alg lifecycle.Algorithm, input []byte) (*kms.SignInput, error) {
	public, err := publicKeys.Get(k.spki)
	if err != nil {
		return nil, err
	}
	in := &kms.SignInput{KeyId: &k.arn, Message: input, MessageType: types.MessageTypeDigest, SigningAlgorithm: signingAlgorithms[alg]}
	switch public := public.(type) {
	case ed25519.PublicKey:
		in.MessageType = types.MessageTypeRaw
	case *mldsa.PublicKey:
		in.MessageType, in.Message = types.MessageTypeExternalMu, externalMu(public, input)
	}
	return in, nil
}

// acquire waits for a slot. It fails at once if the queue is full.
func (s *Store) acquire(ctx context.Context) error {
	if s.closed.Err() != nil {
		return hsm.ErrClosed
	}
	if s.admitted.Add(1) > s.bound {
		s.admitted.Add(-1)
		return hsm.ErrBusy
	}
	select {
	case s.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		s.admitted.Add(-1)
		return fmt.Errorf("%w: the request expired in the queue: %w", hsm.ErrBusy, ctx.Err())
	}
}

func (s *Store) release() {
	<-s.slots
	s.admitted.Add(-1)
}

// signingKey returns the key that ref selects, from the cache if possible.
func (s *Store) signingKey(ctx context.Context, ref hsm.Ref) (k *key, err error) {
	name := s.alias(ref.ID)
	if ref.Locator != "" {
		if name, err = s.adoptedARN(ref.Locator); err != nil {
			return nil, err
		}
	}
	if k = s.cached(name); k == nil || !k.enabled() {
		if k, err = s.lookup(ctx, name); err != nil {
			return nil, err
		}
	}
	if ref.Locator != "" {
		if err := k.checkAdoptable(); err != nil {
			return nil, err
		}
	}
	if !k.enabled() {
		return nil, fmt.Errorf("%s: %w", k.disabledReason(), hsm.ErrUnavailable)
	}
	return k, k.match(ref)
}

// match returns hsm.ErrMismatch unless the key has the public key and algorithm of ref.
func (k *key) match(ref hsm.Ref) error {
	if k.spki == nil || !bytes.Equal(k.spki, ref.SPKI) {
		return fmt.Errorf("%s has a different public key: %w", k.arn, hsm.ErrMismatch)
	}
	public, err := publicKeys.Get(k.spki)
	if err != nil {
		return err
	}
	return hsm.CheckKey(ref.Alg, public)
}

// algorithm returns an algorithm that the key can sign with.
func (k *key) algorithm() (lifecycle.Algorithm, bool) {
	for _, alg := range lifecycle.Algorithms {
		if k.enabled() && k.match(hsm.Ref{SPKI: k.spki, Alg: alg}) == nil {
			return alg, true
		}
	}
	return "", false
}
