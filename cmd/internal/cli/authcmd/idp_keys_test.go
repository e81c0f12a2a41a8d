package authcmd_test

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestIDPAddKeyFormats(t *testing.T) {
	text := func(b []byte, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	block := func(label, der string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: []byte(der)}))
	}
	key := idptest.Key(t, "k1")
	public := block("PUBLIC KEY", text(x509.MarshalPKIXPublicKey(key.Public().Key)))
	for name, c := range map[string]struct {
		content string
		keys    int
		wantErr string
	}{
		"one JWK":             {content: text(json.Marshal(key.Public())), keys: 1},
		"PEM public key":      {content: public, keys: 1},
		"key and certificate": {content: public + idptest.New(t).CA, keys: 2},
		"PEM private key":     {content: block("PRIVATE KEY", text(x509.MarshalPKCS8PrivateKey(key.Key))), wantErr: "private or secret key"},
		"private JWK":         {content: `{"keys":[` + text(json.Marshal(key)) + `]}`, wantErr: "private or secret key"},
		"discovery document":  {content: `{"jwks_uri":"https://127.0.0.1/keys"}`, wantErr: "is a discovery document"},
		"other JSON":          {content: `[]`, wantErr: "is not a JWK set"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "keys")
			text(nil, os.WriteFile(file, []byte(c.content), 0o600))
			var sent wire.AddIDP
			got := clitest.RunArgs(t, func(w http.ResponseWriter, r *http.Request) {
				if err := json.NewDecoder(r.Body).Decode(&sent); err != nil {
					t.Error(err)
				}
				clitest.RespondError(wire.Denied)(w)
			}, "idp", "add", "k8s", "--issuer", "k8s", "--audience", "a", "--jwks", file)
			if c.wantErr != "" {
				if sent.Name != "" || !strings.Contains(got.Stderr, c.wantErr) {
					t.Errorf("sent %+v and got %q, want no request and %q", sent, got.Stderr, c.wantErr)
				}
			} else if set, err := idp.ParseKeySet([]byte(sent.JWKS)); len(set.Keys) != c.keys {
				t.Errorf("sent %d keys (%v), want %d: %s", len(set.Keys), err, c.keys, got.Stderr)
			}
		})
	}
}
