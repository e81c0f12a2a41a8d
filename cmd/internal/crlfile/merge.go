// Package crlfile maintains a verifier's file of CRLs, so that no revocation is ever undone.
//
// The network and the servers are not trusted. A node without a quorum serves outdated CRLs, and
// an attacker can replay, omit or forge anything. So a CRL enters the file only if its CA chains
// to the verifier's roots, and it replaces only a lower number of the same CA. A CRL leaves the
// file only when its CA is revoked, or when it has expired and no server requires it. An attacker
// can therefore let CRLs expire, as any outage does, but cannot bring back an older one. While a
// URL fails, the CRLs of all CAs that the other servers do not list count as required.
//
// The file holds no certificates, because OpenSSL would trust them.
package crlfile

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/userinput"
)

const (
	// maxExpiryNotice caps the last quarter of a CRL's lifetime, in which it counts as expiring. An
	// offline root's CRL lasts a year and is renewed only weeks before its end.
	maxExpiryNotice = 7 * 24 * time.Hour
	// clockSkew is how far in the future a downloaded CRL may start. Verifiers reject all
	// certificates of a CA whose CRL is not valid yet.
	clockSkew = time.Minute
	// reasonHold is certificateHold of RFC 5280, which can be lifted.
	reasonHold = 6
)

// ErrUnverified is returned when no downloaded CRL chains to the roots.
var ErrUnverified = errors.New("none of the downloaded CRLs can be verified with these roots")

// A Result is the new content of a file.
type Result struct {
	CRLs []*x509.RevocationList
	// Warnings describe downloaded CRLs that were ignored.
	Warnings []string
	// Problems describe why verifiers reject valid certificates, or soon will.
	Problems []string
}

// PEM returns the file's content.
func (r *Result) PEM() (text []byte) {
	for _, l := range r.CRLs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: l.Raw})...)
	}
	return text
}

// A list is a CRL from the file, from a server, or both.
type list struct {
	*x509.RevocationList
	installed bool
	source    string            // the first server that sent it; "" = none
	signer    *x509.Certificate // nil unless a CA that chains to the roots has signed it
}

// A caID identifies a CA, which can have several certificates.
type caID struct{ subject, key string }

func idOf(c *x509.Certificate) caID {
	return caID{string(c.RawSubject), string(c.RawSubjectPublicKeyInfo)}
}

type merger struct {
	Result
	now      time.Time
	lists    []*list
	certs    []*x509.Certificate // the roots, and the signers that the servers sent
	required map[caID]bool       // has an entry for each signer that a server listed
	urlDown  bool                // all servers of some URL failed, so its requirements are unknown

	unsupported error // set if a server sent a version 1 CRL
}

// Merge combines the installed CRLs, in DER, with the responses, including failed ones.
func Merge(installed [][]byte, responses []*Response, roots []*x509.Certificate, now time.Time) (*Result, error) {
	m := &merger{now: now, certs: slices.Clone(roots), required: map[caID]bool{}, urlDown: anyURLDown(responses)}
	if err := m.parse(installed, responses); err != nil {
		return nil, err
	}
	m.walk(roots)
	if !slices.ContainsFunc(m.lists, func(l *list) bool { return l.signer != nil && l.source != "" }) {
		return nil, cmp.Or(m.unsupported, ErrUnverified)
	}
	for _, l := range m.lists {
		if l.signer == nil {
			m.handleUnclaimed(l)
		}
	}
	m.sort(installed, responses)
	return &m.Result, nil
}

func anyURLDown(responses []*Response) bool {
	return slices.ContainsFunc(responses, func(r *Response) bool {
		return !slices.ContainsFunc(responses, func(other *Response) bool { return other.url == r.url && other.Err == nil })
	})
}

