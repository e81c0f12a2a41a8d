package selfcheck

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"fmt"
	"math/big"

	"filippo.io/nistec"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const scalarBytes = 32

var order = elliptic.P256().Params().N

// A table holds multiples of a public key Q. Entry [i][b] is Q times the big-endian scalar whose
// only nonzero byte is b at position i, so any multiple of Q is the sum of one entry from each row.
//
// All field and point operations are those of nistec, the code of Go's standard library. Its Add is
// complete: equal points and the point at infinity need no special case.
type table [scalarBytes][256]nistec.P256Point

func newTable(spki []byte) (*table, error) {
	public, err := hsm.ParseSPKI(spki)
	if err != nil {
		return nil, err
	}
	key, ok := public.(*ecdsa.PublicKey)
	if !ok {
		return nil, fmt.Errorf("%T is not a P-256 key: %w", public, hsm.ErrMismatch)
	}
	encoded, err := key.Bytes()
	if err != nil {
		return nil, err
	}
	step, err := nistec.NewP256Point().SetBytes(encoded)
	if err != nil {
		return nil, err
	}
	t := new(table)
	for i := scalarBytes - 1; i >= 0; i-- {
		sum := nistec.NewP256Point()
		for b := range t[i] {
			t[i][b].Set(sum)
			sum.Add(sum, step)
		}
		step = sum
	}
	return t, nil
}

// verify reports whether sig is a valid signature of a SHA-256 digest (FIPS 186-5, section 6.4.2).
func (t *table) verify(digest, sig []byte) bool {
	raw, err := hsm.RawECDSA(lifecycle.ES256, sig)
	if err != nil || len(digest) != scalarBytes {
		return false
	}
	r, s := new(big.Int).SetBytes(raw[:scalarBytes]), new(big.Int).SetBytes(raw[scalarBytes:])
	if r.Sign() == 0 || s.Sign() == 0 || r.Cmp(order) >= 0 || s.Cmp(order) >= 0 {
		return false
	}
	w := new(big.Int).ModInverse(s, order)
	point, err := nistec.NewP256Point().ScalarBaseMult(product(new(big.Int).SetBytes(digest), w))
	if err != nil {
		return false
	}
	for i, b := range product(r, w) {
		point.Add(point, &t[i][b])
	}
	encoded, err := point.BytesX() // fails for the point at infinity
	if err != nil {
		return false
	}
	x := new(big.Int).SetBytes(encoded)
	return x.Mod(x, order).Cmp(r) == 0
}

// product returns a times b modulo the group order.
func product(a, b *big.Int) []byte {
	p := new(big.Int).Mul(a, b)
	return p.Mod(p, order).FillBytes(make([]byte, scalarBytes))
}
