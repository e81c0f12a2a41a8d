//go:build extended && clients && linux && !clientonly && cgo && !nopkcs11

package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// migrate follows the migration guide with a real CA, which testdata/docs/migrate-NAME.sh sets up.
// That script also defines the guide's hidden checks, and check_finally.
func migrate(t *testing.T, name string, headings ...string) {
	requireLoopbackOnly(t, "clients-migration")
	steps := append(migrationSteps(t, headings...), step{command: "check_finally", hidden: true})
	runPage(t, "migrate-"+name+".md", steps, startCluster(t, "--keystore", "pkcs11"))
}

// TestMigrateFromVault follows both guides on the production layout, which its script installs,
// while a Vault agent renews a certificate.
func TestMigrateFromVault(t *testing.T) {
	requireLoopbackOnly(t, "clients-migration")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	copyProgram(t, self, filepath.Join(dir, "chancery"))
	steps := slices.Concat(migrationSteps(t, "Migrate without the key", "Vault or OpenBao", "Import the old CA"),
		vaultClientSteps(t), []step{{command: "check_finally", hidden: true}})
	runPage(t, "migrate-vault.md", steps, []string{"DEV=" + filepath.Join(dir, "nodes")})
}

func TestMigrateFromEasyRSA(t *testing.T) {
	migrate(t, "easy-rsa", "easy-rsa", "Import the old CA")
}

func TestMigrateFromStepCA(t *testing.T) {
	migrate(t, "step-ca", "step-ca", "Import the old CA")
}

func TestMigrateFromEasyRSAToNewRoot(t *testing.T) {
	migrate(t, "easy-rsa-chain", "Replace a root")
}
