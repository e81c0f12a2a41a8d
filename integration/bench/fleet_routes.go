//go:build linux && cgo

package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// anonymousRoute is one kind of request that needs no credential.
type anonymousRoute struct {
	name     string
	listener func(node int) *target
	request  []byte // nil = only a TLS handshake
	large    bool   // a download, which must not delay the urgent routes
	urgent   bool
	refusal  int // the expected status, unless it is a success
}

// timestampQuery is an RFC 3161 request for a SHA-256 digest, in DER.
const timestampQuery = "\x30\x36\x02\x01\x01\x30\x31\x30\x0d\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x01\x05\x00\x04\x20" + nonceMark + "digest"

// anonymousRoutes creates what the routes serve.
func (f *fleet) anonymousRoutes() ([]anonymousRoute, error) {
	derCRL, err := f.importLargeCRL()
	if err != nil {
		return nil, err
	}
	if err := f.createIssuer(f.bench, nil); err != nil {
		return nil, err
	}
	if _, err := f.client.SetIssuer(f.ctx, issuerName, wire.IssuerTerms{ACME: &[]string{"server"}}); err != nil {
		return nil, fmt.Errorf("enable ACME: %w", err)
	}
	if err := f.runCLI("key", "create", "tsa", "--purpose", "timestamp", "--issuer", issuerName, "--owner", "bench@example.com", "--reason", "measure"); err != nil {
		return nil, err
	}
	serial, err := f.issueOne(issuerName)
	if err != nil {
		return nil, err
	}
	ocsp, err := f.question(f.bench, serial)
	if err != nil {
		return nil, err
	}
	t := f.public(1)
	get := func(path string) []byte { return t.request("GET", path, "") }
	const withNonce = "?" + wire.QueryNonce + "=" + nonceMark
	timestamp := bytes.Replace(t.request("POST", wire.Path(wire.PathTimestamp, "tsa"), timestampQuery), []byte("/json"), []byte("/timestamp-query"), 1)
	return []anonymousRoute{
		{name: "pem", listener: f.public, request: get(largeBundle), large: true},
		{name: "pem-tls", listener: f.publicTLS, request: get(largeBundle), large: true},
		{name: "der", listener: f.public, request: get(derCRL), large: true},
		{name: "der-tls", listener: f.publicTLS, request: get(derCRL), large: true},
		{name: "jwks", listener: f.publicTLS, request: get(wire.Path(wire.PathKeyJWKS, watchSigningKey)), urgent: true},
		{name: "trust-set", listener: f.public, request: get(wire.Path(wire.PathTrustSet, watchSigningKey) + withNonce)},
		{name: "status", listener: f.public, request: get(wire.Path(wire.PathKeyStatus, watchSigningKey) + withNonce)},
		{name: "ocsp", listener: f.public, request: ocsp.post(t, []byte(nonceMark)), urgent: true},
		{name: "timestamp", listener: f.public, request: timestamp},
		{name: "acme", listener: f.publicTLS, request: get("/acme/" + issuerName + "/new-nonce")},
		{name: "health", listener: f.public, request: get(wire.PathReady), urgent: true},
		{name: "openapi", listener: f.anonymousAPI, request: get(wire.PathOpenAPI)},
		{name: "members", listener: f.anonymousAPI, request: get(wire.PathMembers + withNonce)},
		{name: "login-challenge", listener: f.anonymousAPI, request: t.request("POST", wire.PathChallenge, `{"principal":"bench"}`)},
		{name: "login", listener: f.anonymousAPI, request: t.request("POST", wire.PathLogin, `{"challenge":"expired","signature":"invalid"}`), refusal: http.StatusUnauthorized},
		{name: "handshake", listener: f.publicTLS},
		{name: "handshake-api", listener: f.anonymousAPI},
	}, nil
}

// check fails unless the request gets the expected response, so that no flood measures a 404.
func (r anonymousRoute) check() error {
	if r.request == nil {
		return nil
	}
	_, err := r.listener(1).once(r.request)
	if refused, ok := errors.AsType[*statusError](err); ok && refused.status == r.refusal {
		return nil
	}
	return err
}

// floodRoutes loads each anonymous route in turn.
func (f *fleet) floodRoutes() error {
	all, err := f.anonymousRoutes()
	if err != nil {
		return err
	}
	for _, r := range all {
		if f.routes != "" && !slices.Contains(strings.Split(f.routes, ","), r.name) {
			continue
		}
		if err := eventually(f.ctx, r.check); err != nil {
			return fmt.Errorf("route %s: %w", r.name, err)
		}
		if err := f.watch(fmt.Sprintf("%d clients of %s", f.clients, r.name), func() (string, error) {
			if r.large {
				return f.floodBesideUrgent(r, all)
			}
			return f.flood(r, f.floodTime)
		}); err != nil {
			return fmt.Errorf("route %s: %w", r.name, err)
		}
	}
	return nil
}

func (f *fleet) flood(r anonymousRoute, d time.Duration) (note string, err error) {
	spec := floodSpec{Request: r.request, Clients: f.clients}
	for node := 1; node <= nodes; node++ {
		spec.Addrs = append(spec.Addrs, r.listener(node).address)
	}
	if r.listener(1).tls != nil {
		spec.CAFile = f.file("ca.pem")
	}
	c, err := startJSONChild("flood", spec)
	if err != nil {
		return "", err
	}
	var got floodReport
	err = errors.Join(c.askJSON(d, &got), c.stop())
	return fmt.Sprintf("%d served, %d rejected, %d dropped", got.Served, got.Rejected, got.Dropped), err
}

// floodBesideUrgent floods a large route, and samples the urgent ones on every node.
func (f *fleet) floodBesideUrgent(large anonymousRoute, all []anonymousRoute) (note string, err error) {
	s := f.newSampler()
	defer s.stop()
	for _, r := range all {
		for node := 1; r.urgent && node <= nodes; node++ {
			if err := s.send(r.listener(node), r.request, fenceLimit); err != nil {
				return "", err
			}
		}
	}
	note, err = f.flood(large, 2*f.floodTime)
	s.stop()
	return fmt.Sprintf("%s; OCSP, JWKS and health: %d of %d failed, slowest %.2f s", note, s.failed, s.calls, s.slowest.Seconds()), err
}
