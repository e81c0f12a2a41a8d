package consumercmd

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestPEMListsActiveKeyFirst(t *testing.T) {
	var kids, jwks []string
	var pems [][]byte
	for n := range byte(2) {
		key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{n}, ed25519.SeedSize)).Public().(ed25519.PublicKey)
		spki, err := x509.MarshalPKIXPublicKey(key)
		if err != nil {
			t.Fatal(err)
		}
		kid := kidOf(&x509.Certificate{RawSubjectPublicKeyInfo: spki})
		kids, pems = append(kids, kid), append(pems, publish.EncodePEM(spki))
		jwks = append(jwks, fmt.Sprintf(`{"kty":"OKP","crv":"Ed25519","alg":"EdDSA","use":"sig","kid":%q,"x":%q}`, kid, base64.RawURLEncoding.EncodeToString(key)))
	}
	set, err := client.ParseKeySet([]byte(`{"keys":[` + strings.Join(jwks, ",") + `]}`))
	if err != nil {
		t.Fatal(err)
	}
	p := &pemFile{follower: &client.Follower{Key: "k"}, out: filepath.Join(t.TempDir(), "out")}
	for n := range kids {
		want := slices.Concat(pems[n], pems[1-n])
		shared := wire.StatusClaims{ActiveVersion: uint64(n + 1), Versions: []wire.VersionClaims{{Version: 1, KIDs: kids[:1]}, {Version: 2, KIDs: kids[1:]}}}
		distributed := wire.StatusClaims{ActiveVersion: 1, Versions: []wire.VersionClaims{{Version: 1, KIDs: kids}}}
		for _, p.status = range []wire.StatusClaims{shared, {}} { // without a status, the file decides
			if text, err := p.encodeFor(set); err != nil || !bytes.Equal(text, want) {
				t.Errorf("key %d is not first with status %+v: %v", n, p.status, err)
			}
			if err := os.WriteFile(p.out, want, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		p.status = distributed
		if text, err := p.encodeFor(set); len(text) != len(want) || err == nil || isUsageError(err) {
			t.Errorf("a distributed key must replace the file, with an error: got %q, %v", text, err)
		}
	}
}

func TestPEMDropsRevokedKeyWithoutStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t) // its client cannot verify a status
		a.encode = (&pemFile{follower: a.follower, out: a.files.out}).encode
		if err := os.WriteFile(a.files.out, []byte("revoked"), 0o600); err != nil {
			t.Fatal(err)
		}
		err := a.useTrustSet(t.Context(), &wire.TrustSetClaims{JWKS: []byte(emptyJWKS)})
		if text, errRead := os.ReadFile(a.files.out); err == nil || errRead != nil || len(text) > 0 {
			t.Errorf("the file has %q; errors: %v, %v", text, err, errRead)
		}
	})
}
