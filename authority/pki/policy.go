package pki

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
)

// policyExtensions are certificatePolicies, policyMappings, policyConstraints and inhibitAnyPolicy.
var policyExtensions = []string{extPolicies, "2.5.29.33", "2.5.29.36", "2.5.29.54"}

const oidAnyPolicy = "2.5.29.32.0"

// requiringPolicy returns the CA certificate whose requireExplicitPolicy applies to the leaves of
// chain[0], or nil (RFC 5280 section 4.2.1.11). Verifiers ignore the extension in a root.
func requiringPolicy(chain []*x509.Certificate) *x509.Certificate {
	for i, c := range chain {
		if skip := c.RequireExplicitPolicy; !SelfIssued(c) && (c.RequireExplicitPolicyZero || skip > 0 && skip <= i+1) {
			return c
		}
	}
	return nil
}

// issuablePolicies returns the policies that a CA certificate allows in the certificates below it.
func issuablePolicies(ca *x509.Certificate) (oids []string) {
	for _, policy := range ca.Policies {
		mapped := false
		for _, m := range ca.PolicyMappings {
			if m.IssuerDomainPolicy.Equal(policy) {
				oids, mapped = appendNew(oids, m.SubjectDomainPolicy.String()), true
			}
		}
		if !mapped {
			oids = appendNew(oids, policy.String())
		}
	}
	return oids
}

// PolicyWarnings explains what profiles must contain if a chain requires a certificate policy. chain
// begins with the issuer.
func PolicyWarnings(chain ...*x509.Certificate) []string {
	by := requiringPolicy(chain)
	if by == nil {
		return nil
	}
	remedy := "the issuer's certificate has none, so have it reissued"
	if oids := issuablePolicies(chain[0]); slices.Contains(oids, oidAnyPolicy) {
		remedy = "set policies in the profile"
	} else if len(oids) > 0 {
		remedy = "set policies in the profile to one of " + strings.Join(oids, ", ")
	}
	return []string{fmt.Sprintf("CA %q has requireExplicitPolicy, so Go, Java and other verifiers reject certificates without a matching policy: %s", by.Subject, remedy)}
}

// hasPolicyOf reports whether c has a policy that its issuer allows.
func hasPolicyOf(c, issuer *x509.Certificate) bool {
	allowed := issuablePolicies(issuer)
	return slices.ContainsFunc(c.Policies, func(oid x509.OID) bool {
		return slices.Contains(allowed, oid.String()) || slices.Contains(allowed, oidAnyPolicy)
	})
}
