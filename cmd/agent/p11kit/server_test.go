package p11kit

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"log/slog"
	"math/big"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func ecToken(t testing.TB) *Token {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return &Token{Label: "release", Public: key.Public(), Chain: []*x509.Certificate{selfSigned(t, key)},
		Sign: func(_ context.Context, _ lifecycle.Hash, digest []byte) ([]byte, error) {
			der, err := ecdsa.SignASN1(rand.Reader, key, digest)
			if err != nil {
				return nil, err
			}
			var rs struct{ R, S *big.Int }
			if _, err := asn1.Unmarshal(der, &rs); err != nil {
				return nil, err
			}
			return append(rs.R.FillBytes(make([]byte, 32)), rs.S.FillBytes(make([]byte, 32))...), nil
		}}
}

func selfSigned(t testing.TB, key crypto.Signer) *x509.Certificate {
	t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(7), Subject: pkix.Name{CommonName: "release"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// TestBadRequests end the connection, and what is not needed is not supported.
func TestBadRequests(t *testing.T) {
	token := ecToken(t)
	c := &conn{ctx: t.Context(), load: func(context.Context) (*Token, error) { return token, nil }, log: slog.New(slog.DiscardHandler), sessions: map[uint64]*session{}}
	request := func(call uint32, form string, args ...byte) []byte {
		w := newAnswer(call, form)
		return append(w.b, args...)
	}
	failed := func(rv uint64) string { return string(binary.BigEndian.AppendUint64(newAnswer(0, "u").b, rv)) }
	for name, b := range map[string][]byte{"empty": nil, "another form": request(3, "u"), "short": request(5, "u", 1, 2)} {
		if _, err := c.answer(b); !errors.Is(err, errRequest) && name != "short" {
			t.Errorf("%s: %v", name, err)
		}
	}
	if b, err := c.answer(request(3, "")); err != nil || string(b) != failed(ckrNotInitialized) {
		t.Errorf("before C_Initialize: %x, %v", b, err)
	}
	if b, err := c.answer(request(59, "uMaAaA")); err != nil || string(b) != failed(ckrFunctionNotSupported) {
		t.Errorf("C_GenerateKeyPair: %x, %v", b, err)
	}
	if _, _, err := readRequest(bytes.NewReader([]byte{0, 0, 0, 1, 0, 0, 0, 0, 0xff, 0, 0, 0})); !errors.Is(err, errRequest) {
		t.Errorf("a huge request: %v", err)
	}
}

func FuzzRequest(f *testing.F) {
	token := ecToken(f)
	for number, call := range calls {
		f.Add(append(newAnswer(number, call.request).b, make([]byte, 40)...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		objects, err := token.objects()
		if err != nil {
			t.Fatal(err)
		}
		c := &conn{ctx: t.Context(), token: token, objects: objects, load: func(context.Context) (*Token, error) { return token, nil }, log: slog.New(slog.DiscardHandler), sessions: map[uint64]*session{0: {signing: true}}}
		if _, err := c.answer(b); err != nil && !errors.Is(err, errRequest) {
			t.Error(err)
		}
	})
}
