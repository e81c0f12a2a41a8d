package vault

import (
	"encoding/pem"
	"net/http"
	"strings"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// activeCA returns the CA certificate with which the mount's issuer signs.
func (c *call) activeCA(v *state.View) (*lifecycle.CACert, error) {
	issuer := lifecycle.KeyID(c.target)
	for _, ca := range v.CACerts(issuer) {
		if ca.Version == v.Key(issuer).Active && v.CATrusted(ca, c.now()) {
			return ca, nil
		}
	}
	return nil, errNoCA(c.target)
}

func errNoCA(issuer string) error {
	return wire.Errorf(wire.NotFound, "issuer %s has no valid CA certificate", issuer)
}

// importedCA returns the mount's imported CA certificate, or nil if it has none or that signs no more CRLs.
// Certificates that Vault issued link to the routes ca and crl, so those serve the imported CA even
// after its rotation or revocation.
func (c *call) importedCA() *lifecycle.CACert {
	issuer := lifecycle.KeyID(c.target)
	for _, ca := range c.view.CACerts(issuer) {
		if c.view.Issuer(issuer).IsImported(ca.Version) && c.now() <= c.view.RevocationDataUntil(ca) {
			return ca
		}
	}
	return nil
}

func (c *call) caDER() error {
	if ca := c.importedCA(); ca != nil && c.now() <= ca.NotAfter {
		return c.servePublic("/issuers/" + c.target + "/" + ca.KID + ".crt")
	}
	return c.issuerDER()
}

func (c *call) issuerDER() error {
	chain, err := c.chain()
	if err != nil {
		return err
	}
	block, _ := pem.Decode([]byte(chain[0]))
	return c.write(http.StatusOK, wire.TypeCertificate, block.Bytes)
}

func (c *call) ocsp() error { return c.servePublic(wire.PathOCSP + "/" + c.arg) }

// chain returns the active CA certificate and those above it, in PEM.
func (c *call) chain() ([]string, error) {
	v, err := c.publishedView()
	if err != nil {
		return nil, err
	}
	ca, err := c.activeCA(v)
	if err != nil {
		return nil, err
	}
	if c.r.TLS == nil && isRoot(ca) {
		return nil, errNeedsTLS
	}
	ders, root := issuing.Path(issuing.Chain(v, ca))
	if root != nil {
		ders = append(ders, root)
	}
	chain := []string{strings.TrimSpace(encodePEM("CERTIFICATE", ca.DER))}
	for _, der := range ders {
		if text := strings.TrimSpace(encodePEM("CERTIFICATE", der)); text != chain[0] {
			chain = append(chain, text)
		}
	}
	return chain, nil
}

func isRoot(ca *lifecycle.CACert) bool {
	facts, err := lifecycle.ReadCertificate(ca.DER)
	return err != nil || string(facts.Issuer) == string(facts.Subject)
}

func (c *call) caPEM() error {
	chain, err := c.chain()
	if err != nil {
		return err
	}
	return c.write(http.StatusOK, wire.TypePEM, []byte(chain[0]+"\n"))
}

func (c *call) chainPEM() error {
	chain, err := c.chain()
	if err != nil {
		return err
	}
	return c.write(http.StatusOK, wire.TypePEM, []byte(strings.Join(chain, "\n")+"\n"))
}

func (c *call) caJSON() error {
	chain, err := c.chain()
	if err != nil {
		return err
	}
	return c.respond(object{"certificate": chain[0], "revocation_time": 0})
}

func (c *call) chainJSON() error {
	chain, err := c.chain()
	if err != nil {
		return err
	}
	text := strings.Join(chain, "\n")
	return c.respond(object{"certificate": text, "ca_chain": text, "revocation_time": 0})
}

func (c *call) issuerJSON() error {
	chain, err := c.chain()
	if err != nil {
		return err
	}
	for i := range chain {
		chain[i] += "\n" // as in Vault, whose clients concatenate them
	}
	return c.respond(object{"certificate": chain[0], "ca_chain": chain, "issuer_id": "default", "issuer_name": ""})
}
