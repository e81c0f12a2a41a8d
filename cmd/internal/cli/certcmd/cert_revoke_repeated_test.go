package certcmd_test

import (
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// nodeWithRevoked has one revoked certificate. crl returns the condition of its CRL for the nth request.
func nodeWithRevoked(cert wire.Certificate, crl func(n int32) wire.CRLHealth) http.HandlerFunc {
	var requests atomic.Int32
	issuer := func() wire.Issuer {
		return wire.Issuer{Name: cert.Issuer, CAs: []wire.CAHealth{{KID: cert.IssuerKID, CRL: crl(requests.Add(1))}}}
	}
	return func(w http.ResponseWriter, r *http.Request) {
		switch state := r.FormValue(wire.QueryState); {
		case r.Method == http.MethodPost:
			clitest.RespondError(wire.CertificateRevoked)(w)
		case r.URL.Path == wire.PathIssuers:
			clitest.Respond(w, wire.List[wire.Issuer]{Items: []wire.Issuer{issuer()}})
		case r.URL.Path == wire.Path(wire.PathIssuer, cert.Issuer):
			clitest.Respond(w, issuer())
		case r.URL.Path == wire.PathCertificates && (state == "" || state == wire.Revoked):
			clitest.Respond(w, wire.List[wire.Certificate]{Items: []wire.Certificate{cert}})
		case strings.HasPrefix(r.URL.Path, wire.PathCertificates+"/"):
			clitest.Respond(w, cert)
		default:
			clitest.Respond(w, wire.List[struct{}]{})
		}
	}
}

func TestRepeatedRevocationWaitsForCRL(t *testing.T) {
	t.Chdir(t.TempDir())
	cert := wire.Certificate{Serial: "01" + strings.Repeat("a", 38), Issuer: "corp", IssuerKID: "kid", Status: wire.Revoked, NotAfter: 4e12,
		Revocation: &wire.CertRevocation{At: 2000, Reason: lifecycle.Superseded}}
	if err := os.WriteFile("serials", []byte(cert.Serial), 0o600); err != nil {
		t.Fatal(err)
	}
	blocked := wire.CRLHealth{SignedAt: 1000, Outdated: true, Blocked: true}
	for _, c := range []struct {
		name, flags string
		crl         func(n int32) wire.CRLHealth
		code        int
	}{
		{"no signer", "", func(int32) wire.CRLHealth { return blocked }, 3},
		{"no wait", "--wait committed", func(int32) wire.CRLHealth { return blocked }, 0},
		{"the signer returns", "", func(n int32) wire.CRLHealth { return wire.CRLHealth{Outdated: n < 4, Blocked: n < 4} }, 0},
		{"only a later revocation is missing", "", func(int32) wire.CRLHealth { return wire.CRLHealth{SignedAt: 3000, Outdated: true, Blocked: true} }, 0},
	} {
		for _, selection := range []string{cert.Serial, "--file serials", "--all"} {
			got := clitest.RunUntilTimeout(t, nodeWithRevoked(cert, c.crl), "cert revoke --yes --reason superseded "+selection+" "+c.flags)
			if got.Code != c.code || strings.Contains(got.Stderr, "was committed earlier") != (c.code != 0) {
				t.Errorf("%s, %s: got %+v, want exit code %d", c.name, selection, got, c.code)
			}
		}
	}
	current := func(int32) wire.CRLHealth { return wire.CRLHealth{} }
	if got := clitest.Run(t, nodeWithRevoked(cert, current), "cert revoke --reason affiliationChanged "+cert.Serial); got.Code != 1 {
		t.Errorf("another reason: got %+v, want a refusal", got)
	}
}
