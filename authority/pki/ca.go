package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	asn1Sequence  = cbasn1.SEQUENCE
	asn1BitString = cbasn1.BIT_STRING
)

// Links are the addresses in an instance's certificates, in the order in which to try them.
// Many verifiers only use the first.
type Links struct {
	CA   []string // of the CA certificate, DER
	CRL  []string
	OCSP []string
}

// Equal reports whether two Links have the same addresses.
func (l Links) Equal(o Links) bool {
	return slices.Equal(l.CA, o.CA) && slices.Equal(l.CRL, o.CRL) && slices.Equal(l.OCSP, o.OCSP)
}

// CA has what is needed to draft certificates of one instance of an issuer.
type CA struct {
	Cert  *x509.Certificate
	Links Links

	alg    lifecycle.Algorithm
	parent *x509.Certificate // Cert with the throwaway key in place of its own
	trial  *trialKey
	roots  *x509.CertPool // the chain, with the throwaway key in every CA
	inter  *x509.CertPool

	policyWarnings []string // for certificates without a policy of Cert

	settings SettingLimits // see Confine
	confined bool          // settings can reject an end-entity certificate

	limits      ChainLimits                      // of Cert and all known certificates above it
	limited     bool                             // see ChainLimits.Restricts
	chain       []*x509.Certificate              // Cert, and those above it up to the last one with name constraints
	constrained bool                             // a certificate in the chain has name constraints
	proven      atomic.Pointer[x509.Certificate] // a leaf that was verified, which proves the chain for all others: see verifyLeaf
}

// NewCA prepares a CA certificate for drafting. chain has the known certificates above it,
// nearest first. Their name constraints and extended key usages apply to drafts too.
func NewCA(cert *x509.Certificate, alg lifecycle.Algorithm, links Links, chain ...*x509.Certificate) (*CA, error) {
	key, err := newTrialKey(alg)
	if err != nil {
		return nil, err
	}
	above := constraining(chain)
	ca := &CA{Cert: cert, Links: links, alg: alg, trial: key, roots: x509.NewCertPool(), inter: x509.NewCertPool(),
		constrained: constrained(cert) || len(above) > 0}
	ca.policyWarnings = PolicyWarnings(append([]*x509.Certificate{cert}, chain...)...)
	parent := *cert
	parent.PublicKey = nil
	ca.parent = &parent
	if ca.limits, err = chainLimits(append([]*x509.Certificate{cert}, chain...)); err != nil {
		return nil, err
	}
	ca.limited = ca.limits.Restricts()
	ca.chain = append([]*x509.Certificate{cert}, above...)
	return ca, ca.buildTrialChain(ca.chain)
}

// constraining removes the certificates above the last one with name constraints, which
// would be verified each time without effect.
func constraining(chain []*x509.Certificate) []*x509.Certificate {
	n := 0
	for i, c := range chain {
		if constrained(c) {
			n = i + 1
		}
	}
	return chain[:n]
}

// buildTrialChain makes a copy of the chain with the throwaway key, so that a real verifier
// can check a trial certificate. Names, constraints, path lengths and lifetimes are those
// of the real chain.
func (ca *CA) buildTrialChain(chain []*x509.Certificate) error {
	for i, c := range chain {
		copied := *c
		copied.SignatureAlgorithm, copied.PublicKey, copied.ExtraExtensions = 0, nil, nil
		copied.AuthorityKeyId = nil
		above := &copied // the last certificate of the copy is self-signed
		if i+1 < len(chain) {
			p := *chain[i+1]
			p.PublicKey = nil
			above = &p
		} else {
			copied.RawIssuer, copied.Issuer = c.RawSubject, c.Subject
		}
		cert, err := CreateCertificate(&copied, above, ca.trial.key.Public(), ca.trial.key)
		if err != nil {
			return fmt.Errorf("prepare CA certificate %q: %w", c.Subject.CommonName, err)
		}
		if i+1 < len(chain) {
			ca.inter.AddCert(cert)
		} else {
			ca.roots.AddCert(cert)
		}
	}
	return nil
}

