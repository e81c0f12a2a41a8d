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

// algorithmTests caches one test for each algorithm, because an RSA key takes long to generate, and
// every instance would cost 16 signatures.
type algorithmTests struct {
	mu    sync.Mutex // guards tests, and makes concurrent requests wait for one generation
	tests map[lifecycle.Algorithm]cachedTest
}

type cachedTest struct {
	test      AlgorithmTest // without Version, Node and JWKS
	good      uint16
	expiresAt lifecycle.Instant
}

func (c *algorithmTests) get(alg lifecycle.Algorithm, now lifecycle.Instant) (cachedTest, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now >= c.tests[alg].expiresAt {
		t, good, err := newAlgorithmTest(alg)
		if err != nil {
			return cachedTest{}, err
		}
		c.tests[alg] = cachedTest{*t, good, now.Add(canaryTTL)}
	}
	return c.tests[alg], nil
}

// algorithmTest returns a test for the algorithm of a version, and its valid items.
func (s *Service) algorithmTest(set *publish.TrustSet, version uint64, alg lifecycle.Algorithm) (*AlgorithmTest, uint16, error) {
	cached, err := s.algorithmTests.get(alg, s.now())
	if err != nil {
		return nil, 0, err
	}
	t := cached.test
	t.Version, t.Node = version, s.Ledger.NodeID()
	t.JWKS, _, err = set.With(alg, t.SPKI)
	return &t, cached.good, err
}

// newAlgorithmTest generates a test key and signs the items.
func newAlgorithmTest(alg lifecycle.Algorithm) (t *AlgorithmTest, good uint16, err error) {
	key, err := hsm.GenerateInMemory(alg, lifecycle.MinRSABits)
	if err != nil {
		return nil, 0, fmt.Errorf("generate a test key: %w", err)
	}
	t = &AlgorithmTest{CanaryKID: CanaryKID{Alg: alg}}
	if t.SPKI, err = hsm.MarshalSPKI(key.Public()); err != nil {
		return nil, 0, err
	}
	if t.KID, err = publish.Thumbprint(t.SPKI); err != nil {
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
