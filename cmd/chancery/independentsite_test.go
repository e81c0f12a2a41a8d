//go:build !clientonly && !windows

package main

import (
	"cmp"
	"os"
	"testing"
)

// independentSitePage is run by TestIndependentSite.
const independentSitePage = "independent-site.md"

// TestIndependentSite runs the guide on two clusters, whose admins share a directory.
func TestIndependentSite(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../docs/guides/" + independentSitePage)
	if err != nil {
		t.Fatal(err)
	}
	steps, err := parseSteps(string(text))
	if err != nil || len(steps) == 0 {
		t.Fatalf("%d steps: %v", len(steps), err)
	}
	dir := t.TempDir()
	parent := &pageRun{name: independentSitePage, dir: dir, env: os.Environ()}
	parent.useCluster(startSignedCluster(t, "--nodes", "1", "--demo"))
	site := &pageRun{name: independentSitePage, dir: dir, env: os.Environ()}
	site.useCluster(startSignedCluster(t, "--nodes", "1"))
	site.env = append(site.env, "MAIN_DEV="+parent.getenv("DEV"), "MAIN_PUBLIC="+parent.getenv("CHANCERY_PUBLIC"))
	admins := map[string]*pageRun{"main": parent, "site": site}
	parent.startShell(t)
	site.startShell(t)
	for _, s := range steps {
		admins[cmp.Or(s.host, "site")].run(t, s)
	}
}
