package signcmd

import (
	"os"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestSignatureFormat(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, test := range []struct{ name, content, want string }{
		{"new.sig", "", ""},
		{"new.JWS", "", wire.FormatJWS},
		{"binary.jws", "\x30\x44\x02\x20", ""},
		{"base64.sig", strings.Repeat("MEUC", 24) + "\r\n", wire.FormatBase64},
		{"jws.sig", "eyJhbGciOiJFUzI1NiJ9..c2ln\n", wire.FormatJWS},
	} {
		if test.content != "" {
			if err := os.WriteFile(test.name, []byte(test.content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := signatureFormat(test.name); got != test.want {
			t.Errorf("%s: got format %q, want %q", test.name, got, test.want)
		}
	}
}
