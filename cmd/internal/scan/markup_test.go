package scan

import (
	"crypto"
	"io"
	"math/rand/v2"
	"mime/quotedprintable"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/compose"
)

func inMail(text string) string {
	var b strings.Builder
	b.WriteString("Content-Transfer-Encoding: quoted-printable\r\nContent-Type: text/html\r\n\r\n")
	w := quotedprintable.NewWriter(&b)
	must(io.WriteString(w, text))
	must(0, w.Close())
	return b.String() + "\r\n--boundary--\r\n"
}

func inHTML(text string, replacements ...string) string {
	return `<div dir="ltr">` + strings.NewReplacer(replacements...).Replace(text) + "</div>\n"
}

func TestHTMLAndMail(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 0))
	keys := []crypto.Signer{rsaTestKey()}
	for range 76 {
		keys = append(keys, seededKey(r))
	}
	for i, key := range keys {
		text := strings.Repeat(".", i) + "\n" + pkcs8PEM(key) // a mail's line break falls on every column
		for name, input := range map[string]string{
			"decimal":     inHTML(text, "+", "&#43;"),
			"hexadecimal": inHTML(text, "+", "&#x2B;", "/", "&#x2F;", "=", "&#x3D;"),
			"named":       inHTML(text, "+", "&plus;", "/", "&sol;", "\n", "&NewLine;"),
			"breaks":      inHTML(text, "+", "&#43;", "\n", "<br />\r\n"),
			"elements":    inHTML(text, "\n", `</div><div class="line">`),
			"plain mail":  inMail(text),
			"HTML mail":   inMail(inHTML(text, "+", "&#43;", "\n", "<br>")),
		} {
			checkFound(t, name, input, PrivateKey, key)
			checkFound(t, name+" in a diff", inDiff(input), PrivateKey, key)
		}
	}
}

func TestTokenInMail(t *testing.T) {
	token := compose.NewToken(authority.TokenPrefix, compose.NewTokenID())
	for indent, line := range map[int]int{0: 4, 40: 6} { // only the longer line is split
		finds := scanAll(t, inMail(strings.Repeat(".", indent)+token))
		i := slices.IndexFunc(finds, func(f Find) bool { return f.Kind == APIToken })
		if i < 0 || finds[i].Line < 4 || finds[i].Line > line+1 {
			t.Errorf("after %d characters: found %+v, want the token near line %d", indent, finds, line)
		}
	}
}
