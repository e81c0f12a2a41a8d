package prove

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Limits of one proof.
const (
	Timeout   = 10 * time.Second
	MaxAnswer = 1 << 10
)

// Prover checks names. Its zero value uses the resolver and the network of this machine.
type Prover struct {
	Resolver Resolver // nil = that of this machine
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	Local    func() ([]net.Addr, error) // addresses of this machine
}

// Resolver looks up names. *net.Resolver is one.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupTXT(ctx context.Context, name string) ([]string, error)
}

// Question is what a client says it can prove.
type Question struct {
	Challenge        string // a type of lifecycle.ACMEChallenges
	Name             string // a host name without wildcard, or an address
	Token            string
	KeyAuthorization string   // RFC 8555 section 8.1
	Networks         []string // where the name may lead
	Cluster          []string // hosts of the nodes: where it may not
}

// Failure says why a name was not proved. Kind is the protocol's type of error.
type Failure struct{ Kind, Detail string }

func (f *Failure) Error() string { return f.Kind + ": " + f.Detail }

func fail(kind, format string, args ...any) error {
	return &Failure{Kind: kind, Detail: fmt.Sprintf(format, args...)}
}

// Kinds of Failure.
const (
	badConnection = "connection"
	badDNS        = "dns"
	badTLS        = "tls"
	badAnswer     = "incorrectResponse"
)

// Prove returns nil if the client has the name, and a *Failure if it does not.
func (p *Prover) Prove(ctx context.Context, q Question) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	switch q.Challenge {
	case lifecycle.DNS01:
		return p.dns(ctx, &q)
	case lifecycle.HTTP01:
		return p.http(ctx, &q)
	case lifecycle.TLSALPN01:
		return p.tls(ctx, &q)
	}
	return fmt.Errorf("prove a name: unknown challenge %q", q.Challenge)
}

func (p *Prover) resolver() Resolver {
	if p.Resolver != nil {
		return p.Resolver
	}
	return net.DefaultResolver
}

// dns wants the digest of the key authorization in a TXT record.
func (p *Prover) dns(ctx context.Context, q *Question) error {
	name := "_acme-challenge." + q.Name
	found, err := p.resolver().LookupTXT(ctx, name+".")
	if err != nil {
		return fail(badDNS, "no TXT record was found at %s: %s", name, whyNotFound(err))
	}
	sum := sha256.Sum256([]byte(q.KeyAuthorization))
	if !slices.Contains(found, base64.RawURLEncoding.EncodeToString(sum[:])) {
		return fail(badAnswer, "none of the %d TXT records at %s is the one of this challenge", len(found), name)
	}
	return nil
}

func whyNotFound(err error) string {
	switch dns, ok := errors.AsType[*net.DNSError](err); {
	case ok && dns.IsNotFound:
		return "there is none"
	case ok && dns.IsTimeout, errors.Is(err, context.DeadlineExceeded):
		return "the name server does not answer in time"
	}
	return "the name server refuses"
}

// connect dials a port of the host that the name leads to.
func (p *Prover) connect(ctx context.Context, q *Question, port uint16) (net.Conn, error) {
	addr, err := p.address(ctx, q)
	if err != nil {
		return nil, err
	}
	dial := p.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	c, err := dial(ctx, "tcp", netip.AddrPortFrom(addr, port).String())
	if err != nil {
		return nil, fail(badConnection, "port %d of %s %s", port, q.Name, whyNoAnswer(err))
	}
	return c, nil
}

// whyNoAnswer tells a client what to look at. It quotes no error, which could hold what a
// server sent.
func whyNoAnswer(err error) string {
	if network, ok := errors.AsType[net.Error](err); ok && network.Timeout() || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Sprintf("does not answer within %s", Timeout)
	}
	return "cannot be reached"
}

// address resolves the name once and returns the first address that may be dialled.
func (p *Prover) address(ctx context.Context, q *Question) (netip.Addr, error) {
	found, err := p.lookup(ctx, q.Name)
	if err != nil {
		return netip.Addr{}, fail(badDNS, "%s has no address: %s", q.Name, whyNotFound(err))
	}
	forbidden, err := p.ours(ctx, q.Cluster)
	if err != nil {
		return netip.Addr{}, err
	}
	for _, a := range found {
		if a = a.Unmap(); allowed(a, q.Networks) && !slices.Contains(forbidden, a) {
			return a, nil
		}
	}
	return netip.Addr{}, fail(badConnection, "%s leads to no address at which this issuer checks names: see issuer set --acme-networks", q.Name)
}

func (p *Prover) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{a}, nil
	}
	return p.resolver().LookupNetIP(ctx, "ip", strings.TrimSuffix(host, ".")+".") // the dot keeps search domains out
}

// lookupNode resolves a node's host as its peers do, with search domains and /etc/hosts.
func (p *Prover) lookupNode(ctx context.Context, host string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{a}, nil
	}
	return p.resolver().LookupNetIP(ctx, "ip", host)
}

// errClusterAddresses is the server's fault, so it must not fail the client's challenge.
var errClusterAddresses = errors.New("determine the cluster's own addresses, which validation must avoid")

// ours are the addresses of this machine and of the other nodes. If one cannot be known,
// nothing is dialled.
func (p *Prover) ours(ctx context.Context, cluster []string) (out []netip.Addr, err error) {
	local := p.Local
	if local == nil {
		local = net.InterfaceAddrs
	}
	addrs, err := local()
	if err != nil {
		return nil, fmt.Errorf("%w: list those of this machine: %w", errClusterAddresses, err)
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok {
			if ip, ok := netip.AddrFromSlice(n.IP); ok {
				out = append(out, ip.Unmap())
			}
		}
	}
	for _, host := range cluster {
		found, err := p.lookupNode(ctx, host)
		if err != nil {
			return nil, fmt.Errorf("%w: look up %s, and remove its node if that is gone: %w", errClusterAddresses, host, err)
		}
		for _, a := range found {
			out = append(out, a.Unmap())
		}
	}
	return out, nil
}

// allowed reports whether an address is in one of the networks and of an ordinary host.
func allowed(a netip.Addr, networks []string) bool {
	if !a.IsValid() || a.Zone() != "" || a.IsUnspecified() || lifecycle.NeverOfAHost(a) {
		return false
	}
	return slices.ContainsFunc(networks, func(n string) bool {
		p, err := netip.ParsePrefix(n)
		return err == nil && p.Contains(a)
	})
}
