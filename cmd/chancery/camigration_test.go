//go:build !clientonly && !windows && cgo && !nopkcs11

package main

import (
	"slices"
	"strings"
	"testing"
)

// TestCAMigration runs the guide on its own cluster, because its checks adopt a key from a
// PKCS#11 token and kill a node.
func TestCAMigration(t *testing.T) {
	t.Parallel()
	steps := migrationSteps(t, "Try an import", "OpenSSL", "Import the old CA", "Replace a root")
	runPage(t, caMigrationPage, steps, startCluster(t, "--keystore", "pkcs11"))
}

// migrationSteps returns the steps below some headings of the guide, which has alternatives.
func migrationSteps(t *testing.T, headings ...string) (selected []step) {
	t.Helper()
	page := readPage(t, "../../docs/guides/"+caMigrationPage)
	steps, err := parseSteps(page)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(page, "\n")
	headingOf := func(s step) string {
		for _, line := range slices.Backward(lines[:s.line]) {
			if strings.HasPrefix(line, "#") {
				return strings.TrimLeft(line, "# ")
			}
		}
		return ""
	}
	for _, heading := range headings {
		found := slices.DeleteFunc(slices.Clone(steps), func(s step) bool { return headingOf(s) != heading })
		if len(found) == 0 {
			t.Fatalf("the guide has no commands below %q", heading)
		}
		selected = append(selected, found...)
	}
	return selected
}
