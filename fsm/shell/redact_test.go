package shell

import (
	"crypto/sha512"
	"encoding/base64"
	"encoding/pem"
	"strconv"
	"strings"
	"testing"
)

func TestRedactRemovesKeys(t *testing.T) {
	a, b := sha512.Sum512([]byte("a")), sha512.Sum512([]byte("b"))
	der := append(a[:], b[:]...)
	body := base64.StdEncoding.EncodeToString(der)
	var outputs []string
	for _, label := range []string{"PRIVATE KEY", "EC PRIVATE KEY", "OPENSSH PRIVATE KEY", "PGP PRIVATE KEY BLOCK"} {
		key := string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
		for _, text := range []string{key, strconv.Quote(key), strings.ReplaceAll(key, "\n", "\r\n"), strings.ReplaceAll(key, "\n", " ")} {
			for cut := range len(text) {
				outputs = append(outputs, text[:cut], text[cut:])
			}
		}
	}
	outputs = append(outputs, body[:64]+"\n"+body[64:80], `{"kty":"EC","d":"`+body[:20], "AGE-SECRET-KEY-1"+strings.ReplaceAll(body[:8], "+", "A"), "\x30\x2e\x02\x01\x00"+body[:20])
	for _, output := range outputs {
		got := Redact(output)
		for i := range len(body) - 6 {
			if strings.Contains(got, body[i:i+6]) {
				t.Fatalf("Redact(%q) = %q", output, got)
			}
		}
	}
	if got := Redact("priv:\n    3b:5f:10\n    9c\npub:"); got != "priv:\n[redacted]pub:" {
		t.Errorf("a key as text: %q", got)
	}
}

func TestRedactKeepsDiagnostics(t *testing.T) {
	for _, text := range []string{
		"cat: /Users/alice/Documents/certificates/haproxy/web.pem: No such file or directory",
		"serial " + strings.Repeat("0A", 20) + ", digest " + strings.Repeat("0a", 32),
		"\x1b[31mcannot load the PRIVATE KEY\x1b[0m",
	} {
		if got := Redact(text); got != text {
			t.Errorf("Redact(%q) = %q", text, got)
		}
	}
}