// parse reads each distinct CRL and certificate once.
func (m *merger) parse(installed [][]byte, responses []*Response) error {
	seen := map[[sha256.Size]byte]*list{}
	add := func(der []byte, source string) error {
		sum := sha256.Sum256(der)
		if l := seen[sum]; l != nil {
			l.source = cmp.Or(l.source, source)
			return nil
		}
		crl, err := userinput.ParseCRL(der)
		if err != nil {
			return err
		}
		crl.Number = cmp.Or(crl.Number, new(big.Int))
		seen[sum] = &list{RevocationList: crl, installed: source == "", source: source}
		m.lists = append(m.lists, seen[sum])
		return nil
	}
	for _, der := range installed {
		if err := add(der, ""); err != nil {
			return fmt.Errorf("parse an installed CRL: %w", err)
		}
	}
	for _, r := range responses {
		for _, der := range r.CRLs {
			if err := add(der, r.Source); errors.Is(err, userinput.ErrCRLVersion1) {
				m.unsupported = fmt.Errorf("%s: %w", r.Source, err)
				m.problemf("%v", m.unsupported)
			} else if err != nil {
				m.warnf("%s: ignored a CRL: %v", r.Source, err)
			}
		}
		for _, s := range r.Signers {
			cert, err := userinput.ParseCertificate(s.Certificate)
			if err != nil {
				m.warnf("%s: ignored a CA certificate: %v", r.Source, err)
				continue
			}
			if !slices.ContainsFunc(m.certs, cert.Equal) {
				m.certs = append(m.certs, cert)
			}
			m.required[idOf(cert)] = m.required[idOf(cert)] || s.Required
		}
	}
	return nil
}

// walk selects the CRL of each CA, from the roots down. It visits a CA only if the CRL that it
// selected for the parent does not revoke it, so a replayed CRL cannot revive a revoked CA.
func (m *merger) walk(roots []*x509.Certificate) {
	valid := m.validCAs(roots)
	queue := slices.DeleteFunc(slices.Clone(roots), func(c *x509.Certificate) bool { return !slices.Contains(valid, c) })
	visited := map[caID]bool{}
	var revoked []*x509.Certificate
	for ; len(queue) > 0; queue = queue[1:] {
		ca := queue[0]
		if visited[idOf(ca)] {
			continue
		}
		visited[idOf(ca)] = true
		newest := m.claim(ca)
		required, listed := m.required[idOf(ca)]
		required = required || m.urlDown && !listed && newest != nil
		for _, child := range valid {
			switch {
			case !bytes.Equal(child.RawIssuer, ca.RawSubject) || child.CheckSignatureFrom(ca) != nil:
			case newest != nil && newest.revokes(child):
				revoked = append(revoked, child)
			default:
				queue = append(queue, child)
				if newest == nil && m.required[idOf(child)] && !required {
					m.warnf("there is no CRL of %s, so verifiers that check the whole chain reject %s", ca.Subject, child.Subject)
				}
				// An external CA need not publish its CRL here. Once it has, the chain depends on it.
				required = required || newest != nil && m.required[idOf(child)]
			}
		}
		m.install(ca, newest, required)
	}
	for _, ca := range revoked {
		if !visited[idOf(ca)] {
			m.claim(ca) // drops its CRLs, so that verifiers that check only the leaf reject it too
		}
	}
}

// validCAs returns the CA certificates that have a valid path to a root, ignoring revocation.
func (m *merger) validCAs(roots []*x509.Certificate) []*x509.Certificate {
	opts := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: m.now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, c := range roots {
		opts.Roots.AddCert(c)
	}
	for _, c := range m.certs {
		opts.Intermediates.AddCert(c)
	}
	return slices.DeleteFunc(slices.Clone(m.certs), func(c *x509.Certificate) bool {
		chains, err := c.Verify(opts)
		return err != nil || !c.IsCA || !slices.ContainsFunc(chains, allowsCA)
	})
}

// allowsCA reports whether the path length constraints let a chain start with a CA. Verify does
// not count the first certificate.
func allowsCA(chain []*x509.Certificate) bool {
	for below, c := range chain {
		if c.BasicConstraintsValid && c.MaxPathLen >= 0 && below > c.MaxPathLen {
			return false
		}
	}
	return true
}

