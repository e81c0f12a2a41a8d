//go:build extended && clients && linux && !clientonly

package main

import (
	"os"
	"path/filepath"
	"testing"
)

// TestCosignKeyless follows the guide with the cosign in $COSIGN, and then checks what happens
// later: expiry, rotations, a second provider and a lost node.
func TestCosignKeyless(t *testing.T) {
	requireLoopbackOnly(t, "clients-cosign")
	cosign := os.Getenv("COSIGN")
	if cosign == "" {
		t.Fatal("COSIGN is not set: run make clients-cosign")
	}
	steps, err := parseSteps(readPage(t, "../../docs/guides/"+keylessPage))
	if err != nil {
		t.Fatal(err)
	}
	p := &pageRun{name: keylessPage, dir: t.TempDir(), env: os.Environ()}
	p.env = append(p.env, "PATH="+filepath.Dir(cosign)+":"+os.Getenv("PATH"))
	p.useCluster(startSignedCluster(t))
	p.startShell(t)
	for _, s := range steps {
		p.run(t, s)
	}
	for _, command := range []string{
		"prepare_expiry",
		"check_signing_config",
		"check_identity",
		"check_revoked_bundle",
		"check_second_provider",
		"check_rotated_and_renewed_timestamp_key",
		"check_rotated_issuer",
		"check_expired_certificate",
		"check_lost_node",
		"check_distrusted_timestamp_key",
		"check_distrusted_issuer",
		"check_compromised_issuer",
	} {
		p.run(t, step{command: command, hidden: true})
	}
}
