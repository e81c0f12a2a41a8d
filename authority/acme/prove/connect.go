package prove

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
)

// http wants the key authorization at a well-known path on port 80.
func (p *Prover) http(ctx context.Context, q *Question) error {
	host := q.Name
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	u := url.URL{Scheme: "http", Host: host, Path: "/.well-known/acme-challenge/" + q.Token}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return fail(badConnection, "%s is no host of a URL", q.Name)
	}
	req.Header.Set("User-Agent", "chancery")
	c := http.Client{ // no Proxy: what the environment names is not for this
		Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: 16 << 10,
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return p.connect(ctx, q, 80) }},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := c.Do(req)
	if err != nil {
		return lookBehind(err, fail(badConnection, "port 80 of %s gives no answer of HTTP in time", q.Name))
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fail(badAnswer, "%s answers %d at %s, and 200 is expected; redirects are not followed", q.Name, resp.StatusCode, u.Path)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, MaxAnswer+1))
	switch {
	case err != nil:
		return fail(badConnection, "the answer of %s breaks off", q.Name)
	case len(body) > MaxAnswer:
		return fail(badAnswer, "%s answers with more than %d bytes at %s", q.Name, MaxAnswer, u.Path)
	case string(bytes.TrimRight(body, " \t\r\n")) != q.KeyAuthorization:
		return fail(badAnswer, "%s answers at %s with something else than this account's key authorization", q.Name, u.Path)
	}
	return nil
}

// lookBehind returns the error of connect that another one wraps, or the general failure.
func lookBehind(err, general error) error {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f
	}
	if errors.Is(err, errClusterAddresses) {
		return err
	}
	return general
}

// acmeIdentifier is the extension of RFC 8737 section 3.
var acmeIdentifier = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 31}

const alpn = "acme-tls/1"

// tls wants a certificate for the name alone, with the digest of the key authorization in it.
func (p *Prover) tls(ctx context.Context, q *Question) error {
	raw, err := p.connect(ctx, q, 443)
	if err != nil {
		return err
	}
	defer raw.Close()
	ip, err := netip.ParseAddr(q.Name)
	isIP := err == nil
	server := q.Name
	if isIP {
		server = reverse(ip)
	}
	// The certificate signs itself: what it says is compared below.
	c := tls.Client(raw, &tls.Config{ServerName: server, NextProtos: []string{alpn}, InsecureSkipVerify: true, MinVersion: tls.VersionTLS12})
	if err := c.HandshakeContext(ctx); err != nil {
		return fail(badTLS, "port 443 of %s completes no TLS handshake for %s in time", q.Name, alpn)
	}
	s := c.ConnectionState()
	if s.NegotiatedProtocol != alpn || len(s.PeerCertificates) == 0 {
		return fail(badTLS, "port 443 of %s does not speak %s", q.Name, alpn)
	}
	leaf := s.PeerCertificates[0]
	names := len(leaf.DNSNames) + len(leaf.IPAddresses) + len(leaf.EmailAddresses) + len(leaf.URIs)
	if fits := !isIP && len(leaf.DNSNames) == 1 && strings.EqualFold(leaf.DNSNames[0], q.Name) || isIP && len(leaf.IPAddresses) == 1 && leaf.IPAddresses[0].Equal(ip.AsSlice()); !fits || names != 1 {
		return fail(badAnswer, "the certificate on port 443 of %s is not for this name alone", q.Name)
	}
	if !proves(leaf, q.KeyAuthorization) {
		return fail(badAnswer, "the certificate on port 443 of %s is not the one of this challenge", q.Name)
	}
	return nil
}

func proves(leaf *x509.Certificate, authorization string) bool {
	sum := sha256.Sum256([]byte(authorization))
	want, err := asn1.Marshal(sum[:])
	for _, e := range leaf.Extensions {
		if e.Id.Equal(acmeIdentifier) {
			return err == nil && e.Critical && bytes.Equal(e.Value, want)
		}
	}
	return false
}

// reverse is the name by which TLS asks for an address (RFC 8738 section 6).
func reverse(ip netip.Addr) string {
	var b strings.Builder
	octets := ip.AsSlice()
	for i := len(octets) - 1; i >= 0; i-- {
		if ip.Is4() {
			fmt.Fprintf(&b, "%d.", octets[i])
		} else {
			fmt.Fprintf(&b, "%x.%x.", octets[i]&15, octets[i]>>4)
		}
	}
	if ip.Is4() {
		return b.String() + "in-addr.arpa"
	}
	return b.String() + "ip6.arpa"
}
