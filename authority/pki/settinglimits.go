package pki

import (
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// SettingLimits are the limits that an admin has set on the CAs of one chain, whether or not their
// certificates have them yet. Issuers and Limits have one element for each certificate of the chain. A CA
// outside the cluster has no name and no limits. The zero value limits nothing.
type SettingLimits struct {
	Issuers []lifecycle.KeyID
	Limits  ChainLimits
}

// A SettingError is the refusal of a certificate that the settings of an issuer forbid.
type SettingError struct {
	Issuer lifecycle.KeyID
	*Violation
}

func (e *SettingError) Error() string {
	return fmt.Sprintf("the settings of issuer %s forbid it: %s", e.Issuer, e.Reason)
}

// Check returns why the settings forbid a certificate of the chain's first CA, or nil.
func (s SettingLimits) Check(c *Claims) *SettingError {
	violation := s.Limits.Check(c)
	if violation == nil {
		return nil
	}
	return &SettingError{s.Issuers[violation.CA], violation}
}

// Confine makes Draft enforce the settings of the chain too. Call it before the first draft.
//
// DraftCA and DraftCross ignore them. Those certify the cluster's own keys, whose certificates are
// checked in turn, and a CA must be able to replace its key for the names that it may still issue.
func (ca *CA) Confine(s SettingLimits) {
	ca.settings = s
	ca.confined = s.Limits.Restricts()
}

// checkSettings checks a trial certificate against the settings of the chain.
func (ca *CA) checkSettings(c *x509.Certificate) error {
	if !ca.confined && !c.IsCA {
		return nil
	}
	claims := ClaimsOf(c)
	if !c.IsCA {
		claims.addHostInCommonName()
	}
	if err := ca.settings.Check(claims); err != nil {
		return err
	}
	if c.IsCA {
		return ca.checkSubordinateConfined(c)
	}
	return nil
}

// addHostInCommonName counts a common name as an alternative name where acceptSubject does.
func (c *Claims) addHostInCommonName() {
	switch cn := c.subject.commonName(); {
	case net.ParseIP(cn) != nil && len(c.names.IPs) == 0:
		c.names.IPs = []string{cn}
	case len(c.names.DNS) == 0 && strings.HasPrefix(cn, "*.") && looksLikeHost(cn): // checkHosts covers other hosts
		c.names.DNS = []string{cn}
	}
}

// checkSubordinateConfined refuses the certificate of an outside CA that would allow more than the
// settings above it. The cluster never sees what such a CA issues, so only verifiers can limit it.
func (ca *CA) checkSubordinateConfined(c *x509.Certificate) error {
	own, err := LimitsOf(c)
	if err != nil {
		return err
	}
	certified := slices.Concat(ChainLimits{own}, ca.limits)
	for i, limits := range ca.settings.Limits {
		// The CAs below this one have no limits here, but count towards its path length.
		allowed := append(slices.Repeat(ChainLimits{{PathLen: -1}}, i+1), limits)
		if wider := certified.WiderThan(allowed); len(wider) > 0 {
			w := wider[0]
			return &SettingError{ca.settings.Issuers[i], &Violation{CA: i, Kind: w.Kind, Reason: "the new CA would permit " + w.What, Limit: "it " + w.Limit}}
		}
	}
	return nil
}

// confineSubordinate gives the template of an outside CA the limits that the settings above it have,
// and their certificates lack. It returns the name constraints to use in place of names.
func (ca *CA) confineSubordinate(t *x509.Certificate, p *lifecycle.ProfileTerms, names lifecycle.NameConstraints) lifecycle.NameConstraints {
	missing := ca.limits.WiderThan(ca.settings.Limits)
	lacks := func(kind LimitKind) bool {
		return slices.ContainsFunc(missing, func(w Widening) bool { return w.Kind == kind })
	}
	if lacks(LimitPurposes) && len(p.ExtendedUsage) == 0 {
		purposes, _ := slices.Concat(ca.settings.Limits, ca.limits).Purposes()
		addPurposes(t, purposes)
	}
	if lacks(LimitNames) {
		return slices.Concat(ChainLimits{{Names: names}}, ca.settings.Limits).Names()
	}
	return names
}
