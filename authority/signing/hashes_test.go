package signing_test

import (
	"crypto/ecdsa"
	"crypto/rsa"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func digestInput(h lifecycle.Hash) signing.Input {
	sum := hsm.CryptoHash(h).New()
	sum.Write([]byte("hello"))
	return signing.Input{Digest: sum.Sum(nil), Hash: h}
}

func TestSignDigestOfAnyHash(t *testing.T) {
	for _, alg := range []lifecycle.Algorithm{lifecycle.ES256, lifecycle.ES384, lifecycle.RS256} {
		f := build(t)
		public, err := hsm.ParseSPKI(f.create("ci-strict", lifecycle.ForCode, alg, nil).SPKI)
		if err != nil {
			t.Fatal(err)
		}
		inputs := []signing.Input{digestInput(lifecycle.SHA256), digestInput(lifecycle.SHA384), digestInput(lifecycle.SHA512)}
		items, err := f.signStrict(inputs...)
		if err != nil {
			t.Fatal(err)
		}
		for i, in := range inputs {
			valid := false
			switch key := public.(type) {
			case *ecdsa.PublicKey:
				valid = ecdsa.VerifyASN1(key, in.Digest, items[i].Bytes)
			case *rsa.PublicKey:
				valid = rsa.VerifyPKCS1v15(key, hsm.CryptoHash(in.Hash), in.Digest, items[i].Bytes) == nil
			}
			if !valid || items[i].Hash != in.Hash || items[i].RecordIndex == 0 {
				t.Errorf("%s with %s: valid = %t, item = %+v", alg, in.Hash, valid, items[i])
			}
		}
	}
}

func TestPolicyRestrictsHashes(t *testing.T) {
	f := build(t)
	f.create("ci-strict", lifecycle.ForCode, lifecycle.ES256, func(p *lifecycle.Policy) { p.Hashes = []lifecycle.Hash{lifecycle.SHA384} })
	if _, err := f.signStrict(digestInput(lifecycle.SHA384)); err != nil {
		t.Error(err)
	}
	for _, in := range []signing.Input{digestInput(lifecycle.SHA256), digestInput(lifecycle.SHA512), {Digest: make([]byte, 32)}, {Digest: make([]byte, 48)}} {
		_, err := f.signStrict(in)
		code(t, err, "bad_digest")
	}
}
