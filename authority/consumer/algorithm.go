package consumer

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"fmt"
	"sync"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// AlgorithmTest lets an instance prove that it verifies an algorithm before a key with that algorithm
// is published. Its messages are JWS signing inputs, and a test key has signed half of them. No real
// key is involved.
type AlgorithmTest struct {
	CanaryKID
	SPKI []byte // of the test key
	JWKS []byte // the trust set with the test key, because one unknown key can break a whole set
}

// testKeys caches one test key for each algorithm, because an RSA key takes long to generate.
type testKeys struct {
	mu   sync.Mutex // guards keys, and makes concurrent requests wait for one generation
	keys map[lifecycle.Algorithm]crypto.Signer
}

func (t *testKeys) get(alg lifecycle.Algorithm) (crypto.Signer, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if key, ok := t.keys[alg]; ok {
		return key, nil
	}
	key, err := hsm.GenerateInMemory(alg, lifecycle.MinRSABits)
	if err != nil {
		return nil, fmt.Errorf("generate a test key: %w", err)
	}
	t.keys[alg] = key
	return key, nil
}

// newAlgorithmTest returns a test for the algorithm of a version, and its valid items.
func (s *Service) newAlgorithmTest(set *publish.TrustSet, version uint64, alg lifecycle.Algorithm) (t *AlgorithmTest, good uint16, err error) {
	key, err := s.testKeys.get(alg)
	if err != nil {
		return nil, 0, err
	}
	t = &AlgorithmTest{CanaryKID: CanaryKID{Version: version, Alg: alg, Node: s.Ledger.NodeID()}}
	if t.SPKI, err = hsm.MarshalSPKI(key.Public()); err != nil {
		return nil, 0, err
	}
	if t.JWKS, t.KID, err = set.With(alg, t.SPKI); err != nil {
		return nil, 0, err
	}
	decoy, err := newDecoySigner(alg, t.SPKI)
	if err != nil {
		return nil, 0, err
	}
	var opts crypto.SignerOpts = hsm.CryptoHash(alg.Hash())
	if alg == lifecycle.PS256 {
		opts = &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash, Hash: crypto.SHA256}
	}
	encode := base64.RawURLEncoding.EncodeToString
	header, nonce := encode(fmt.Appendf(nil, `{"alg":%q,"kid":%q,"typ":"JWT"}`, alg, t.KID)), newNonce()
	_, good = chooseGood()
	for n := range signing.CanaryItems {
		message := []byte(header + "." + encode(fmt.Appendf(nil, `{"sub":"chancery algorithm test","jti":"%s-%d"}`, nonce, n)))
		var sig []byte
		if tbs := hsm.Digest(alg, message); good&(1<<n) != 0 {
			sig, err = key.Sign(rand.Reader, tbs, opts)
		} else {
			sig, err = decoy(tbs)
		}
		if err != nil {
			return nil, 0, fmt.Errorf("sign with a test key: %w", err)
		}
		t.Messages, t.Sigs = append(t.Messages, message), append(t.Sigs, sig)
	}
	return t, good, nil
}
