package client

import (
	"cmp"
	"context"
	"crypto"
	"fmt"
	"io"
	"sync"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// RoamingSigner is a crypto.Signer that uses all instances of a key. Any node that can sign
// makes the signature; a slow node or one without a lease is skipped. It keeps working across
// rotations, unless the new algorithm signs another kind of input, such as a message instead of a
// SHA-256 digest.
//
// Its public key changes: Public returns that of the last signature. So use it where a
// signature is sent together with its kid and verifiers use the trust set. For a fixed public
// key, as in a certificate request, use Client.Signer. SignDetailed returns the kid.
//
// It returns only signatures that verify with the public key of their kid. Any number of
// goroutines may use it.
type RoamingSigner struct {
	client *Client
	ctx    context.Context
	key    string
	alg    lifecycle.Algorithm // when the signer was created; it determines what the caller's input is

	mu     sync.Mutex                  // guards the rest
	keys   map[string]crypto.PublicKey // by kid
	latest string                      // kid
}

// RoamingSigner makes a RoamingSigner for a key. ctx is used for all later signatures,
// because crypto.Signer has no parameter for one.
func (c *Client) RoamingSigner(ctx context.Context, key string) (*RoamingSigner, error) {
	s := &RoamingSigner{client: c, ctx: ctx, key: key}
	var err error
	if s.alg, err = s.load(); err != nil {
		return nil, err
	}
	if s.latest == "" {
		return nil, fmt.Errorf("key %s has no instance that may sign: see chancery key show %s", key, key)
	}
	return s, nil
}

// load gets the public keys of the versions that verifiers trust, and returns the key's algorithm.
func (s *RoamingSigner) load() (lifecycle.Algorithm, error) {
	k, err := s.client.Key(s.ctx, s.key)
	if err != nil {
		return "", err
	}
	keys, first := map[string]crypto.PublicKey{}, ""
	for _, v := range k.Versions {
		for _, i := range v.Instances {
			if i.KID == "" || i.PEM == "" {
				continue
			}
			public, err := userinput.PublicKey("what the server sent", []byte(i.PEM))
			if err != nil {
				return "", fmt.Errorf("read the public key of %s on %s: %w", s.key, i.Node, err)
			}
			keys[string(i.KID)] = public
			if first == "" && v.Version == k.ActiveVersion && i.MaySign {
				first = string(i.KID)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys = keys
	if s.latest == "" {
		s.latest = first
	}
	return k.Alg, nil
}

// Public returns the public key of the last signature. Before the first signature it is that
// of an instance that may sign.
func (s *RoamingSigner) Public() crypto.PublicKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keys[s.latest]
}

// Sign implements crypto.Signer; see Signer.Sign.
func (s *RoamingSigner) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if err := checkInput(s.key, s.alg, digest, opts); err != nil {
		return nil, err
	}
	sig, err := s.SignDetailed(digest)
	if err != nil {
		return nil, err
	}
	if err := checkInput(s.key, cmp.Or(sig.Alg, s.alg), digest, opts); err != nil { // a rotation may have changed the padding
		return nil, err
	}
	return sig.Signature, nil
}

// SignDetailed signs a digest, or a message for Ed25519 and ML-DSA, and also returns the kid.
func (s *RoamingSigner) SignDetailed(digest []byte) (*wire.Signature, error) {
	sig, err := s.client.Sign(s.ctx, s.key, signRequest(s.alg, digest, ""))
	if err != nil {
		return nil, err
	}
	alg := cmp.Or(sig.Alg, s.alg)
	if alg.Hash() != s.alg.Hash() {
		return nil, fmt.Errorf("sign with %s: its algorithm changed from %s to %s, which signs another kind of input: create a new RoamingSigner", s.key, s.alg, alg)
	}
	public, err := s.publicOf(sig.KID)
	if err != nil {
		return nil, err
	}
	if !(trusted{kid: sig.KID, alg: alg, public: public}).verify(digest, sig.Signature, wire.FormatDER) {
		return nil, fmt.Errorf("sign with %s: the signature of instance %s does not verify; it was discarded", s.key, sig.KID)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = sig.KID
	return sig, nil
}

// publicOf returns the public key of a kid. If it is unknown, it loads the keys again,
// because the key may have been rotated.
func (s *RoamingSigner) publicOf(kid string) (crypto.PublicKey, error) {
	for _, again := range []bool{false, true} {
		if again {
			if _, err := s.load(); err != nil {
				return nil, fmt.Errorf("find the public key of instance %s: %w", kid, err)
			}
		}
		s.mu.Lock()
		public := s.keys[kid]
		s.mu.Unlock()
		if public != nil {
			return public, nil
		}
	}
	return nil, fmt.Errorf("sign with %s: the server used instance %s, which the key does not have; the signature was discarded", s.key, kid)
}
