package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"slices"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// CreateCertificate is x509.CreateCertificate with a parsed result. It also encodes a name constraint
// for IPv4-mapped IPv6 addresses, which Go 1.27 refuses, so that a CA that has one can be renewed.
func CreateCertificate(template, parent *x509.Certificate, public crypto.PublicKey, key crypto.Signer) (*x509.Certificate, error) {
	isConstraints := func(e pkix.Extension) bool { return e.Id.Equal(oidNameConstraints) }
	if hasMappedRange(template) && !slices.ContainsFunc(template.ExtraExtensions, isConstraints) {
		constraints, err := encodeNameConstraints(template)
		if err != nil {
			return nil, err
		}
		extended := *template
		extended.ExtraExtensions = append(slices.Clone(template.ExtraExtensions), constraints)
		template = &extended
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, public, key)
	if err != nil {
		return nil, err
	}
	return userinput.ParseCertificate(der)
}

func hasMappedRange(c *x509.Certificate) bool {
	return slices.ContainsFunc(slices.Concat(c.PermittedIPRanges, c.ExcludedIPRanges), func(r *net.IPNet) bool {
		return len(r.Mask) == net.IPv6len && r.IP.To4() != nil
	})
}

// encodeNameConstraints returns the extension of RFC 5280, section 4.2.1.10.
func encodeNameConstraints(c *x509.Certificate) (pkix.Extension, error) {
	var b cryptobyte.Builder
	b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
		addSubtrees(b, 0, c.PermittedDNSDomains, c.PermittedIPRanges, c.PermittedEmailAddresses, c.PermittedURIDomains)
		addSubtrees(b, 1, c.ExcludedDNSDomains, c.ExcludedIPRanges, c.ExcludedEmailAddresses, c.ExcludedURIDomains)
	})
	value, err := b.Bytes()
	return pkix.Extension{Id: oidNameConstraints, Critical: c.PermittedDNSDomainsCritical, Value: value}, err
}

func addSubtrees(b *cryptobyte.Builder, tag cbasn1.Tag, dns []string, ranges []*net.IPNet, emails, uris []string) {
	const tagEmail, tagDNS, tagURI, tagIP = 1, 2, 6, 7
	if len(dns)+len(ranges)+len(emails)+len(uris) == 0 {
		return
	}
	var addresses []string
	for _, r := range ranges {
		addresses = append(addresses, string(r.IP.Mask(r.Mask))+string(r.Mask))
	}
	b.AddASN1(tag.ContextSpecific().Constructed(), func(b *cryptobyte.Builder) {
		add := func(kind cbasn1.Tag, names []string) {
			for _, name := range names {
				b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) { addElement(b, kind.ContextSpecific(), []byte(name)) })
			}
		}
		add(tagDNS, dns)
		add(tagIP, addresses)
		add(tagEmail, emails)
		add(tagURI, uris)
	})
}
