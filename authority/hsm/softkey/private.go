package softkey

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"

	pqx509 "filippo.io/mldsa/x509"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// pair is a decrypted key pair.
type pair struct {
	object  hsm.Object
	alg     lifecycle.Algorithm
	private crypto.Signer
}

// attributes describes software keys. They leave the process only in encrypted form, but they
// do leave it.
var attributes = hsm.Attributes{Sensitive: true, Extractable: true, Sign: true}

// newPair computes the public key from the private one, so that they always match.
func newPair(id hsm.ObjectID, label string, alg lifecycle.Algorithm, private crypto.Signer) (*pair, error) {
	if err := hsm.CheckKey(alg, private.Public()); err != nil {
		return nil, err
	}
	spki, err := hsm.MarshalSPKI(private.Public())
	if err != nil {
		return nil, err
	}
	return &pair{
		object:  hsm.Object{ID: id, Label: label, SPKI: spki, Attributes: attributes},
		alg:     alg,
		private: private,
	}, nil
}

// openPair makes a key pair from a decrypted record.
func openPair(id hsm.ObjectID, rec record) (*pair, error) {
	parsed, err := pqx509.ParsePKCS8PrivateKey(rec.pkcs8)
	if err != nil {
		return nil, damaged("encrypted private key does not parse: %v", err)
	}
	private, ok := parsed.(crypto.Signer)
	if !ok {
		return nil, damaged("encrypted private key is a %T", parsed)
	}
	p, err := newPair(id, rec.label, rec.alg, private)
	if err != nil {
		return nil, damaged("encrypted private key is not for %q: %v", string(rec.alg), err)
	}
	return p, nil
}

// sign makes one signature. The caller has checked the length of input.
func (p *pair) sign(alg lifecycle.Algorithm, input []byte) ([]byte, error) {
	var opts crypto.SignerOpts = hsm.CryptoHash(alg.Hash())
	if alg == lifecycle.PS256 {
		opts = &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash, Hash: crypto.SHA256}
	}
	fault.Reached(fault.SignInHSM)
	return p.private.Sign(rand.Reader, input, opts)
}
