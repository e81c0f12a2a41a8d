package pki

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// defaultCommonName returns the common name for a request that has none, or "" if no name fits.
// Servers map it to an account, so a certificate for somebody else must not name the requester.
func defaultCommonName(r Requester, names *Names) string {
	if names.Empty() || !administersIssuer(r) && namesOnlyRequester(r, names) {
		return r.Name
	}
	for _, name := range commonNameCandidates(names) {
		if len(name) <= lifecycle.MaxSubjectBytes {
			return name
		}
	}
	return ""
}

// ruleCommonName returns the first common name that the requester's rule spells out, or "".
func (o *Order) ruleCommonName() string {
	return cmp.Or(o.ruleCommonNames()...)
}

// ruleCommonNames returns the common names of the requester's rule that have no wildcard and one value.
func (o *Order) ruleCommonNames() (names []string) {
	for _, pattern := range o.subjectPatterns(oidCommonName) {
		if values, err := o.Requester.expand(subjectPattern, pattern); err == nil && len(values) == 1 && !strings.Contains(pattern, "*") {
			names = append(names, values[0])
		}
	}
	return names
}

// namesOnlyRequester reports whether every name has the form REQUESTER.domain or REQUESTER@domain.
func namesOnlyRequester(r Requester, n *Names) bool {
	return len(n.URIs)+len(n.IPs) == 0 &&
		!slices.ContainsFunc(n.DNS, func(name string) bool { return !strings.HasPrefix(name, r.Name+".") }) &&
		!slices.ContainsFunc(slices.Concat(n.Emails, n.UPNs), func(name string) bool { return !strings.HasPrefix(name, r.Name+"@") })
}

// normalCommonName returns the requested common name. If only another spelling of it is allowed, it
// returns that one, because a server may map the requester's spelling to a different account.
func normalCommonName(o Order, names *Names) string {
	cn := o.Request.CommonName
	if authorizeCommonName(o, cn, names) == nil {
		return cn
	}
	for _, other := range slices.Concat(NormalForms(cn), o.ruleCommonNames()) {
		if SameName(cn, other) && authorizeCommonName(o, other, names) == nil {
			return other
		}
	}
	return cn
}

// authorizeCommonName checks a requested common name. Every requester may use its own name or
// one of the certificate's alternative names. Admins and operators may use other text, but a
// host name or address must match their rule, because verifiers fall back to the common name.
func authorizeCommonName(o Order, cn string, names *Names) error {
	own := cn == o.Requester.Name
	if cn == "" || own && !identifiesServer(o, names) || slices.Contains(commonNameCandidates(names), cn) || o.allowsAttribute(Attribute{oidCommonName, cn}) {
		return nil
	}
	implied := impliedNames(cn)
	if !own && !administersIssuer(o.Requester) {
		if len(implied.IPs) > 0 {
			return fmt.Errorf("%w: the common name %q is an IP address, which requires a subject pattern in the requester's rule: request it only as an alternative name", ErrName, cn)
		}
		return fmt.Errorf("%w: the common name %q is neither the requester's name nor one of the names asked for, and no subject pattern of its rule allows it%s", ErrName, cn, o.Requester.claimHint(o.subjectPatterns(oidCommonName)))
	}
	if err := allow(o.Profile.Name, o.Profile.Terms.Names, o.Requester, &implied); err != nil {
		return fmt.Errorf("common name %q: %w", cn, err)
	}
	return nil
}

// identifiesServer reports whether a TLS client could take the requester's name in the common name
// for a host. Clients do that only if the certificate has no DNS name.
func identifiesServer(o Order, names *Names) bool {
	usages := o.Profile.Terms.ExtendedUsage
	implied := impliedNames(o.Requester.Name)
	return !implied.Empty() && len(names.DNS) == 0 && (len(usages) == 0 || slices.Contains(usages, "serverAuth"))
}

// commonNameCandidates returns the alternative names in order of preference. It omits IP
// addresses, which verifiers would check against DNS name constraints.
func commonNameCandidates(n *Names) []string {
	return slices.Concat(n.Emails, n.DNS, n.URIs, n.UPNs)
}

// impliedNames returns the email address, IP address or qualified host name that cn spells, if any.
func impliedNames(cn string) Names {
	if !strings.ContainsAny(cn, ".:@") {
		return Names{}
	}
	email := Names{Emails: []string{cn}}
	if names, err := email.Normalize(); err == nil {
		return names
	}
	return namedBySubject(strings.TrimSuffix(cn, "."))
}
