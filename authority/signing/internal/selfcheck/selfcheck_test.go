package selfcheck

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"math/big"
	"slices"
	"testing"
	"testing/cryptotest"

	"filippo.io/nistec"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

type testKey struct {
	private *ecdsa.PrivateKey
	spki    []byte
	table   *table
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func scalar(n *big.Int) []byte { return n.FillBytes(make([]byte, scalarBytes)) }

func newTestKey(d []byte) *testKey {
	private := must(ecdsa.ParseRawPrivateKey(elliptic.P256(), d))
	spki := must(hsm.MarshalSPKI(private.Public()))
	return &testKey{private, spki, must(newTable(spki))}
}

func digestOf(s string) []byte {
	sum := sha256.Sum256([]byte(s))
	return sum[:]
}

func (k *testKey) sign(digest []byte) []byte {
	return must(ecdsa.SignASN1(rand.Reader, k.private, digest))
}

// compare fails unless the table and the standard library agree, and returns their result.
func (k *testKey) compare(t testing.TB, digest, sig []byte) bool {
	t.Helper()
	want := hsm.VerifySignature(lifecycle.ES256, k.spki, digest, sig) == nil
	if got := k.table.verify(digest, sig); got != want {
		t.Fatalf("digest %x, signature %x: table says %v, crypto/ecdsa %v", digest, sig, got, want)
	}
	return want
}

func TestTableEntries(t *testing.T) {
	k := newTestKey(digestOf("key"))
	q := must(nistec.NewP256Point().SetBytes(must(k.private.PublicKey.Bytes())))
	for i := range k.table {
		for _, b := range []byte{0, 1, 2, 127, 255} {
			n := make([]byte, scalarBytes)
			n[i] = b
			if want := must(nistec.NewP256Point().ScalarMult(q, n)); !bytes.Equal(k.table[i][b].Bytes(), want.Bytes()) {
				t.Errorf("entry [%d][%d] is wrong", i, b)
			}
		}
	}
}

func TestTableRejectsEveryFlippedBit(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	k, digest := newTestKey(digestOf("key")), digestOf("message")
	sig := k.sign(digest)
	if !k.compare(t, digest, sig) || !k.compare(t, digest, must(hsm.OtherECDSA(lifecycle.ES256, sig))) {
		t.Fatal("a valid signature was rejected")
	}
	if newTestKey(digestOf("another key")).compare(t, digest, sig) {
		t.Error("another key accepted the signature")
	}
	for _, b := range [][]byte{digest, sig} {
		for bit := range 8 * len(b) {
			b[bit/8] ^= 1 << (bit % 8)
			if k.compare(t, digest, sig) {
				t.Errorf("accepted with bit %d flipped", bit)
			}
			b[bit/8] ^= 1 << (bit % 8)
		}
	}
}

// With the private keys 1 and n-1 and small scalars, sums meet equal points and the point at infinity.
func TestTableEdgeCases(t *testing.T) {
	one := big.NewInt(1)
	last := new(big.Int).Sub(order, one)
	gx := elliptic.P256().Params().Gx
	twoGx := new(big.Int).SetBytes(must(must(nistec.NewP256Point().ScalarBaseMult(scalar(big.NewInt(2)))).BytesX()))
	values := []*big.Int{new(big.Int), one, last, order, new(big.Int).Add(order, one), gx, twoGx, new(big.Int).SetBytes(bytes.Repeat([]byte{0xff}, scalarBytes))}
	valid := 0
	for _, d := range []*big.Int{one, last} {
		k := newTestKey(scalar(d))
		for _, digest := range values {
			for _, r := range values {
				for _, s := range values {
					if k.compare(t, scalar(digest), must(hsm.DERFromRaw(slices.Concat(scalar(r), scalar(s))))) {
						valid++
					}
				}
			}
		}
	}
	if valid == 0 {
		t.Error("no case was a valid signature")
	}
}

func FuzzTable(f *testing.F) {
	k, digest := newTestKey(digestOf("key")), digestOf("message")
	sig := k.sign(digest)
	f.Add(digest, sig)
	f.Add(digest[:31], sig)
	f.Add(digest, append(slices.Clone(sig), 0))
	f.Fuzz(func(t *testing.T, digest, sig []byte) {
		k.compare(t, digest, sig)
		if len(digest) == scalarBytes && !k.compare(t, digest, k.sign(digest)) {
			t.Error("a valid signature was rejected")
		}
	})
}

func TestVerifierBuildsTableForBusyKey(t *testing.T) {
	var v Verifier
	k, digest := newTestKey(digestOf("key")), digestOf("message")
	for range 2 * buildEvery {
		if err := v.Verify(lifecycle.ES256, k.spki, digest, k.sign(digest)); err != nil {
			t.Fatal(err)
		}
	}
	if got := v.misses.Load(); got != buildEvery {
		t.Errorf("%d signatures were verified without the table, want %d", got, buildEvery)
	}
	other := newTestKey(digestOf("another key"))
	if err := v.Verify(lifecycle.ES256, k.spki, digest, other.sign(digest)); !errors.Is(err, hsm.ErrSignature) {
		t.Errorf("signature of another key: got %v, want ErrSignature", err)
	}
	if err := v.Verify(lifecycle.ES256, other.spki, digest, k.sign(digest)); !errors.Is(err, hsm.ErrSignature) {
		t.Errorf("another public key: got %v, want ErrSignature", err)
	}
	if err := v.Verify(lifecycle.RS256, k.spki, digest, k.sign(digest)); !errors.Is(err, hsm.ErrMismatch) {
		t.Errorf("another algorithm: got %v, want ErrMismatch", err)
	}
}

func TestVerifierLimitsTables(t *testing.T) {
	var v Verifier
	for range maxTables + 1 {
		if err := v.addTable(must(hsm.MarshalSPKI(must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)).Public()))); err != nil {
			t.Fatal(err)
		}
	}
	if len(v.tables) != maxTables {
		t.Errorf("got %d tables, want %d", len(v.tables), maxTables)
	}
}

func BenchmarkVerify(b *testing.B) {
	k, digest := newTestKey(digestOf("key")), digestOf("message")
	sigs := make([][]byte, 1024)
	for i := range sigs {
		sigs[i] = k.sign(digest)
	}
	for name, verify := range map[string]func(sig []byte) bool{
		"table":  func(sig []byte) bool { return k.table.verify(digest, sig) },
		"stdlib": func(sig []byte) bool { return ecdsa.VerifyASN1(&k.private.PublicKey, digest, sig) },
	} {
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				if !verify(sigs[i%len(sigs)]) {
					b.Fatal("a valid signature was rejected")
				}
			}
		})
	}
}
