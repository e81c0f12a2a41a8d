package integration

import (
	"go/types"
	"strings"
	"testing"
)

// TestCertificatesAreParsedAlikeByEveryToolchain covers the packages that read users' certificates.
func TestCertificatesAreParsedAlikeByEveryToolchain(t *testing.T) {
	if testing.Short() {
		t.Skip("type-checks many packages: make test-servers runs it")
	}
	t.Parallel()
	for _, p := range load(t, "..", false, "./authority/...", "./transport/api", "./cmd/internal/...") {
		if strings.HasSuffix(p.PkgPath, "/pkitest") {
			continue // tests check our certificates with the standard library
		}
		for name, object := range p.TypesInfo.Uses {
			if f, ok := object.(*types.Func); ok && strings.TrimSuffix(f.FullName(), "s") == "crypto/x509.ParseCertificate" {
				t.Errorf("%s: %s differs between Go 1.26 and 1.27: use userinput.ParseCertificate", p.Fset.Position(name.Pos()), f.Name())
			}
		}
	}
}
