package lifecycle

import (
	"fmt"
	"slices"
	"strings"
)

// ProfileNode is the profile of the certificates that Settings.TLSIssuer issues to the nodes. It is
// not reserved, because clusters may already have a profile of that name: use IsNodeTLS.
const ProfileNode = "node"

// NodeTLSLifetime is the lifetime of those certificates. They are renewed after half of it, so a
// node can serve for three days without a quorum.
const NodeTLSLifetime = 7 * Day

// NodeTLSSubjectPrefix precedes the node's name in the common name of those certificates.
const NodeTLSSubjectPrefix = "node "

const maxTLSNames = 16

// IsNodeTLS reports whether a certificate with this profile and requester is a node's certificate
// for Settings.TLSNames. No principal's name contains a colon.
func IsNodeTLS(profile, requester string) bool {
	return profile == ProfileNode && strings.HasPrefix(requester, "node:")
}

// NodeTLS reports whether c is a node's certificate for Settings.TLSNames.
func (c *Certificate) NodeTLS() bool { return IsNodeTLS(c.Profile, c.Requester) }

// CheckTLS validates TLSIssuer and TLSNames. The issuer does not have to exist.
func (s Settings) CheckTLS() error {
	switch {
	case s.TLSIssuer == "" && len(s.TLSNames) == 0:
		return nil
	case s.TLSIssuer == "" || len(s.TLSNames) == 0:
		return fmt.Errorf("tls_issuer and tls_names must be set together, such as tls_issuer=tls tls_names=pki.example.com")
	case len(s.TLSNames) > maxTLSNames:
		return fmt.Errorf("tls_names must have at most %d entries, got %d", maxTLSNames, len(s.TLSNames))
	}
	for i, name := range s.TLSNames {
		if !isHostName(name) {
			return fmt.Errorf("tls_names: %.80q must be a host name in lower case, such as pki.example.com, and not an IP address, a wildcard or a URL", name)
		}
		if slices.Contains(s.TLSNames[:i], name) {
			return fmt.Errorf("tls_names: %s is listed twice", name)
		}
	}
	return CheckName("tls_issuer", s.TLSIssuer)
}

// isHostName accepts the names that a TLS client can send as its server name.
func isHostName(s string) bool {
	labels := strings.Split(s, ".")
	for _, l := range labels {
		if l == "" || len(l) > 63 || l[0] == '-' || l[len(l)-1] == '-' || strings.Trim(l, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
			return false
		}
	}
	return len(s) <= 253 && strings.Trim(labels[len(labels)-1], "0123456789") != ""
}

// AreTLSNames reports whether names are exactly TLSNames, in any order.
func (s Settings) AreTLSNames(names []string) bool {
	return len(names) == len(s.TLSNames) && !slices.ContainsFunc(s.TLSNames, func(n string) bool { return !slices.Contains(names, n) })
}

// CheckNotReserved rejects host names, including wildcards, that match one of TLSNames. The holder
// of such a certificate could pose as the cluster.
func (s Settings) CheckNotReserved(names ...string) error {
	for _, reserved := range s.TLSNames {
		for _, name := range names {
			pattern := IndexName(strings.TrimSuffix(name, "."))
			if strings.Count(pattern, ".") == strings.Count(reserved, ".") && MatchGlob(pattern, reserved) {
				return fmt.Errorf("%s would be valid for %s, which the setting tls_names reserves for the cluster's nodes", name, reserved)
			}
		}
	}
	return nil
}
