package publish

import (
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxVoterBases limits the addresses in certificates. In a cluster of nine voters that has a
// quorum, at least one of any five is up.
const maxVoterBases = 5

const plainHTTP = "http://"

// Bases returns the base URLs for CRLs, OCSP and CA certificates in the certificates that
// signer signs, in the order in which to try them, without trailing slashes. A certificate
// outlives nodes, so besides the cluster's own names it has the addresses of several
// voters, and each of them answers for every issuer. HTTP comes before HTTPS, which most
// verifiers refuse (RFC 5280 section 8).
//
// CRL addresses are names of one distribution point, because Java asks no second point. Of
// several OCSP addresses Java asks the first, NSS the last, and OpenSSL the first in the
// alphabet, so a certificate has one if a name leads to all nodes.
func Bases(v *state.View, signer lifecycle.NodeID) []string {
	row := v.Cluster()
	if row == nil {
		return nil
	}
	var out []string
	add := func(base string) {
		if base = strings.TrimRight(base, "/"); base != "" && !slices.Contains(out, base) {
			out = append(out, base)
		}
	}
	for _, base := range names(v, signer) {
		add(base)
	}
	for _, base := range row.Settings.PublicURLs {
		add(base)
	}
	if len(row.Settings.PublicURLs) == 0 {
		for _, address := range voters(v, signer) {
			add(plainHTTP + address)
		}
	}
	slices.SortStableFunc(out, func(a, b string) int { return rank(a) - rank(b) })
	return out
}

// names returns the base URLs that lead to all nodes: those for the signer's region, and then
// the cluster's.
func names(v *state.View, signer lifecycle.NodeID) (out []string) {
	row := v.Cluster()
	if row == nil {
		return nil
	}
	if n := v.Node(signer); n != nil && n.Region != "" {
		for _, entry := range row.Settings.RegionURLs {
			if region, base, _ := lifecycle.RegionURL(entry); region == n.Region {
				out = append(out, base)
			}
		}
	}
	return append(out, row.Settings.PublicURL)
}

// OneName reports whether the first base is a name of all nodes. Certificates that signer signs
// then have only that OCSP address. With several, Java uses the first, NSS the last and OpenSSL
// the first in the alphabet, and none of them tries another one.
func OneName(v *state.View, signer lifecycle.NodeID) bool {
	return slices.ContainsFunc(names(v, signer), isPlain)
}

func rank(base string) int {
	if isPlain(base) {
		return 0
	}
	return 1
}

func isPlain(base string) bool {
	return len(base) > len(plainHTTP) && strings.EqualFold(base[:len(plainHTTP)], plainHTTP)
}

// voters returns the public addresses of voters: the signer's first, and then those after
// it in the order of ids, so that not all certificates have the same second choice.
func voters(v *state.View, signer lifecycle.NodeID) (out []string) {
	nodes := v.Nodes()
	at := max(0, slices.IndexFunc(nodes, func(n *lifecycle.Node) bool { return n.ID == signer }))
	for _, n := range slices.Concat(nodes[at:], nodes[:at]) {
		eligible := n.ID == signer || n.Voter
		if eligible && n.Status != lifecycle.Removed && n.Addrs.Public != "" && len(out) < maxVoterBases {
			out = append(out, n.Addrs.Public)
		}
	}
	return out
}

// LookupWarning returns why verifiers may not find revocations of what signer signs, "" if
// there is no problem.
func LookupWarning(v *state.View, signer lifecycle.NodeID) string {
	bases := Bases(v, signer)
	switch {
	case len(bases) == 0:
		return "certificates will name no address for revocation: no public address is known"
	case !isPlain(bases[0]): // plain ones come first
		return "certificates will name only https addresses for revocation (" + strings.Join(bases, ", ") + "), which most verifiers refuse (RFC 5280 section 8)"
	case !OneName(v, signer) && len(bases) > 1 && !onLoopback(bases[0]):
		return "certificates will name addresses of single nodes for revocation (" + strings.Join(bases, ", ") + "), and many verifiers ask only one of them"
	}
	return ""
}

// onLoopback reports whether the cluster runs on one machine, where other addresses would not
// help.
func onLoopback(base string) bool {
	u, err := url.Parse(base)
	if err != nil {
		return false
	}
	ip := net.ParseIP(u.Hostname())
	return ip != nil && ip.IsLoopback() || u.Hostname() == "localhost"
}

// KeyBase returns the base URL of links to public keys. own is this node's address for
// them. Keys are served over TLS, so a cluster name for plain HTTP is not used.
func KeyBase(v *state.View, own string) string {
	own = strings.TrimRight(own, "/")
	row := v.Cluster()
	if row == nil || row.Settings.PublicURL == "" || isPlain(row.Settings.PublicURL) && own != "" && !isPlain(own) {
		return own
	}
	return strings.TrimRight(row.Settings.PublicURL, "/")
}