// trialKey signs trial certificates of one algorithm. Nobody trusts it, and it never leaves
// the process.
type trialKey struct {
	once sync.Once
	key  crypto.Signer
	err  error
	make func() (crypto.Signer, error)
}

var trialKeys = map[lifecycle.Algorithm]*trialKey{
	lifecycle.ES256: {make: func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }},
	lifecycle.ES384: {make: func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P384(), rand.Reader) }},
	lifecycle.EdDSA: {make: func() (crypto.Signer, error) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		return key, err
	}},
	lifecycle.RS256: {make: func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, lifecycle.MinRSABits) }},
	lifecycle.PS256: {make: func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, lifecycle.MinRSABits) }},
}

func newTrialKey(alg lifecycle.Algorithm) (*trialKey, error) {
	k := trialKeys[alg]
	if k == nil {
		return nil, fmt.Errorf("no certificates are signed with %s", alg)
	}
	if k.once.Do(func() { k.key, k.err = k.make() }); k.err != nil {
		return nil, fmt.Errorf("make a throwaway key: %w", k.err)
	}
	return k, nil
}

// x509Algorithm returns the constant of crypto/x509 for an algorithm.
func x509Algorithm(alg lifecycle.Algorithm) x509.SignatureAlgorithm {
	switch alg {
	case lifecycle.ES256:
		return x509.ECDSAWithSHA256
	case lifecycle.ES384:
		return x509.ECDSAWithSHA384
	case lifecycle.EdDSA:
		return x509.PureEd25519
	case lifecycle.RS256:
		return x509.SHA256WithRSA
	case lifecycle.PS256:
		return x509.SHA256WithRSAPSS
	}
	return x509.UnknownSignatureAlgorithm
}

// CAOrder asks for the CA certificate of one instance of an issuer.
type CAOrder struct {
	Terms   lifecycle.IssuerTerms
	Subject string // common name, which only this instance has
	SPKI    []byte // of the instance
	Serial  lifecycle.Serial
	Now     lifecycle.Instant

	// Before is the key's current CA certificate in DER; nil = none. Certificates that the
	// key has signed refer to its CA by subject and key identifier, so both stay the same,
	// even if the issuer was renamed. A new name starts with the next version.
	Before []byte

	// external is a certificate in DER from before the issuer was moved into the cluster's hierarchy;
	// nil = none. Every later one copies its policies, and its purposes unless Terms has some.
	external []byte
}

// NewCAOrder returns the order for an instance's CA certificate, by the terms of its
// issuer. have is its current one, nil if there is none.
func NewCAOrder(is *lifecycle.Issuer, i *lifecycle.Instance, have *lifecycle.CACert, serial lifecycle.Serial, now lifecycle.Instant) CAOrder {
	o := CAOrder{Terms: is.IssuerTerms, Subject: is.CASubject(i.Version, i.KID), SPKI: i.SPKI, Serial: serial, Now: now}
	if have != nil {
		o.Subject, o.Before = have.Subject, have.DER
	}
	o.external = is.CertificateBeforeMove(i.KID)
	return o
}

// formerCert parses the key's current certificate, nil if there is none.
func (o *CAOrder) formerCert() (*x509.Certificate, error) {
	if o.Before == nil {
		return nil, nil
	}
	cert, err := ParseCA(o.Before)
	if err != nil {
		return nil, fmt.Errorf("%w: read the CA certificate that the key has: %w", ErrOrder, err)
	}
	return cert, nil
}

// DraftCA drafts a CA certificate below ca. It does not outlive its parent.
func (ca *CA) DraftCA(o CAOrder) (*Draft, error) {
	t, key, err := caTemplate(o)
	if err != nil {
		return nil, err
	}
	if err := ca.repeatConstraints(t); err != nil {
		return nil, err
	}
	return ca.draftSubordinate(t, key, o.Serial, o.Now)
}

