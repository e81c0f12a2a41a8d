package scancmd

import (
	"cmp"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// This file finds the keys that are trusted through a CA. It searches downward from the trusted CAs, so
// the certificates of other CAs cost nothing, and a look-alike costs one signature check.

const (
	maxCertificateBytes = 48 << 20
	maxSignatureChecks  = 50_000
	maxChainLength      = 10
)

// A certificate is an unexpired X.509 certificate, or an SSH certificate whose signature is valid.
type certificate struct {
	key       *keyPair
	at        place
	notBefore time.Time
	trusted   bool // a trusted source has it

	der     []byte // of an X.509 certificate, which takes far less memory than its parsed form
	sshCAID string // of an SSH certificate
}

type certificateSet struct {
	byHash   map[[sha256.Size]byte]*certificate // nil for those that can give no trust
	x509     []*certificate
	byIssuer map[string][]*certificate // the same, by foldName
	ssh      []*certificate
	unparsed []*certificate
	bytes    int
	checks   int // of signatures

	hasRevoked bool // an unexpired certificate was left out, because the cluster has revoked it

	trustedCAs map[string]bool // the foldName of each trusted CA, and of the CAs below it
}

func newCertificateSet() certificateSet {
	return certificateSet{byHash: map[[sha256.Size]byte]*certificate{}, byIssuer: map[string][]*certificate{}, trustedCAs: map[string]bool{}}
}

// foldName ignores letter case and string types, as OpenSSL does when it searches for an issuer.
func foldName(name pkix.Name) string {
	return hashOf([]byte(strings.Join(strings.Fields(strings.ToLower(userinput.FormatName(name))), " ")))
}

func (inv *inventory) addCertificate(key *keyPair, f *find) {
	const overhead = 256
	set, data := &inv.certificates, slices.Concat(f.X509, f.SSHCertificate)
	hash := sha256.Sum256(data)
	c, seen := set.byHash[hash]
	if !seen {
		if set.bytes > maxCertificateBytes {
			return
		}
		set.bytes += len(data) + overhead
		if set.bytes > maxCertificateBytes {
			inv.skip(f.at, "there are too many certificates to match this and later ones to their CAs; scan the sources separately")
		}
		c = inv.readCertificate(key, f)
		set.byHash[hash] = c
	}
	if c != nil && f.trusted && !c.trusted {
		c.trusted = true
		c.at = f.at
	}
}

// readCertificate describes and indexes a new certificate. It returns nil if that can give no trust.
func (inv *inventory) readCertificate(key *keyPair, f *find) *certificate {
	set, c := &inv.certificates, &certificate{key: key, at: f.at, der: f.X509}
	expired := inv.hasExpired(f.notAfter)
	usable := !f.revoked && !expired
	if f.revoked && !expired {
		set.hasRevoked = true
	}
	if f.SSHCertificate != nil {
		parsed, _ := userinput.ParseSSHKey(f.SSHCertificate) // the scanner has parsed it
		cert, ok := parsed.(*ssh.Certificate)
		if !ok || f.sshCA == nil {
			return nil
		}
		key.describeCertificate(cert.KeyId, f.notAfter)
		if !usable {
			return nil
		}
		c.notBefore, c.sshCAID = time.Unix(int64(min(cert.ValidAfter, 1<<32)), 0), sshKeyID(f.sshCA)
		set.ssh = append(set.ssh, c)
		return c
	}
	cert, err := userinput.ParseCertificate(f.X509)
	if err != nil {
		set.unparsed = append(set.unparsed, c)
		return c
	}
	subject := userinput.FormatName(cert.Subject)
	if subject == "" && len(cert.DNSNames) > 0 {
		subject = cert.DNSNames[0]
	}
	key.describeCertificate(subject, cert.NotAfter)
	if !usable {
		return nil
	}
	issuer := foldName(cert.Issuer)
	set.x509 = append(set.x509, c)
	set.byIssuer[issuer] = append(set.byIssuer[issuer], c)
	return c
}

// sshKeyID returns the keyPair.id of a key.
func sshKeyID(key ssh.PublicKey) string {
	if public, ok := key.(ssh.CryptoPublicKey); ok {
		if spki, err := x509.MarshalPKIXPublicKey(public.CryptoPublicKey()); err == nil {
			return hashOf(spki)
		}
	}
	return hashOf(key.Marshal())
}

func (c *certificate) parse() *x509.Certificate {
	cert, _ := userinput.ParseCertificate(c.der) // readCertificate has parsed it
	cert.UnhandledCriticalExtensions = nil       // production may understand them
	return cert
}

// trustThroughCAs adds trust to the keys of the certificates that trusted CAs have issued.
func (inv *inventory) trustThroughCAs() {
	set := &inv.certificates
	for _, c := range set.ssh {
		// The file of sshd's TrustedUserCAKeys looks like authorized_keys, so any trusted key may be a CA.
		if ca := inv.byID[c.sshCAID]; ca != nil {
			inv.trustThrough(c.key, ca, ca.SSHFingerprint, "KRLs are not read", c.notBefore)
			if c.trusted {
				ca.noteIssuerOf(c)
			}
		}
	}
	for _, c := range set.x509 {
		if len(c.key.directTrust()) > 0 {
			inv.descend(c)
		}
	}
	inv.reportUnparsed()
	inv.notePrivateIssuers()
}

// reportUnparsed handles the certificates that crypto/x509 rejects, and that other verifiers may accept.
// If one names a trusted CA as its issuer, it is unverified, as are all certificates below it.
func (inv *inventory) reportUnparsed() {
	set := &inv.certificates
	below := maps.Clone(set.byIssuer)
	var queue []*certificate
	for _, c := range set.unparsed {
		if c.trusted {
			inv.gaps = append(inv.gaps, skipped{place: c.at, Trusted: true, Reason: "a certificate is malformed, so the certificates that it has issued are not recognized"})
			continue
		}
		issuer, _ := c.foldedNames()
		below[issuer] = append(below[issuer], c)
		mayBeAnyCA := issuer == "" && len(set.trustedCAs) > 0
		if set.trustedCAs[issuer] || mayBeAnyCA {
			queue = append(queue, c)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		c := queue[0]
		c.key.unverified = &c.at
		_, subject := c.foldedNames()
		queue = append(queue, below[subject]...)
		delete(below, subject)
	}
}

// foldedNames returns the foldName of c's issuer and subject, or "" for a malformed name.
func (c *certificate) foldedNames() (issuer, subject string) {
	fold := func(der []byte) string {
		var sequence pkix.RDNSequence
		if _, err := asn1.Unmarshal(der, &sequence); err != nil {
			return ""
		}
		var name pkix.Name
		name.FillFromRDNSequence(&sequence)
		return foldName(name)
	}
	facts, _ := lifecycle.ReadCertificate(c.der) // the scanner has read it
	return fold(facts.Issuer), fold(facts.Subject)
}

// trustThrough gives key the trust of a CA. A certificate that is not valid yet counts, because it will be.
func (inv *inventory) trustThrough(key, ca *keyPair, name, note string, notBefore time.Time) {
	if key == ca {
		return
	}
	if notBefore.After(inv.now) {
		note += "; valid from " + notBefore.UTC().Format(time.RFC3339)
	}
	for _, t := range ca.directTrust() {
		key.addTrust(trust{place: t.place, CA: name, Note: note})
	}
}

// spend accounts for the signature checks on a certificate, and reports whether they are within the limit.
func (inv *inventory) spend(checks int, c *certificate) bool {
	set := &inv.certificates
	if set.checks > maxSignatureChecks {
		return false
	}
	set.checks += checks
	if set.checks > maxSignatureChecks {
		inv.skip(c.at, "too many certificates name a trusted CA as their issuer, so some were not verified; scan the sources separately")
	}
	return set.checks <= maxSignatureChecks
}

// A validity is the result of a check that may be impossible. The greater one is the worse.
type validity int

const (
	valid validity = iota
	unverifiable
	invalid
)

// A chain leads from a trusted CA down to its last certificate.
type chain struct {
	certs    []*x509.Certificate
	validity validity
}

// descend visits the certificates below a trusted one, each through its shortest valid chain.
func (inv *inventory) descend(anchor *certificate) {
	root := anchor.parse()
	name := cleanSubject(userinput.FormatName(root.Subject))
	visited := map[*certificate]validity{anchor: valid}
	for queue := []chain{{certs: []*x509.Certificate{root}}}; len(queue) > 0; queue = queue[1:] {
		above := queue[0]
		parent := above.certs[len(above.certs)-1]
		if parent.Version == 3 && !parent.IsCA {
			continue
		}
		issuer := foldName(parent.Subject)
		inv.certificates.trustedCAs[issuer] = true
		for _, c := range inv.certificates.byIssuer[issuer] {
			if !inv.spend(len(above.certs), c) {
				return
			}
			if previous, ok := visited[c]; c.key == anchor.key || (ok && previous <= above.validity) {
				continue
			}
			below := above.extend(c.parse(), inv.now)
			if previous, ok := visited[c]; below.validity == invalid || (ok && previous <= below.validity) {
				continue
			}
			visited[c] = below.validity
			if below.validity == valid {
				inv.trustThrough(c.key, anchor.key, cmp.Or(name, anchor.key.id), "CRLs are not read", below.validFrom(inv.now))
			} else {
				c.key.unverified = &c.at
			}
			if len(below.certs) > maxChainLength {
				inv.skip(c.at, fmt.Sprintf("a certificate chain is followed only for %d steps; pass an intermediate CA with --trusted", maxChainLength))
			} else if below.certs[len(above.certs)].IsCA {
				queue = append(queue, below)
			}
		}
	}
}

// validFrom returns the first time, from now on, at which all certificates have become valid.
func (ch chain) validFrom(now time.Time) time.Time {
	for _, cert := range ch.certs {
		if cert.NotBefore.After(now) {
			now = cert.NotBefore
		}
	}
	return now
}

// extend returns the chain with one more certificate, and verifies it for any usage.
func (ch chain) extend(cert *x509.Certificate, now time.Time) chain {
	longer := chain{append(slices.Clone(ch.certs), cert), max(ch.validity, checkIssuer(cert, ch.certs[len(ch.certs)-1]))}
	if longer.validity != valid {
		return longer
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
		CurrentTime: longer.validFrom(now), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	options.Roots.AddCert(ch.certs[0])
	for _, intermediate := range ch.certs[1:] {
		options.Intermediates.AddCert(intermediate)
	}
	_, err := cert.Verify(options)
	if _, violates := errors.AsType[x509.CertificateInvalidError](err); violates {
		longer.validity = invalid
	} else if err != nil {
		longer.validity = unverifiable
	}
	return longer
}

// checkIssuer checks that parent is a CA, and has signed cert. Other verifiers accept some of what
// crypto/x509 refuses, such as SHA-1, so that is not reported as invalid.
func checkIssuer(cert, parent *x509.Certificate) validity {
	const minRSABits = 1024
	err := cert.CheckSignatureFrom(parent)
	if err == nil {
		return valid
	}
	if isInsecure(err) { // this method accepts SHA-1, and so recognizes a look-alike
		err = parent.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature)
	}
	key, isRSA := parent.PublicKey.(*rsa.PublicKey)
	isShort := isRSA && key.N.BitLen() < minRSABits
	if err == nil || isShort || isInsecure(err) || errors.Is(err, x509.ErrUnsupportedAlgorithm) {
		return unverifiable
	}
	return invalid
}

func isInsecure(err error) bool {
	_, ok := errors.AsType[x509.InsecureAlgorithmError](err)
	return ok
}

// notePrivateIssuers marks the private keys that have signed a certificate in a trusted source. A server
// does not send its root, although its clients trust that.
func (inv *inventory) notePrivateIssuers() {
	set := &inv.certificates
	trustedByIssuer := map[string][]*certificate{}
	for issuer, certs := range set.byIssuer {
		if certs = slices.DeleteFunc(slices.Clone(certs), func(c *certificate) bool { return !c.trusted }); len(certs) > 0 {
			trustedByIssuer[issuer] = certs
		}
	}
	for _, ca := range set.x509 {
		if len(trustedByIssuer) == 0 || ca.key.status() != statusPrivate {
			continue
		}
		parent := ca.parse()
		for _, c := range trustedByIssuer[foldName(parent.Subject)] {
			if !inv.spend(1, ca) {
				return
			}
			if checkIssuer(c.parse(), parent) != invalid {
				ca.key.noteIssuerOf(c)
				break
			}
		}
	}
}

func (k *keyPair) noteIssuerOf(c *certificate) {
	k.Note = fmt.Sprintf("it has signed the certificate at %s, so the verifiers of that certificate trust it", c.at)
}
