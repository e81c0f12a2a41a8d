package scan

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
)

// Unpadded values of equal length look like the lines of one wrapped value.
func TestListOfBase64Values(t *testing.T) {
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{0xfb}, ed25519.SeedSize))
	der := pkcs8DER(key)
	text := strings.Repeat("a", len(der))
	otherKey := pkcs8DER(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	lists := map[string][]string{
		"last":                {text, der},
		"in the middle":       {text, der, text},
		"after a longer line": {text + "aaaaaa", der},
		"after another key":   {otherKey, text, der},
	}
	for name, values := range lists {
		for _, encoding := range []*base64.Encoding{base64.StdEncoding, base64.URLEncoding} {
			for _, prefix := range []string{"", "  ", "- ", "  - "} {
				var list strings.Builder
				for _, value := range values {
					fmt.Fprintln(&list, prefix+encoding.EncodeToString([]byte(value)))
				}
				checkFound(t, name, list.String(), PrivateKey, key)
				checkFound(t, name, inDiff(list.String()), PrivateKey, key)
			}
		}
	}
}

func TestWrappedListItem(t *testing.T) {
	key := rsaTestKey()
	fullLine := wrapped(strings.Repeat("a", 57))
	list := "  - " + fullLine + "  - " + strings.TrimLeft(prefixed("    ", wrapped(pkcs8DER(key))), " ")
	checkFound(t, "file", list, PrivateKey, key)
	checkFound(t, "diff", inDiff(list), PrivateKey, key)
}
