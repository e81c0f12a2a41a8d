package pki

import (
	"encoding/asn1"
	"errors"
	"fmt"
	"net"
	"net/url"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"
)

var (
	oidSubjectAltName = asn1.ObjectIdentifier{2, 5, 29, 17}
	// Two attributes of a request can contain the requested extensions: that of RFC 2985, and
	// the one that Windows uses instead.
	oidExtensionRequest    = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 14}
	oidMicrosoftExtensions = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 2, 1, 14}
)

var errNoDER = errors.New("its attributes are not DER")

// readAttributes parses the attributes of a request.
func (r *Request) readAttributes(attributes cryptobyte.String, withNames bool) error {
	for !attributes.Empty() {
		var attribute, values cryptobyte.String
		var oid string
		if !attributes.ReadASN1(&attribute, cbasn1.SEQUENCE) || !readOID(&attribute, &oid) {
			return errNoDER
		}
		if oid != oidExtensionRequest.String() && oid != oidMicrosoftExtensions.String() {
			r.Attributes = append(r.Attributes, oid)
			continue
		}
		if !attribute.ReadASN1(&values, cbasn1.SET) {
			return errNoDER
		}
		for !values.Empty() {
			var extensions cryptobyte.String
			if !values.ReadASN1(&extensions, cbasn1.SEQUENCE) {
				return errNoDER
			}
			if err := r.readExtensions(extensions, withNames); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Request) readExtensions(list cryptobyte.String, withNames bool) (err error) {
	seen := map[string]bool{}
	for err == nil && !list.Empty() {
		var extension, critical cryptobyte.String
		var e Extension
		if !list.ReadASN1(&extension, cbasn1.SEQUENCE) || !readOID(&extension, &e.OID) || !extension.ReadOptionalASN1(&critical, nil, cbasn1.BOOLEAN) ||
			!extension.ReadASN1Bytes(&e.Value, cbasn1.OCTET_STRING) {
			return errNoDER
		}
		if seen[e.OID] {
			return fmt.Errorf("it has extension %s twice", describeOID(e.OID))
		}
		seen[e.OID], e.Critical = true, len(critical) > 0 && critical[0] != 0
		if e.OID != extSubjectAltName {
			err = r.addExtension(e)
		} else if withNames {
			err = r.Names.addAll(e.Value)
		}
	}
	return err
}

func (r *Request) addExtension(e Extension) error {
	switch e.OID {
	case extBasicConstraints:
		c := new(BasicConstraints)
		if rest, err := asn1.Unmarshal(e.Value, c); err != nil || len(rest) > 0 || r.BasicConstraints != nil && *r.BasicConstraints != *c {
			return errors.New("its basicConstraints extension is invalid or ambiguous")
		}
		r.BasicConstraints = c
	case extPolicies:
		policies, _, _ := readOIDList(e.Value) // Omitted reports an invalid one
		r.Policies = append(r.Policies, policies...)
	}
	r.Extensions = append(r.Extensions, e)
	return nil
}

// addAll adds the names of a subjectAltName extension.
func (n *Names) addAll(value cryptobyte.String) error {
	var list cryptobyte.String
	if !value.ReadASN1(&list, cbasn1.SEQUENCE) || !value.Empty() {
		return errors.New("its subjectAltName is not DER")
	}
	for !list.Empty() {
		var name cryptobyte.String
		var tag cbasn1.Tag
		if !list.ReadAnyASN1(&name, &tag) {
			return errors.New("its subjectAltName is not DER")
		}
		if err := n.add(tag, name); err != nil {
			return err
		}
	}
	return nil
}

// add adds one GeneralName. It refuses kinds of names that the certificate would not contain.
// If it left them out, the requester would get another certificate than the requested one.
func (n *Names) add(tag cbasn1.Tag, name []byte) error {
	if upn, ok := readUPN(name); ok && tag == tagOtherName {
		n.UPNs = append(n.UPNs, upn)
		return nil
	}
	if (tag == tagEmail || tag == tagDNS || tag == tagURI) && !isASCII(string(name)) {
		return fmt.Errorf("its subjectAltName has the name %.80q, which is not ASCII", name)
	}
	switch tag {
	case tagEmail:
		n.Emails = append(n.Emails, string(name))
	case tagDNS:
		n.DNS = append(n.DNS, string(name))
	case tagURI:
		u, err := url.Parse(string(name))
		if err != nil {
			return fmt.Errorf("its subjectAltName has the URI %.80q, which is none", name)
		}
		n.URIs = append(n.URIs, u.String())
	case tagIP:
		if len(name) != net.IPv4len && len(name) != net.IPv6len {
			return fmt.Errorf("its subjectAltName has an IP address of %d bytes", len(name))
		}
		n.IPs = append(n.IPs, net.IP(name).String())
	default:
		return errors.New("its subjectAltName has a name that is no DNS name, IP address, URI, email address or UPN: leave it out, or name the names beside the request and take only those (cert sign --only-names)")
	}
	return nil
}

// namedBySubject returns the names of a request that only has a common name, as many
// instructions still suggest. Verifiers only read the subjectAltName.
func namedBySubject(commonName string) Names {
	for _, n := range []Names{{IPs: []string{commonName}}, {DNS: []string{commonName}}} {
		if names, err := n.withoutRootDots().Normalize(); err == nil {
			return names
		}
	}
	return Names{}
}
