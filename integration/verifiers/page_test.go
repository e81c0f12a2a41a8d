//go:build clients

package verifiers

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// page is a guide, or a section of one, whose lines people copy.
type page struct {
	t        *testing.T
	name     string
	text     string
	replacer *strings.Replacer // from its folder and addresses to those of this test
}

func readGuide(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile("../../docs/guides/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// readPage reads docs/guides/revocation-checking.md.
func readPage(t *testing.T, files string, publicPort int) *page {
	t.Helper()
	const name = "revocation-checking.md"
	return &page{t, name, readGuide(t, name), strings.NewReplacer("/etc/ssl/edge/", files+"/", "/var/lib/chancery-crl/edge/", files+"/",
		clusterName+":7601", fmt.Sprintf("%s:%d", clusterName, publicPort))}
}

// readRecipe reads a section of docs/guides/verifiers.md. It replaces the guide's directories with files,
// and then the given pairs of strings.
func readRecipe(t *testing.T, heading, consumer, files string, replace ...string) *page {
	t.Helper()
	_, text, found := strings.Cut(readGuide(t, "verifiers.md"), "# "+heading+"\n")
	if !found {
		t.Fatalf("verifiers.md has no heading %q", heading)
	}
	text, _, _ = strings.Cut(text, "\n##")
	text = strings.ReplaceAll(text, "\n   ```", "\n```") // in a list
	directories := []string{"/etc/ssl/tls/", files + "/", "/var/lib/chancery-consumer/" + consumer + "/", files + "/", "/etc/openvpn/", files + "/"}
	return &page{t, "verifiers.md, " + heading, text, strings.NewReplacer(append(directories, replace...)...)}
}

// recipe returns a server's section of the verifier guide.
func (f *fixture) recipe(t *testing.T, heading string) *page {
	t.Helper()
	return readRecipe(t, heading, strings.ToLower(heading), f.files)
}

// block is the nth block of a language, counted from 0, as somebody would copy it here.
func (p *page) block(language string, n int) string {
	p.t.Helper()
	parts := strings.Split(p.text, "\n```"+language+"\n")
	if len(parts) < n+2 {
		p.t.Fatalf("%s has %d blocks of %s, none with number %d", p.name, len(parts)-1, language, n)
	}
	text, _, closed := strings.Cut(parts[n+1], "\n```\n")
	if !closed {
		p.t.Fatalf("%s: block %d of %s has no end", p.name, n, language)
	}
	return p.replacer.Replace(text) + "\n"
}

// setting returns a variable of the section's environment file, with its lines joined as by systemd.
func (p *page) setting(name string) string {
	p.t.Helper()
	for line := range strings.Lines(strings.ReplaceAll(p.block("ini", 0), "\\\n", "")) {
		if value, ok := strings.CutPrefix(line, name+"="); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}
