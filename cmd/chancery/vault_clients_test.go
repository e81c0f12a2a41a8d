//go:build extended && clients && linux && !clientonly

package main

import "testing"

func vaultClientSteps(t *testing.T) []step {
	t.Helper()
	steps, err := parseSteps(readPage(t, "../../docs/guides/vault-clients.md"))
	if err != nil {
		t.Fatal(err)
	}
	return steps
}

// TestVaultClients follows the guide, and then runs Vault's CLI, hvac and cosign.
func TestVaultClients(t *testing.T) {
	requireLoopbackOnly(t, "clients-vault")
	steps := vaultClientSteps(t)
	for _, check := range []string{`. "$TESTDATA/vault-programs.sh"`, "check_cli", "check_hvac", "check_cosign", "check_revoked_token"} {
		steps = append(steps, step{command: check, hidden: true})
	}
	runPage(t, "vault-clients.md", steps, startSignedCluster(t))
}
