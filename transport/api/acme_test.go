package api

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestBindAccount(t *testing.T) {
	n := start(t, func(c *Config) {
		c.ACME, c.PublicURL = acme.New(acme.Config{Secrets: func() ([][]byte, error) { return [][]byte{{1, 2, 3}}, nil }}), "https://n1.test:7602"
	})
	n.enableIssuing()
	n.rootOn("n1")
	ask := wire.BindAccount{Principal: "web", Issuer: "root"}
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "web", Kind: lifecycle.Service}})
	refused(t, n.ask("signer", "POST", wire.PathBindAccount, ask), wire.Denied)
	refused(t, n.ask("admin", "POST", wire.PathBindAccount, ask), wire.NotAvailable) // root speaks no ACME
	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathIssuerTerms, "root"), wire.IssuerTerms{ACME: &[]string{"server"}}))
	refused(t, n.ask("admin", "POST", wire.Path(wire.PathIssuerTerms, "root"), wire.IssuerTerms{ACME: &[]string{"no-such"}}), wire.Code("profile_not_found"))
	refused(t, n.ask("admin", "POST", wire.PathBindAccount, ask), wire.Invalid) // web is no signer
	n.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "web", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "root"}}}})
	b := get[wire.AccountBinding](t, n.ask("admin", "POST", wire.PathBindAccount, ask))
	if b.KeyID == "" || len(b.HMACKey) != 43 || b.Directory != "https://n1.test:7602/acme/root/directory" {
		t.Errorf("%+v", b)
	}
	if log := n.log.String(); strings.Contains(log, b.HMACKey) {
		t.Error("the key of the binding stands in the log")
	}

	n.ledger.Must(t, &command.AddAccount{ID: b.Account, Principal: "web", Issuer: "root", SPKI: []byte("key")})
	listed := false
	for _, token := range get[wire.List[wire.Token]](t, n.ask("admin", "GET", wire.PathTokens, nil)).Items {
		listed = listed || token.ID == b.Account && token.ACME != nil && token.ACME.Issuer == "root" && token.ExpiresAt == 0
	}
	if !listed {
		t.Error("the account is not among the tokens")
	}
}

func TestACMEBase(t *testing.T) {
	const own = "https://n1.test:7601"
	names := []string{"a.test", "b.test"}
	for _, c := range []struct {
		publicURL string
		tlsNames  []string
		own, want string
	}{
		{"", nil, own, own},
		{"http://pki.test:7601", nil, own, "https://pki.test:7601"},
		{"http://other.test:7601", nil, own, own},
		{"http://pki.test", nil, own, own},
		{"http://pki.test:7601/ca", nil, own, own},
		{"", names, own, "https://a.test:7601"},
		{"http://b.test:7601/", names, own, "https://b.test:7601"},
		{"http://pki.test:7601", names, own, "https://a.test:7601"},
		{"http://pki.test:7601", nil, "http://n1.test:7601", ""},
		{"https://proxy.test/", nil, "http://n1.test:7601", "https://proxy.test"},
	} {
		if got := acmeBase(lifecycle.Settings{PublicURL: c.publicURL, TLSNames: c.tlsNames}, c.own, []string{"pki.test"}); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
