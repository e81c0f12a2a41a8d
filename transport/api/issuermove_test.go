package api

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// importBelow imports a new CA, which is a root if parent is nil.
func importBelow(t *testing.T, c *pkiCluster, parent *importFixture, name string, pathLen int, names lifecycle.NameConstraints) *importFixture {
	template := pkitest.Template(name+" CA", 1000*time.Hour)
	template.IsCA, template.BasicConstraintsValid, template.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	template.MaxPathLen, template.MaxPathLenZero = pathLen, pathLen == 0
	template.PermittedDNSDomains, template.ExcludedDNSDomains = names.PermittedDNS, names.ExcludedDNS
	f := &importFixture{pkiCluster: c, tb: t, name: name, ca: &pkitest.CA{Key: pkitest.Key(t), Cert: template}}
	signer := f
	if parent != nil {
		signer, f.ca.Parent = parent, parent.ca
	}
	f.ca.Cert = signer.sign(template, f.ca.Key)
	return f.adopt()
}

func TestMoveKeepsConstraintsOfFormerChain(t *testing.T) {
	limits := lifecycle.NameConstraints{PermittedDNS: []string{"corp.test"}, ExcludedDNS: []string{"db.corp.test"}}
	permitted, excluded := lifecycle.NameConstraints{PermittedDNS: limits.PermittedDNS}, lifecycle.NameConstraints{ExcludedDNS: limits.ExcludedDNS}
	for name, test := range map[string]struct {
		parent       string
		root, issuer lifecycle.NameConstraints // of the root "new", and of the issuer that moves
		rootRevoked  bool
		refusal      string
	}{
		"no constraints":       {parent: "new", refusal: "permits only the DNS names corp.test"},
		"revoked former root":  {parent: "new", rootRevoked: true, refusal: "permits only the DNS names corp.test"},
		"wider root":           {parent: "new", root: lifecycle.NameConstraints{PermittedDNS: []string{"test"}}, issuer: excluded, refusal: "permits only"},
		"exclusion missing":    {parent: "new", issuer: permitted, refusal: "excludes the DNS names db.corp.test"},
		"kept by the issuer":   {parent: "new", issuer: limits},
		"kept by the new root": {parent: "new", root: limits},
		"kept by both":         {parent: "new", root: permitted, issuer: excluded},
		"same root":            {parent: "old"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newPKICluster(t)
			old := importBelow(t, c, nil, "old", 2, limits)
			importBelow(t, c, importBelow(t, c, old, "middle", 1, lifecycle.NameConstraints{}), "sub", 0, lifecycle.NameConstraints{})
			importBelow(t, c, nil, "new", 1, test.root)
			terms := c.ledger.View().Issuer("sub").IssuerTerms
			terms.Names = test.issuer
			c.ledger.Must(t, &command.SetIssuer{Issuer: "sub", Terms: terms})
			if test.rootRevoked {
				c.ledger.Must(t, &command.Revoke{Key: "old", Reason: lifecycle.KeyCompromise})
			}
			move := func(parent string) reply {
				return c.ask("admin", "POST", wire.Path(wire.PathMoveIssuer, "sub"), wire.MoveIssuer{Parent: parent})
			}
			if test.refusal == "" {
				get[wire.Operation](t, move(test.parent))
			} else if e := refused(t, move(test.parent), wire.Invalid); !strings.Contains(e.Message, test.refusal) || !strings.Contains(e.Hint, "chancery issuer set sub") {
				t.Errorf("got %q with the hint %q, want %q", e.Message, e.Hint, test.refusal)
			}
			if test.parent == "old" { // the cluster now certifies the issuer, and the same rule applies
				_ = refused(t, move("new"), wire.Invalid)
			}
		})
	}
}
