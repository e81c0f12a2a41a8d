//go:build clients

package verifiers

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// page is a section of the guide, whose lines people copy.
type page struct {
	t        *testing.T
	name     string
	text     string
	replacer *strings.Replacer // from its folder and addresses to those of this test
}

// readSection reads a section of docs/guides/verifiers.md, up to the next heading of any level.
func readSection(t *testing.T, heading string, replace ...string) *page {
	t.Helper()
	guide, err := os.ReadFile("../../docs/guides/verifiers.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, found := strings.Cut(string(guide), "# "+heading+"\n")
	if !found {
		t.Fatalf("verifiers.md has no heading %q", heading)
	}
	text, _, _ = strings.Cut(text, "\n##")
	return &page{t, "verifiers.md, " + heading, text, strings.NewReplacer(replace...)}
}

// readRecipe reads a section that uses the agent. It replaces the guide's directories with files,
// and then the given pairs of strings.
func readRecipe(t *testing.T, heading, consumer, files string, replace ...string) *page {
	t.Helper()
	directories := []string{"/etc/ssl/tls/", files + "/", "/var/lib/chancery-consumer/" + consumer + "/", files + "/", "/etc/openvpn/", files + "/"}
	return readSection(t, heading, append(directories, replace...)...)
}

// section returns a section whose server uses the file of crl fetch, or the cluster's public port.
func (f *fixture) section(t *testing.T, heading string) *page {
	t.Helper()
	return readSection(t, heading, "/etc/ssl/tls/", f.files+"/", "/var/lib/chancery-crl/tls/", f.files+"/",
		clusterName+":7601", fmt.Sprintf("%s:%d", clusterName, f.cluster.port+1))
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
