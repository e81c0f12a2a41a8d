package client

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestKeySetRejectsSamples(t *testing.T) {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	jwks, _ := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "imported", Algorithm: "ES256", Use: "sig"}}})
	set, err := ParseKeySet(jwks)
	if err != nil {
		t.Fatal(err)
	}
	sign := func(message []byte) (digest, signature []byte) {
		digest = new(sha256.Sum256(message))[:]
		r, s, _ := ecdsa.Sign(rand.Reader, key, digest)
		return digest, append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)
	}
	input := lifecycle.SampleMessage(lifecycle.ForToken, lifecycle.ES256, "imported")
	for message, valid := range map[string]bool{"release": true, lifecycle.ArtifactSample: false, string(input): false} {
		digest, signature := sign([]byte(message))
		_, ofMessage := set.VerifyAny(bytes.NewReader([]byte(message)), signature, "")
		_, ofDigest := set.VerifyDigest(lifecycle.SHA256, digest, signature, wire.FormatRaw, "")
		if (ofMessage == nil) != valid || (ofDigest == nil) != valid {
			t.Errorf("%q: %v, and its digest: %v", message, ofMessage, ofDigest)
		}
	}

	_, signature := sign(input)
	header, claims, _ := strings.Cut(string(input), ".")
	payload, _ := base64.RawURLEncoding.DecodeString(claims)
	if string(payload) != `{"aud":"chancery-sample","exp":946684800}` {
		t.Errorf("stored samples are over other claims than %s", payload)
	}
	suffix := "." + base64.RawURLEncoding.EncodeToString(signature)
	if _, err := set.VerifyJWT(string(input)+suffix, time.Now()); err == nil || !strings.Contains(err.Error(), "expired") {
		t.Errorf("as a JWT: %v", err)
	}
	if _, err := set.VerifyJWS(header+"."+suffix, payload); err == nil {
		t.Error("it verifies as a detached JWS")
	}
}
