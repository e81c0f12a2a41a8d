//go:build cgo && !nopkcs11

package kit

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	_ "github.com/chancery-project/chancery/authority/hsm/pkcs11" // registers the driver
)

func TestRootInToken(t *testing.T) {
	token, root := hsmtest.NewSoftHSM(t, "safe"), must(GenerateRoot("Test Root", nil, start, 20*year))
	file := filepath.Join(t.TempDir(), "root.key")
	must(0, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(root.Key))}), 0o600))
	if out, err := exec.Command("softhsm2-util", "--import", file, "--token", "safe", "--label", "root", "--id", "01", "--pin", hsmtest.UserPIN).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	root.KeyURI = "pkcs11:token=safe;object=root?module-path=" + token.Module
	k := reopen(must(New(Options{Root: root, EscrowKey: escrowKey()})))
	if k.RootKey != nil {
		t.Error("the kit has the root's key")
	}
	plan := must(k.Plan(newCluster(k).Request, RunOptions{Now: start, CRLValidity: year}))
	if r := must(plan.Execute(t.Context(), passphrase(hsmtest.UserPIN))); k.signedByRoot(r.Certificates[0].DER) == nil {
		t.Error("the root has not signed the certificate")
	}

	other := must(GenerateRoot("Other Root", nil, start, year))
	if _, err := OpenTokenKey(t.Context(), root.KeyURI, other.Certificate, passphrase(hsmtest.UserPIN)); err == nil {
		t.Error("the key of another root was accepted")
	}
	_, err := OpenTokenKey(t.Context(), "pkcs11:token=safe;object=root", root.Certificate, nil)
	wantError(t, err, "module-path")
}