// draftSubordinate completes the template of a CA certificate below ca.
func (ca *CA) draftSubordinate(t *x509.Certificate, key crypto.PublicKey, serial lifecycle.Serial, now lifecycle.Instant) (*Draft, error) {
	if !ca.Cert.IsCA || ca.Cert.MaxPathLenZero && ca.Cert.MaxPathLen == 0 {
		return nil, fmt.Errorf("%w: the CA %q may sign no CA certificates (path length 0)", ErrOrder, ca.Cert.Subject.CommonName)
	}
	if ca.Cert.MaxPathLen > 0 && t.MaxPathLen >= ca.Cert.MaxPathLen {
		return nil, fmt.Errorf("%w: path length %d below a CA of path length %d: choose a smaller one", ErrOrder, t.MaxPathLen, ca.Cert.MaxPathLen)
	}
	if t.NotBefore.Before(ca.Cert.NotBefore) {
		t.NotBefore = ca.Cert.NotBefore
	}
	if t.NotAfter.After(ca.Cert.NotAfter) {
		t.NotAfter = ca.Cert.NotAfter
	}
	if !t.NotAfter.After(timeOf(now)) {
		return nil, fmt.Errorf("%w: the CA certificate %q expired at %s", ErrOrder, ca.Cert.Subject.CommonName, ca.Cert.NotAfter.UTC().Format(time.RFC3339))
	}
	t.IssuingCertificateURL, t.OCSPServer = ca.Links.CA, ca.Links.OCSP
	if len(ca.Links.CRL) > 0 {
		t.ExtraExtensions = append(t.ExtraExtensions, CRLPoint(ca.Links.CRL))
	}
	trial, err := ca.signTrial(t, key)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOrder, err)
	}
	if err := ca.checkLimits(trial); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOrder, err)
	}
	if err := ca.lintCA(trial); err != nil {
		return nil, fmt.Errorf("%w: no verifier would accept it: %w", ErrOrder, err)
	}
	return draftOf(trial, serial), nil
}

// DraftRoot drafts a self-signed certificate.
func DraftRoot(o CAOrder, alg lifecycle.Algorithm) (*Draft, error) {
	trial, err := signTrialRoot(o, alg)
	if err != nil {
		return nil, err
	}
	return draftOf(trial, o.Serial), nil
}

// signTrialRoot makes a self-issued certificate of an instance, signed with the throwaway
// key.
func signTrialRoot(o CAOrder, alg lifecycle.Algorithm) (*x509.Certificate, error) {
	trialKey, err := newTrialKey(alg)
	if err != nil {
		return nil, err
	}
	t, key, err := caTemplate(o)
	if err != nil {
		return nil, err
	}
	t.SignatureAlgorithm = x509Algorithm(alg)
	parent := *t
	trial, err := CreateCertificate(t, &parent, key, trialKey.key)
	if err != nil {
		return nil, fmt.Errorf("%w: encode it: %w", ErrOrder, err)
	}
	return trial, nil
}

