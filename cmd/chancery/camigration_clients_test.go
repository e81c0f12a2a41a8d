//go:build extended && clients && linux && !clientonly && cgo && !nopkcs11

package main

import "testing"

// migrate follows the migration guide with a real CA, which testdata/docs/migrate-NAME.sh sets up.
// That script also defines the guide's hidden checks, and check_finally.
func migrate(t *testing.T, name string, headings ...string) {
	requireLoopbackOnly(t, "clients-migration")
	steps := append(migrationSteps(t, headings...), step{command: "check_finally", hidden: true})
	runPage(t, "migrate-"+name+".md", steps, startCluster(t, "--keystore", "pkcs11"))
}

func TestMigrateFromVault(t *testing.T) {
	migrate(t, "vault", "Migrate without the key", "Vault or OpenBao", "Import the old CA")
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
