package pki

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// caSubject returns the subject of a new CA certificate: the attributes of the settings in their order,
// the organization before any OU, and the common name last. CheckTerms reports the attributes that it skips.
func caSubject(t *lifecycle.IssuerTerms, commonName string) (s Subject) {
	for _, text := range t.Subject {
		if a, err := parseAttribute(text); err == nil {
			s = append(s, a)
		}
	}
	if t.Organization != "" {
		at := slices.IndexFunc(s, func(a Attribute) bool { return a.OID == oidOrganizationalUnit })
		if at < 0 {
			at = len(s)
		}
		s = slices.Insert(s, at, Attribute{oidOrganization, t.Organization})
	}
	if commonName != "" {
		s = append(s, Attribute{oidCommonName, commonName})
	}
	return s
}

// MarshalCASubject returns the DER of the subject that the settings give a root's first certificate.
func MarshalCASubject(t *lifecycle.IssuerTerms) ([]byte, error) {
	return caSubject(t, t.CommonName).marshal()
}

// maxCASubjectBytes leaves room for the rest of a certificate, which has two CA subjects at most.
const maxCASubjectBytes = 1024

func checkCASubject(t *lifecycle.IssuerTerms) error {
	for _, text := range t.Subject {
		a, err := parseCAAttribute(text)
		switch {
		case err != nil:
			return err
		case a.isCommonName():
			return errors.New("a CA's common name is not part of subject: set it with cn")
		case a.OID == oidOrganization && t.Organization != "":
			return fmt.Errorf("the organization is set twice, as %q and in the subject attribute %q: keep one", t.Organization, text)
		}
	}
	der, err := MarshalCASubject(t)
	if len(der) > maxCASubjectBytes {
		return fmt.Errorf("the CA's subject has %d bytes, and at most %d are allowed", len(der), maxCASubjectBytes)
	}
	return err
}

// parseCAAttribute refuses a whole distinguished name, because a root's subject cannot be corrected later.
func parseCAAttribute(text string) (Attribute, error) {
	if laterAttribute.MatchString(text) {
		return Attribute{}, fmt.Errorf("subject attribute %.80q contains several attributes: give each separately, in the order of the certificate, such as DC=com and then DC=example", text)
	}
	return parseAttribute(text)
}

// SplitCASubject separates the common name from the other subject attributes that a user has given.
// commonName is the one that the user has given separately, or "".
func SplitCASubject(attributes []string, commonName string) (others []string, cn string, err error) {
	for _, text := range attributes {
		a, err := parseCAAttribute(text)
		switch {
		case err != nil:
			return nil, "", err
		case !a.isCommonName():
			others = append(others, text)
		case cmp.Or(cn, commonName) != "":
			return nil, "", fmt.Errorf("a CA has one common name, but both %.80q and %.80q are given", cmp.Or(cn, commonName), a.Value)
		default:
			cn = a.Value
		}
	}
	return others, cmp.Or(cn, commonName), nil
}

// laterAttribute matches the start of an attribute after a separator of RFC 4514 or of OpenSSL.
var laterAttribute = func() *regexp.Regexp {
	var names []string
	for _, t := range attributeTypes {
		names = append(names, t.name)
	}
	return regexp.MustCompile(`(?i)[,;/]\s*(` + strings.Join(names, "|") + `)\s*=`)
}()

// CACommonNameWarnings warns if a CA's common name is written like a distinguished name. option is
// how the user sets the other attributes.
func CACommonNameWarnings(commonName, option string) []string {
	if !laterAttribute.MatchString("," + commonName) {
		return nil
	}
	return []string{fmt.Sprintf("all of %q becomes the CA's common name: for a full subject, give each TYPE=VALUE separately with %s", commonName, option)}
}
