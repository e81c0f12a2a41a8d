package bootstrap

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// DefaultPort is the node port of an Address that is written without one.
const DefaultPort = "7602"

// MaxPeers is the largest number of nodes that form a cluster. More can join later.
const MaxPeers = 9

// Address is the host and node port of a peer, in canonical form.
type Address string

var dnsName = regexp.MustCompile(`^[a-z0-9_]([a-z0-9_.-]{0,251}[a-z0-9])?$`)

// ParseAddress parses "host" or "host:port".
func ParseAddress(s string) (Address, error) {
	text := strings.ToLower(strings.TrimSpace(s))
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = strings.TrimSuffix(strings.TrimPrefix(text, "["), "]"), DefaultPort
	}
	host = strings.TrimSuffix(host, ".")
	ip, err := netip.ParseAddr(host)
	if err == nil && !ip.IsUnspecified() && ip.Zone() == "" {
		host = ip.String()
	} else if err == nil || !dnsName.MatchString(host) {
		return "", fmt.Errorf("%q is not a host name or IP address with an optional port", s)
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 {
		return "", fmt.Errorf("%q: the port must be a number from 1 to 65535", s)
	}
	return Address(net.JoinHostPort(host, strconv.FormatUint(number, 10))), nil
}

// Host returns the address without its port.
func (a Address) Host() string {
	host, _, err := net.SplitHostPort(string(a))
	if err != nil {
		return string(a)
	}
	return host
}

// Peers lists the nodes that form a cluster. The first one creates it.
type Peers []Address

// ParsePeers parses a comma-separated list. It requires an odd number of distinct addresses.
func ParsePeers(list string) (Peers, error) {
	var peers Peers
	for item := range strings.SplitSeq(list, ",") {
		if strings.TrimSpace(item) == "" {
			continue
		}
		a, err := ParseAddress(item)
		switch {
		case err != nil:
			return nil, err
		case slices.Contains(peers, a):
			return nil, fmt.Errorf("%s is listed twice", a)
		case len(peers) == MaxPeers:
			return nil, fmt.Errorf("list at most %d nodes; more can join later", MaxPeers)
		}
		peers = append(peers, a)
	}
	switch {
	case len(peers) == 0:
		return nil, errors.New("the list is empty")
	case len(peers)%2 == 0:
		return nil, fmt.Errorf("%d voters tolerate no more failures than %d: list an odd number of nodes", len(peers), len(peers)-1)
	}
	return peers, nil
}

func (p Peers) String() string {
	items := make([]string, len(p))
	for i, a := range p {
		items[i] = string(a)
	}
	return strings.Join(items, ",")
}

// FindLocal returns the only peer that has one of this machine's IP addresses, its host name, or
// the first label of its host name. It does not use DNS, so that a node can restart without it.
func (p Peers) FindLocal(hostname string, ips []netip.Addr) (Address, bool) {
	hostname = strings.ToLower(hostname)
	short, _, _ := strings.Cut(hostname, ".")
	for _, matches := range []func(host string) bool{
		func(host string) bool { return host == hostname },
		func(host string) bool {
			ip, err := netip.ParseAddr(host)
			return err == nil && slices.Contains(ips, ip)
		},
		func(host string) bool { return firstLabel(host) == short && short != "" },
	} {
		found := slices.DeleteFunc(slices.Clone(p), func(a Address) bool { return !matches(a.Host()) })
		if len(found) > 0 {
			return found[0], len(found) == 1
		}
	}
	return "", false
}

// ShortName returns the first label of the host name, or "" for an IP address.
func (a Address) ShortName() string { return firstLabel(a.Host()) }

func firstLabel(host string) string {
	if _, err := netip.ParseAddr(host); err == nil {
		return ""
	}
	label, _, _ := strings.Cut(host, ".")
	return label
}
