package pki

import (
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/cryptobyte"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// caUsages are the key usages of a profile with a ca table.
var caUsages = map[string]x509.KeyUsage{
	"keyCertSign":      x509.KeyUsageCertSign,
	"cRLSign":          x509.KeyUsageCRLSign,
	"digitalSignature": x509.KeyUsageDigitalSignature,
}

// checkCAProfile is checkUsages for a profile with a ca table.
func checkCAProfile(t *lifecycle.ProfileTerms) error {
	if !slices.Contains(t.Usage, "keyCertSign") || slices.ContainsFunc(t.Usage, func(u string) bool { return caUsages[u] == 0 }) {
		return errors.New("usage of a CA must include keyCertSign, and may include cRLSign and digitalSignature")
	}
	if err := checkCAPurposes(t.ExtendedUsage); err != nil {
		return err
	}
	if t.NoRevocation {
		return errors.New("CA certificates must be revocable: remove no_revocation")
	}
	names, err := expandConstraints(t.CA.Names, func(pattern string) ([]string, error) {
		text, err := withoutVariables(pattern)
		return []string{text}, err
	})
	if err != nil {
		return err
	}
	return checkConstraints(&names)
}

// checkCAPurposes validates the extended key usages of a CA certificate.
func checkCAPurposes(names []string) error {
	if slices.Contains(names, compose.AnyPurpose) {
		return fmt.Errorf("extended usage %q is for end-entity certificates: for a CA without a restriction, omit extended_usage", compose.AnyPurpose)
	}
	for _, name := range names {
		if _, err := extendedUsage(name); err != nil {
			return err
		}
		if name == "OCSPSigning" || name == "1.3.6.1.5.5.7.3.9" {
			return errors.New("a CA cannot have the extended usage OCSPSigning, which would let it sign OCSP responses for its issuer")
		}
	}
	return nil
}

// expandConstraints replaces each permitted DNS name and URI host with the results of expand, which
// must return at least one: an empty list would permit every name.
func expandConstraints(n lifecycle.NameConstraints, expand func(string) ([]string, error)) (lifecycle.NameConstraints, error) {
	for _, list := range []*[]string{&n.PermittedDNS, &n.PermittedURIs} {
		var expanded []string
		for _, pattern := range *list {
			values, err := expand(pattern)
			if err != nil {
				return n, err
			}
			expanded = appendNew(expanded, values...)
		}
		*list = expanded
	}
	return n, nil
}

// constraints returns the name constraints of the ordered CA.
func (o *Order) constraints() (lifecycle.NameConstraints, error) {
	n, err := expandConstraints(o.Profile.Terms.CA.Names, func(pattern string) ([]string, error) { return o.Requester.expand(dnsPattern, pattern) })
	if err != nil {
		return n, err
	}
	for _, name := range o.Reserved {
		if err := exclude(&n, name); err != nil {
			return n, err
		}
	}
	if err := checkConstraints(&n); err != nil {
		return n, fmt.Errorf("%w: %w", ErrName, err)
	}
	return n, nil
}

// exclude narrows n until it permits neither name nor a wildcard that matches it. Many verifiers
// compare a wildcard literally with an excluded name, so that takes the whole parent domain.
func exclude(n *lifecycle.NameConstraints, name string) error {
	domain := name
	if _, parent, ok := strings.Cut(name, "."); ok && permitsDNS(n, "*."+parent) {
		domain = parent
	} else if !permitsDNS(n, name) {
		return nil
	}
	if slices.ContainsFunc(n.PermittedDNS, func(d string) bool { return strings.TrimPrefix(d, ".") == domain }) {
		return fmt.Errorf("%w: a CA for %s could impersonate %s, which is one of the cluster's tls_names: permit another domain in ca.constraints.permitted_dns", ErrName, domain, name)
	}
	n.ExcludedDNS = append(slices.Clip(n.ExcludedDNS), domain)
	return nil
}

func permitsDNS(n *lifecycle.NameConstraints, name string) bool {
	return satisfies(n.PermittedDNS, n.ExcludedDNS, func(domain string) bool { return coversDomain(domain, name) })
}

// AsksForCertSign reports whether the request has the key usage keyCertSign. That is how cert-manager
// requests a CA, without basic constraints.
func (r *Request) AsksForCertSign() bool {
	return slices.ContainsFunc(r.Extensions, func(e Extension) bool {
		var bits asn1.BitString
		value := cryptobyte.String(e.Value)
		return e.OID == extKeyUsage && value.ReadASN1BitString(&bits) && bits.At(slices.Index(keyUsageNames, "keyCertSign")) == 1
	})
}

// checkCARequest rejects a request whose basic constraints contradict the profile.
func (o *Order) checkCARequest() error {
	want, profile := o.Request.BasicConstraints, o.Profile.Terms.CA
	switch {
	case profile != nil && !o.AllowCA:
		return o.Profile.refusef("profile %s issues CA certificates, which this requester may not have", o.Profile.Name)
	case want == nil:
	case profile == nil && want.IsCA:
		return o.Profile.refusef("the CSR requests a CA certificate (CA:TRUE), but profile %s issues end-entity certificates: choose a profile with a [ca] table, or remove CA:TRUE from the CSR", o.Profile.Name)
	case profile != nil && !want.IsCA:
		return o.Profile.refusef("the CSR has CA:FALSE, but profile %s issues CA certificates: choose another profile, or put CA:TRUE in the CSR", o.Profile.Name)
	case profile != nil && want.PathLen > profile.PathLen:
		return o.Profile.refusef("the CSR requests path length %d, but profile %s allows at most %d", want.PathLen, o.Profile.Name, profile.PathLen)
	}
	return nil
}

// PathLen returns how many CA certificates the whole chain allows below this one.
func (ca *CA) PathLen() int { return max(ca.limits.PathLen(), 0) }

// makeCA turns the template of an end-entity certificate into that of a subordinate CA.
func (ca *CA) makeCA(t *x509.Certificate, o Order) error {
	p := &o.Profile.Terms
	t.IsCA, t.MaxPathLen = true, p.CA.PathLen
	if want := o.Request.BasicConstraints; want != nil && want.PathLen >= 0 {
		t.MaxPathLen = want.PathLen // checkCARequest has bounded it
	}
	t.MaxPathLenZero = t.MaxPathLen == 0
	if t.MaxPathLen >= ca.PathLen() {
		return fmt.Errorf("%w: CA %q has path length %d, which does not allow a CA with path length %d", ErrOrder, ca.Cert.Subject.CommonName, ca.PathLen(), t.MaxPathLen)
	}
	for _, u := range p.Usage {
		t.KeyUsage |= caUsages[u]
	}
	names, err := o.constraints()
	if err != nil {
		return err
	}
	names = ca.confineSubordinate(t, p, names)
	if err := constrain(t, &names); err != nil {
		return err
	}
	return ca.repeatConstraints(t)
}

// lintSubordinate is lint for the certificate of a subordinate CA.
func (ca *CA) lintSubordinate(c *x509.Certificate) error {
	switch {
	case len(c.Subject.Names) == 0:
		return errors.New("a CA certificate needs a subject: set common_name = \"request\" or subject in the profile")
	case SelfIssued(c):
		return errors.New("it has the subject of its issuer")
	}
	if err := ca.lintAny(c); err != nil {
		return err
	}
	return ca.verify(c)
}
