package consumer

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"time"

	"filippo.io/mldsa"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// askTimeout is how long another node has to sign its canaries, so that a node that is down
// does not delay the canaries of the others.
const askTimeout = 3 * time.Second

// canariesOfKID requests canaries from the holders of a kid, this node first, until one responds.
func (s *Service) canariesOfKID(ctx context.Context, v *state.View, con *lifecycle.Consumer, key *lifecycle.Key, kid, label string) (out *canarySet, err error) {
	holders := v.InstancesByKID(kid)
	for n, i := range holders {
		if i.Node == s.Ledger.NodeID() {
			holders[0], holders[n] = i, holders[0]
		}
	}
	for _, i := range holders {
		if !v.Provable(i) {
			continue
		}
		r := canaryRequest{cluster: v.Cluster().ID, consumer: con.Name, instance: label, holder: i, alg: key.ForVersion(i.Version).Alg}
		if out, err = s.cacheEntry(r).requests.Do(ctx, r); err == nil {
			break
		}
	}
	return out, err
}

// signAt calls Signer.SignCanaries on a node, which may be this one.
func (s *Service) signAt(ctx context.Context, node lifecycle.NodeID, c signing.Canary, items []int) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if node == s.Ledger.NodeID() {
		return s.Signer.SignCanaries(ctx, c, items)
	}
	return s.Peers.SignCanaries(ctx, node, c, items)
}

// newCanarySet creates the items of one kid. The holder signs a random half of them, and a
// throwaway key signs the other half.
func (s *Service) newCanarySet(ctx context.Context, r canaryRequest) (*canarySet, error) {
	i := r.holder
	c := signing.Canary{Consumer: r.consumer, Instance: r.instance, Key: i.Key, KID: i.KID, Nonce: newNonce()}
	half, good := chooseGood()
	sigs, err := s.signAt(ctx, i.Node, c, half)
	if err != nil {
		return nil, err
	}
	if len(sigs) != len(half) {
		return nil, fmt.Errorf("%d canaries were asked for and %d came", len(half), len(sigs))
	}
	out := &CanaryKID{KID: i.KID, Version: i.Version, Alg: r.alg, Node: i.Node, Messages: make([][]byte, signing.CanaryItems), Sigs: make([][]byte, signing.CanaryItems)}
	for n, item := range half {
		out.Sigs[item] = sigs[n]
	}
	decoy, err := newDecoySigner(out.Alg, i.SPKI)
	if err != nil {
		return nil, err
	}
	if err := s.complete(out, c, r.cluster, i.SPKI, good, decoy); err != nil {
		return nil, err
	}
	return &canarySet{CanaryKID: *out, canary: c, good: good}, nil
}

// complete adds the invalid half and then checks all items: those of another node may be
// wrong, and an invalid one may be valid by chance.
func (s *Service) complete(out *CanaryKID, c signing.Canary, cluster string, spki []byte, good uint16, decoy decoySigner) (err error) {
	for n := range out.Messages {
		out.Messages[n] = c.Message(cluster, n)
		tbs := hsm.Digest(out.Alg, out.Messages[n])
		isGood := good&(1<<n) != 0
		if !isGood {
			if out.Sigs[n], err = decoy(tbs); err != nil {
				return fmt.Errorf("make a broken canary: %w", err)
			}
		}
		if verifies := hsm.VerifySignature(out.Alg, spki, tbs, out.Sigs[n]) == nil; verifies != isGood {
			return fmt.Errorf("canary %d of kid %s came out wrong", n, out.KID)
		}
	}
	return nil
}

// chooseGood draws which items are valid: half of them, all choices equally likely.
func chooseGood() (items []int, good uint16) {
	var seed [32]byte
	rand.Read(seed[:]) // never fails: crypto/rand ends the process instead
	items = mathrand.New(mathrand.NewChaCha8(seed)).Perm(signing.CanaryItems)[:goodItems]
	for _, n := range items {
		good |= 1 << n
	}
	return items, good
}

// decoySigner makes a signature that is invalid for an instance's key. Without the public
// key nobody can tell it from a valid one.
type decoySigner func(tbs []byte) ([]byte, error)

var errNoDecoy = errors.New("no canaries are made for this algorithm")

func newDecoySigner(alg lifecycle.Algorithm, spki []byte) (decoySigner, error) {
	pub, err := hsm.ParseSPKI(spki)
	if err != nil {
		return nil, err
	}
	switch k := pub.(type) {
	case *ecdsa.PublicKey:
		return newECDSADecoy(k.Curve)
	case ed25519.PublicKey:
		_, private, err := ed25519.GenerateKey(rand.Reader)
		return func(tbs []byte) ([]byte, error) { return ed25519.Sign(private, tbs), nil }, err
	case *mldsa.PublicKey:
		private, err := mldsa.GenerateKey(k.Parameters())
		return func(tbs []byte) ([]byte, error) { return private.Sign(nil, tbs, nil) }, err
	case *rsa.PublicKey:
		// Making an RSA key takes a second. Without the public key, any number below the
		// modulus looks like a signature.
		return func([]byte) ([]byte, error) {
			n, err := rand.Int(rand.Reader, k.N)
			if err != nil {
				return nil, err
			}
			return n.FillBytes(make([]byte, k.Size())), nil
		}, nil
	}
	return nil, fmt.Errorf("%w: %s", errNoDecoy, alg)
}

func newECDSADecoy(curve elliptic.Curve) (decoySigner, error) {
	private, err := ecdsa.GenerateKey(curve, rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make a throw-away key: %w", err)
	}
	return func(tbs []byte) ([]byte, error) { return ecdsa.SignASN1(rand.Reader, private, tbs) }, nil
}
