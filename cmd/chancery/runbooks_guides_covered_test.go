//go:build !clientonly && !windows && cgo && !nopkcs11

package main

import (
	"slices"
	"strings"
	"testing"
)

// TestGuidesAreCovered fails if the scenario of TestGuidesInstalled omits a section of its four guides.
// It needs no installed package, so an edit to a guide fails here before it fails in make drill.
func TestGuidesAreCovered(t *testing.T) {
	const scenario = "guides.txt"
	followed := readScenario(t, scenario)
	for link, steps := range readSections(t, "guides") {
		page, _, _ := strings.Cut(link, "#")
		last := steps[len(steps)-1]
		if slices.Contains([]string{"acme.md", "code-signing.md", "jwt.md", "ssh.md"}, page) &&
			!slices.ContainsFunc(followed, func(s scenarioStep) bool { return s.source == link && s.line == last.line }) {
			t.Errorf("%s does not follow %s to its end", scenario, link)
		}
	}
}
