package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// oidUPN is the type of the otherName that holds a Microsoft user principal name.
var oidUPN = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 20, 2, 3}

// Tags of GeneralName. The value of an otherName has the same tag as the otherName.
var (
	tagOtherName = cbasn1.Tag(0).ContextSpecific().Constructed()
	tagEmail     = cbasn1.Tag(1).ContextSpecific()
	tagDNS       = cbasn1.Tag(2).ContextSpecific()
	tagURI       = cbasn1.Tag(6).ContextSpecific()
	tagIP        = cbasn1.Tag(7).ContextSpecific()
)

func normalUPN(s string) (string, error) {
	user, domain, _ := strings.Cut(s, "@")
	host, err := normalDNS(domain)
	if err != nil || strings.HasPrefix(host, "*") || user == "" || strings.TrimSpace(user) != user || !lifecycle.Printable(user) {
		return "", errors.New("not a valid UPN, such as user@example.org")
	}
	return user + "@" + host, nil
}

// readUPN parses the content of an otherName.
func readUPN(in cryptobyte.String) (upn string, ok bool) {
	var oid asn1.ObjectIdentifier
	var value, text cryptobyte.String
	var tag cbasn1.Tag
	if !in.ReadASN1ObjectIdentifier(&oid) || !oid.Equal(oidUPN) || !in.ReadASN1(&value, tagOtherName) || !value.ReadAnyASN1(&text, &tag) {
		return "", false
	}
	return decodeString(tag, text), true
}

// addUPNs encodes the template's alternative names together with UPNs, which crypto/x509 lacks.
func addUPNs(t *x509.Certificate, upns []string) error {
	if len(upns) == 0 {
		return nil
	}
	var b cryptobyte.Builder
	b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
		for _, name := range t.DNSNames {
			addElement(b, tagDNS, []byte(name))
		}
		for _, name := range t.EmailAddresses {
			addElement(b, tagEmail, []byte(name))
		}
		for _, ip := range t.IPAddresses {
			addElement(b, tagIP, ip)
		}
		for _, uri := range t.URIs {
			addElement(b, tagURI, []byte(uri.String()))
		}
		for _, upn := range upns {
			b.AddASN1(tagOtherName, func(b *cryptobyte.Builder) {
				b.AddASN1ObjectIdentifier(oidUPN)
				b.AddASN1(tagOtherName, func(b *cryptobyte.Builder) { addElement(b, cbasn1.UTF8String, []byte(upn)) })
			})
		}
	})
	value, err := b.Bytes()
	t.ExtraExtensions = append(t.ExtraExtensions, pkix.Extension{Id: oidSubjectAltName, Critical: t.RawSubject == nil, Value: value})
	return err
}

func addElement(b *cryptobyte.Builder, tag cbasn1.Tag, content []byte) {
	b.AddASN1(tag, func(b *cryptobyte.Builder) { b.AddBytes(content) })
}

// certificateUPNs returns the UPNs among a certificate's alternative names.
func certificateUPNs(cert *x509.Certificate) (upns []string) {
	for _, e := range cert.Extensions {
		var list, name cryptobyte.String
		var tag cbasn1.Tag
		if value := cryptobyte.String(e.Value); !e.Id.Equal(oidSubjectAltName) || !value.ReadASN1(&list, cbasn1.SEQUENCE) {
			continue
		}
		for list.ReadAnyASN1(&name, &tag) {
			if upn, ok := readUPN(name); ok && tag == tagOtherName {
				upns = append(upns, upn)
			}
		}
	}
	return upns
}
