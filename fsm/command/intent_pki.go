package command

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/internal/quote"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// newIssuer adds an issuer below another one, and its key. The nodes that make key pairs are
// planned later.
func (in *intentLines) newIssuer(c *CreateIssuer) {
	k := &c.Key
	in.text("kind", string(c.Of))
	in.text("parent", string(c.Parent))
	in.keySettings(k, k.ConfirmBy)
	in.issuer(&SetIssuer{Issuer: k.Name, Terms: c.Terms})
	in.importedCA(c.Imported)
}

func (in *intentLines) issuer(c *SetIssuer) {
	t := &c.Terms
	in.text("issuer", string(c.Issuer))
	in.text("common-name", t.CommonName)
	in.text("organization", t.Organization)
	in.texts("subject-attribute", t.Subject)
	in.constraints(t.PathLen, &t.Names)
	in.texts("extended-usage", t.ExtendedUsage)
	in.duration("ca-validity", t.CAValidity)
	in.duration("crl-every", t.CRLEvery)
	in.duration("crl-valid", t.CRLValid)
	in.duration("ocsp-valid", t.OCSPValid)
	in.flag("shard-crl", t.ShardCRL)
	in.flag("strict-issuance", t.StrictIssuance)
	in.texts("acme-profile", t.ACME)
	in.text("acme-terms", t.ACMETerms)
	if c := t.ACMEChallenges; c != nil {
		in.texts("acme-challenge", c.Types)
		in.texts("acme-network", c.Networks)
		in.text("acme-as", c.Principal)
	}
}

func (in *intentLines) constraints(pathLen int, n *lifecycle.NameConstraints) {
	in.number("path-len", int64(pathLen))
	in.texts("permitted-dns", n.PermittedDNS)
	in.texts("excluded-dns", n.ExcludedDNS)
	in.texts("permitted-ip", n.PermittedIPs)
	in.texts("excluded-ip", n.ExcludedIPs)
	in.texts("permitted-email", n.PermittedEmails)
	in.texts("excluded-email", n.ExcludedEmails)
	in.texts("permitted-uri", n.PermittedURIs)
	in.texts("excluded-uri", n.ExcludedURIs)
}

// caCertificate identifies a certificate by the digest that `openssl x509 -fingerprint
// -sha256` shows, and adds its main fields.
func (in *intentLines) caCertificate(c *BindCACert) {
	in.text("node", string(c.Node))
	in.text("subject", c.Subject)
	sum := sha256.Sum256(c.DER)
	in.text("certificate-sha256", hex.EncodeToString(sum[:]))
	if facts, err := lifecycle.ReadCertificate(c.DER); err == nil {
		in.text("serial", hex.EncodeToString(facts.Serial))
		in.text("certificate-until", facts.NotAfter.String())
	}
	for _, der := range c.Above {
		sum := sha256.Sum256(der)
		in.text("above-sha256", hex.EncodeToString(sum[:]))
	}
}

func (in *intentLines) profile(c *SetProfile) {
	t := &c.Terms
	in.text("profile", c.Name)
	in.texts("usage", t.Usage)
	in.texts("extended-usage", t.ExtendedUsage)
	in.texts("keys", t.Keys)
	in.duration("default-validity", t.DefaultValidity)
	in.duration("max-validity", t.MaxValidity)
	if t.MaxKeyLifetime != 0 {
		in.duration("max-key-lifetime", t.MaxKeyLifetime)
	}
	in.duration("backdate", t.Backdate)
	in.text("common-name", t.CommonName)
	for _, r := range t.Names {
		in.text("names", nameRule(&r))
	}
	in.flag("names-optional", t.NamesOptional)
	in.flag("no-revocation", t.NoRevocation)
	in.flag("ocsp-no-check", t.OCSPNoCheck)
	if !t.Stored() {
		in.text("store", "false")
	}
	in.texts("subject", t.Subject)
	in.texts("uri", t.URIs)
	in.texts("upn", t.UPNs)
	in.texts("policy", t.Policies)
	for _, e := range t.Extensions {
		in.text("extension", e.OID+" critical "+strconv.FormatBool(e.Critical)+" der "+quote.String(e.DER)+" text "+quote.String(e.Text))
	}
	if t.CA != nil {
		in.flag("ca", true)
		in.constraints(t.CA.PathLen, &t.CA.Names)
		in.texts("ca-requester", t.CA.Requesters)
	}
	if o := t.CriticalOptions; o != nil {
		in.text("force-command", o.ForceCommand)
		in.texts("source-address", o.SourceAddress)
		in.flag("verify-required", o.VerifyRequired)
	}
}

// nameRule formats a rule as one line. It quotes names because they may contain spaces.
func nameRule(r *lifecycle.NameRule) string {
	parts := []string{"of " + quote.String(r.Requester)}
	if r.Variables {
		parts = append(parts, "with variables")
	}
	for _, l := range []struct {
		kind string
		list []string
	}{{"dns", r.DNS}, {"ip", r.IPs}, {"uri", r.URIs}, {"email", r.Emails}, {"login", r.Logins},
		{"subject", r.Subject}, {"upn", r.UPNs}, {"policy", r.Policies}, {"extension", r.Extensions}} {
		for _, s := range l.list {
			parts = append(parts, l.kind+" "+quote.String(s))
		}
	}
	return strings.Join(parts, " ")
}
