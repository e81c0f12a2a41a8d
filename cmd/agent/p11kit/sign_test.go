package p11kit

import (
	"bytes"
	"context"
	"crypto/rsa"
	"log/slog"
	"math/big"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// signOnce calls C_SignInit and C_Sign, and returns the hash that the token was asked for and the log.
func signOnce(t *testing.T, token *Token, mechanism uint64, parameters, data []byte) (signed lifecycle.Hash, log string) {
	t.Helper()
	token.Sign = func(_ context.Context, h lifecycle.Hash, digest []byte) ([]byte, error) {
		if signed = h; len(digest) != h.Size() {
			t.Errorf("%s digest of %d bytes", h, len(digest))
		}
		return []byte{1}, nil
	}
	objects, err := token.objects()
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	c := &conn{ctx: t.Context(), token: token, objects: objects, log: slog.New(slog.NewTextHandler(&out, nil)), sessions: map[uint64]*session{1: {}}}
	start := newAnswer(42, "uMu")
	start.ulongs(1)
	start.uint32(uint32(mechanism))
	start.b = append(start.b, parameters...)
	start.ulongs(1)
	sign := newAnswer(43, "uayfy")
	sign.ulongs(1)
	sign.array(data, maxRequest)
	sign.uint32(1024)
	for _, request := range []*writer{start, sign} {
		if _, err := c.answer(request.b); err != nil {
			t.Fatal(err)
		}
	}
	return signed, out.String()
}

func rsaPublicToken() *Token {
	return &Token{Public: &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), 2047), E: 65537}}
}

func TestSignWithClientHash(t *testing.T) {
	for i, h := range lifecycle.Hashes {
		digest := make([]byte, h.Size())
		for _, c := range []struct {
			token     *Token
			mechanism uint64
			data      []byte
		}{
			{ecToken(t), ckmECDSA, digest},
			{ecToken(t), ckmECDSASHA256 + uint64(i), []byte("message")},
			{rsaPublicToken(), ckmRSA, append(hsm.DigestInfoPrefix(h), digest...)},
			{rsaPublicToken(), ckmSHA256RSA + uint64(i), []byte("message")},
		} {
			for version, parameters := range map[string][]byte{"0.24": {0xff, 0xff, 0xff, 0xff}, "0.25.6": nil} {
				if got, log := signOnce(t, c.token, c.mechanism, parameters, c.data); got != h || log != "" {
					t.Errorf("p11-kit %s, mechanism %#x: signed %q, want %s; log: %s", version, c.mechanism, got, h, log)
				}
			}
		}
	}
}

func TestRefusalsAreLogged(t *testing.T) {
	for _, c := range []struct {
		token     *Token
		mechanism uint64
		data      []byte
		want      string
	}{
		{ecToken(t), ckmECDSA, make([]byte, 20), `function=C_Sign result=CKR_DATA_LEN_RANGE err="the 20 bytes`},
		{ecToken(t), ckmRSA, nil, `function=C_SignInit result=CKR_MECHANISM_INVALID err="mechanism 0x1 `},
		{rsaPublicToken(), ckmRSA, make([]byte, 32), "DigestInfo"},
		{rsaPublicToken(), ckmRSA, append(hsm.DigestInfoPrefix(lifecycle.SHA256), make([]byte, 48)...), "DigestInfo"},
	} {
		if got, log := signOnce(t, c.token, c.mechanism, nil, c.data); got != lifecycle.NoHash || !strings.Contains(log, c.want) {
			t.Errorf("signed %q, log %q, want a refusal with %q", got, log, c.want)
		}
	}
}
