//go:build extended && clients && linux && !clientonly

package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// vaultClientSteps returns the guide's steps for an imported CA. It omits the opening example, which
// needs the CA of make dev, and which TestPages runs.
func vaultClientSteps(t *testing.T) []step {
	t.Helper()
	page := readPage(t, "../../docs/guides/vault-clients.md")
	steps, err := parseSteps(page)
	if err != nil {
		t.Fatal(err)
	}
	const heading = "## Enable the listener"
	start := slices.Index(strings.Split(page, "\n"), heading)
	if start < 0 {
		t.Fatalf("the guide has no heading %q", heading)
	}
	return slices.DeleteFunc(steps, func(s step) bool { return s.line <= start })
}

// followVaultGuide follows the guide on a new cluster, sources vault-programs.sh, and runs the commands.
func followVaultGuide(t *testing.T, commands ...string) *pageRun {
	requireLoopbackOnly(t, "clients-vault")
	p := &pageRun{name: "vault-clients.md", dir: t.TempDir(), env: os.Environ()}
	p.useCluster(startSignedCluster(t))
	p.startShell(t)
	for _, s := range vaultClientSteps(t) {
		p.run(t, s)
	}
	p.run(t, step{command: `. "$TESTDATA/vault-programs.sh"`, hidden: true})
	for _, command := range commands {
		p.run(t, step{command: command, hidden: true})
	}
	return p
}

func TestVaultClients(t *testing.T) {
	followVaultGuide(t, "check_cli", "check_hvac", "check_cosign", "check_terraform", "check_revoked_token")
}

func TestVaultAgentKeepsValidCertificate(t *testing.T) {
	followVaultGuide(t, `. "$TESTDATA/vault-agent.sh"`, "check_expired_login", "check_rotated_credential", "check_rotated_ca", "check_lost_node", "stop_agents")
}