// caTemplate returns the template of a CA certificate according to the issuer's terms, and
// its key.
func caTemplate(o CAOrder) (*x509.Certificate, crypto.PublicKey, error) {
	key, err := x509.ParsePKIXPublicKey(o.SPKI)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: the instance's public key: %w", ErrOrder, err)
	}
	t := &x509.Certificate{SerialNumber: new(big.Int).SetBytes(o.Serial[:]), Subject: pkix.Name{CommonName: o.Subject},
		NotBefore: seconds(o.Now.Add(-lifecycle.Backdate)), NotAfter: seconds(o.Now.Add(o.Terms.CAValidity)),
		BasicConstraintsValid: true, IsCA: true, MaxPathLen: o.Terms.PathLen, MaxPathLenZero: o.Terms.PathLen == 0,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, SubjectKeyId: keyID(o.SPKI)}
	if t.SubjectKeyId == nil {
		return nil, nil, fmt.Errorf("%w: the instance's public key is no SubjectPublicKeyInfo", ErrOrder)
	}
	if before, err := o.formerCert(); err != nil {
		return nil, nil, err
	} else if before != nil {
		t.RawSubject, t.SubjectKeyId = before.RawSubject, before.SubjectKeyId
	} else if t.RawSubject, err = caSubject(&o.Terms, o.Subject).marshal(); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrOrder, err)
	}
	if o.external != nil {
		external, err := ParseCA(o.external)
		if err != nil {
			return nil, nil, fmt.Errorf("%w: %w", ErrOrder, err)
		}
		t.ExtraExtensions = slices.DeleteFunc(external.Extensions, func(e pkix.Extension) bool {
			inheritsPurposes := e.Id.Equal(oidExtendedKeyUsage) && len(o.Terms.ExtendedUsage) == 0
			return !inheritsPurposes && !slices.Contains(policyExtensions, e.Id.String())
		})
	}
	// addPurposes skips unknown names, which could leave the certificate without a restriction.
	if err := checkCAPurposes(o.Terms.ExtendedUsage); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrOrder, err)
	}
	addPurposes(t, o.Terms.ExtendedUsage)
	return t, key, constrain(t, &o.Terms.Names)
}

// constrain adds the name constraints as a critical extension, so that verifiers that do
// not support them reject the certificate.
func constrain(t *x509.Certificate, n *lifecycle.NameConstraints) (err error) {
	if n.Empty() {
		return nil
	}
	t.PermittedDNSDomainsCritical = true
	t.PermittedDNSDomains, t.ExcludedDNSDomains = n.PermittedDNS, n.ExcludedDNS
	t.PermittedEmailAddresses, t.ExcludedEmailAddresses = n.PermittedEmails, n.ExcludedEmails
	t.PermittedURIDomains, t.ExcludedURIDomains = n.PermittedURIs, n.ExcludedURIs
	if t.PermittedIPRanges, err = ranges(n.PermittedIPs); err != nil {
		return err
	}
	t.ExcludedIPRanges, err = ranges(n.ExcludedIPs)
	return err
}

func ranges(list []string) (out []*net.IPNet, err error) {
	for _, s := range list {
		p, err := netip.ParsePrefix(s)
		if err != nil || p != p.Masked() {
			return nil, fmt.Errorf("%w: name constraint %q: write an address range, as in 10.0.0.0/8", ErrOrder, s)
		}
		out = append(out, &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())})
	}
	return out, nil
}

// CheckTerms checks the parts of an issuer's terms that appear in X.509 certificates.
func CheckTerms(t *lifecycle.IssuerTerms) error {
	if err := t.Check(); err != nil {
		return err
	}
	if err := checkCAPurposes(t.ExtendedUsage); err != nil {
		return err
	}
	if err := checkCASubject(t); err != nil {
		return err
	}
	return checkConstraints(&t.Names)
}

func checkConstraints(n *lifecycle.NameConstraints) error {
	if err := constrain(&x509.Certificate{}, n); err != nil {
		return err
	}
	for _, l := range [][]string{n.PermittedDNS, n.ExcludedDNS, n.PermittedURIs, n.ExcludedURIs} {
		for _, s := range l {
			host := s
			if strings.HasPrefix(s, "*") {
				return fmt.Errorf("name constraint %q: without the asterisk, a constraint stands for a domain and everything under it", s)
			}
			if len(host) > 1 && host[0] == '.' {
				host = host[1:]
			}
			if n, err := normalDNS(host); err != nil {
				return fmt.Errorf("name constraint %q: %w", s, err)
			} else if n != host {
				return fmt.Errorf("name constraint %q is no host name in lower case", s)
			}
		}
	}
	return nil
}

func sameKey(cert *x509.Certificate, spki []byte) bool {
	return sha256.Sum256(cert.RawSubjectPublicKeyInfo) == sha256.Sum256(spki)
}
