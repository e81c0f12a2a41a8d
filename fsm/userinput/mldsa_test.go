package userinput

import (
	"crypto/sha3"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"strings"
	"testing"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"
)

// mldsaFile builds PKCS #8 files of one ML-DSA-65 key.
type mldsaFile struct {
	t        testing.TB
	key      *mldsa.PrivateKey
	expanded []byte // only its length and its hash of the public key are real
}

func newMLDSAFile(t testing.TB) mldsaFile {
	key := must[*mldsa.PrivateKey](t)(mldsa.GenerateKey(mldsa.MLDSA65()))
	expanded := make([]byte, 4032)
	copy(expanded[64:], sha3.SumSHAKE256(key.PublicKey().Bytes(), 64))
	return mldsaFile{t, key, expanded}
}

// signatureAlgorithm returns an identifier in NIST's arc: 18 is ML-DSA-65, and 33 its HashML-DSA.
func signatureAlgorithm(last int) pkix.AlgorithmIdentifier {
	return pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 3, last}}
}

func (f mldsaFile) encode(alg pkix.AlgorithmIdentifier, content any) []byte {
	der := must[[]byte](f.t)
	return der(asn1.Marshal(struct {
		Version   int
		Algorithm pkix.AlgorithmIdentifier
		Key       []byte
	}{0, alg, der(asn1.Marshal(content))}))
}

func seedOnly(seed []byte) any { return asn1.RawValue{Class: asn1.ClassContextSpecific, Bytes: seed} }

func seedAndExpanded(seed, expanded []byte) any {
	return struct{ Seed, Expanded []byte }{seed, expanded}
}

func TestMLDSAPrivateKey(t *testing.T) {
	f, alg := newMLDSAFile(t), signatureAlgorithm(18)
	seed := f.key.Bytes()
	for name, content := range map[string]any{"seed": seedOnly(seed), "bare seed": asn1.RawValue{FullBytes: seed}, "both": seedAndExpanded(seed, f.expanded)} {
		der := f.encode(alg, content)
		for _, file := range [][]byte{der, []byte(armour("PRIVATE KEY", der))} {
			if key, err := PrivateKey("key", file); err != nil || !f.key.Equal(key) || !HoldsPrivateKey(file) {
				t.Errorf("%s: got a %T and error %v", name, key, err)
			}
		}
	}

	withNull := alg
	withNull.Parameters = asn1.NullRawValue
	for _, c := range []struct {
		der  []byte
		want string
	}{
		{f.encode(alg, f.expanded), "without its seed"},
		{f.encode(alg, seedOnly(nil)), "seed has 0 bytes instead of 32"},
		{f.encode(alg, seedOnly(seed[:31])), "seed has 31 bytes instead of 32"},
		{f.encode(alg, seedAndExpanded(append(slices.Clone(seed), 0), f.expanded)), "seed has 33 bytes instead of 32"},
		{f.encode(alg, seedAndExpanded(seed, newMLDSAFile(t).expanded)), "does not belong to its expanded key"},
		{f.encode(alg, seedAndExpanded(seed, nil)), "does not belong to its expanded key"},
		{f.encode(alg, seedAndExpanded(seed, f.expanded[:4031])), "does not belong to its expanded key"},
		{f.encode(signatureAlgorithm(17), seedAndExpanded(seed, f.expanded)), "does not belong to its expanded key"},
		{f.encode(withNull, seedOnly(seed)), "algorithm identifier has parameters"},
		{f.encode(signatureAlgorithm(33), seedOnly(seed)), "unsupported type HashML-DSA"},
	} {
		if _, err := PrivateKey("key", []byte(armour("PRIVATE KEY", c.der))); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got error %v, want %q", err, c.want)
		}
	}
}

func TestMLDSAPublicKey(t *testing.T) {
	public := newMLDSAFile(t).key.PublicKey()
	if got, err := PublicKey("key", must[[]byte](t)(pqx509.MarshalPKIXPublicKey(public))); err != nil || !public.Equal(got) {
		t.Errorf("got a %T and error %v", got, err)
	}
	withNull := signatureAlgorithm(18)
	withNull.Parameters = asn1.NullRawValue
	for name, c := range map[string]struct {
		alg pkix.AlgorithmIdentifier
		raw []byte
	}{
		"short":       {signatureAlgorithm(18), public.Bytes()[1:]},
		"another set": {signatureAlgorithm(17), public.Bytes()},
		"parameters":  {withNull, public.Bytes()},
		"HashML-DSA":  {signatureAlgorithm(33), public.Bytes()},
	} {
		spki := must[[]byte](t)(asn1.Marshal(struct {
			Algorithm pkix.AlgorithmIdentifier
			Key       asn1.BitString
		}{c.alg, asn1.BitString{Bytes: c.raw, BitLength: 8 * len(c.raw)}}))
		if key, err := PublicKey("key", []byte(armour("PUBLIC KEY", spki))); err == nil || key != nil {
			t.Errorf("%s: got a %T and error %v", name, key, err)
		}
	}
}