// claim marks the full CRLs that ca signed, and returns the newest usable one, or nil.
func (m *merger) claim(ca *x509.Certificate) (newest *list) {
	var signed []*list
	var installedNumber *big.Int
	for _, l := range m.lists {
		if !l.isSignedBy(ca) {
			continue
		}
		l.signer = ca
		if !l.installed && l.ThisUpdate.After(m.now.Add(clockSkew)) {
			m.warnf("%s: ignored CRL %d of %s, which is not valid before %s: check the clocks", l.source, l.Number, l.Issuer, formatTime(l.ThisUpdate))
			continue
		}
		signed = append(signed, l)
		if l.installed && (installedNumber == nil || l.Number.Cmp(installedNumber) > 0) {
			installedNumber = l.Number
		}
		if newest == nil || cmp.Or(l.Number.Cmp(newest.Number), l.ThisUpdate.Compare(newest.ThisUpdate)) > 0 {
			newest = l
		}
	}
	// Nodes get a new CRL at slightly different times, so responses can differ in a healthy cluster.
	// A server is outdated only if it lacks a CRL that an earlier run installed.
	for _, l := range signed {
		if l.source != "" && installedNumber != nil && l.Number.Cmp(installedNumber) < 0 {
			m.warnf("%s: ignored CRL %d of %s, because CRL %d is newer", l.source, l.Number, l.Issuer, newest.Number)
		}
	}
	return newest
}

// install adds a CA's newest CRL to the result, and reports a required one that is missing or expiring.
func (m *merger) install(ca *x509.Certificate, l *list, required bool) {
	if l == nil {
		if required {
			m.problemf("there is no CRL of %s", ca.Subject)
		}
		return
	}
	// Without a root's expired CRL, an older one with a longer lifetime could be installed again.
	if required || !l.expired(m.now) || bytes.Equal(ca.RawSubject, ca.RawIssuer) {
		m.CRLs = append(m.CRLs, l.RevocationList)
	}
	if required {
		m.checkExpiry(l)
	}
}

func (m *merger) checkExpiry(l *list) {
	switch notice := min(l.NextUpdate.Sub(l.ThisUpdate)/4, maxExpiryNotice); {
	case l.expired(m.now):
		m.problemf("CRL %d of %s expired at %s", l.Number, l.Issuer, formatTime(l.NextUpdate))
	case l.expired(m.now.Add(notice)):
		m.problemf("CRL %d of %s expires at %s", l.Number, l.Issuer, formatTime(l.NextUpdate))
	}
}

// handleUnclaimed decides about a CRL that could not be verified in this run.
func (m *merger) handleUnclaimed(l *list) {
	required := l.installed && m.urlDown
	if required {
		m.checkExpiry(l)
	}
	if required || l.installed && !l.expired(m.now) {
		m.CRLs = append(m.CRLs, l.RevocationList) // an outdated node may not know its CA yet
	}
	switch {
	case l.source == "":
	case !l.isFull():
		m.warnf("%s: ignored a partial CRL of %s", l.source, l.Issuer)
	case slices.ContainsFunc(m.certs, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, l.RawIssuer) }):
		m.warnf("%s: ignored a CRL of %s, which does not verify with the roots", l.source, l.Issuer)
	default:
		m.problemf("%s sent a CRL of %s without that CA's certificate", l.source, l.Issuer)
	}
}

// Signer returns the certificate whose key has signed a full CRL, or nil.
func Signer(crl *x509.RevocationList, certs []*x509.Certificate) *x509.Certificate {
	l := &list{RevocationList: crl}
	for _, ca := range certs {
		if l.isSignedBy(ca) {
			return ca
		}
	}
	return nil
}

// isSignedBy reports whether l is a full CRL of ca.
func (l *list) isSignedBy(ca *x509.Certificate) bool {
	return l.isFull() && bytes.Equal(l.RawIssuer, ca.RawSubject) && l.CheckSignatureFrom(ca) == nil
}

// isFull reports whether l covers all certificates of its CA. A shard or a delta CRL has a critical
// extension, and must not replace the full CRL even if its number is higher.
func (l *list) isFull() bool {
	return !slices.ContainsFunc(l.Extensions, func(e pkix.Extension) bool { return e.Critical })
}

func (l *list) expired(at time.Time) bool { return !l.NextUpdate.IsZero() && at.After(l.NextUpdate) }

// revokes reports whether l revokes cert permanently. A CA on hold keeps its CRL and its number.
func (l *list) revokes(cert *x509.Certificate) bool {
	return slices.ContainsFunc(l.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
		return e.SerialNumber.Cmp(cert.SerialNumber) == 0 && e.ReasonCode != reasonHold
	})
}

func (m *merger) warnf(format string, args ...any) {
	m.Warnings = append(m.Warnings, fmt.Sprintf(format, args...))
}

func (m *merger) problemf(format string, args ...any) {
	m.Problems = append(m.Problems, fmt.Sprintf(format, args...))
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
