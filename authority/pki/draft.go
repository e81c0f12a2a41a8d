package pki

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"slices"
	"time"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Draft is a certificate before its CA has signed it.
type Draft struct {
	TBS       []byte            // what the CA signs
	TBSHash   [sha256.Size]byte // names it in the log
	SPKIHash  [sha256.Size]byte
	Serial    lifecycle.Serial
	Subject   string // common name, "" = none
	DN        string // the whole subject, if it has more than a common name
	IsCA      bool   // a subordinate CA for a key outside the cluster
	Names     Names
	NotBefore lifecycle.Instant
	NotAfter  lifecycle.Instant
	Warnings  []string // about verifiers

	algorithm []byte            // AlgorithmIdentifier of the signature, DER
	trial     *x509.Certificate // has the content, but not the signature

	Logins, Hosts []string // of an SSH certificate, which has either logins or hosts
	ssh           *ssh.Certificate
}

// Order is a request for a certificate with the values that the issuing node adds.
type Order struct {
	Request   *Request
	Requester Requester
	Profile   *Profile
	Serial    lifecycle.Serial
	Now       lifecycle.Instant
	TTL       lifecycle.Milliseconds // 0 = the profile's default
	Unstored  bool                   // the cluster will have no record of it
	AllowCA   bool                   // the requester may have a CA certificate
	Reserved  []string               // DNS names that such a CA must not be able to certify

	namesAuthorized bool // see DraftTest
}

// ErrOrder is wrapped by every refusal of an order, except those about its names or its
// request.
var ErrOrder = errors.New("certificate")

// Draft drafts a certificate and has a verifier check it. The result may be signed.
func (ca *CA) Draft(o Order) (*Draft, error) {
	template, names, err := ca.template(o)
	if err != nil {
		return nil, err
	}
	sign := ca.signTrialLeaf
	if template.IsCA {
		sign = ca.signTrial
	}
	trial, err := sign(template, o.Request.Key)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOrder, err)
	}
	if size := len(trial.RawTBSCertificate) + maxSignatureBytes; size > command.MaxCertBytes {
		return nil, fmt.Errorf("%w: it would have up to %d bytes, and at most %d are allowed: request fewer names or extensions", ErrOrder, size, command.MaxCertBytes)
	}
	// The cluster's OCSP responders need only the CA's signature (RFC 6960 section 4.2.2.2), and
	// revocation must keep working below a restricted CA.
	if o.Profile.Name != lifecycle.ProfileOCSP {
		if err := ca.checkLimits(trial); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrOrder, ca.explainRefusal(trial, err))
		}
	}
	if err := ca.lint(trial, o.Profile, &names); err != nil {
		return nil, fmt.Errorf("%w: no verifier would accept it: %w", ErrOrder, ca.explainRefusal(trial, err))
	}
	if o.Profile.Name != lifecycle.ProfileOCSP {
		if err := ca.checkSettings(trial); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrOrder, err)
		}
	}
	d := draftOf(trial, o.Serial)
	d.Names, d.SPKIHash, d.IsCA = names, sha256.Sum256(o.Request.SPKI), trial.IsCA
	if subject := CertificateSubject(trial); slices.ContainsFunc(subject, func(a Attribute) bool { return !a.isCommonName() }) {
		d.DN = subject.String()
	}
	if len(d.DN) > command.MaxCertBytes {
		return nil, fmt.Errorf("%w: its subject has %d bytes as text, and at most %d are allowed: request fewer attributes", ErrOrder, len(d.DN), command.MaxCertBytes)
	}
	d.Warnings = ca.verifierWarnings(trial)
	return d, nil
}

// maxSignatureBytes is what an RSA-4096 signature with PSS parameters adds to a TBSCertificate.
const maxSignatureBytes = 600

// identity returns the authorized subject and alternative names of an order.
func (ca *CA) identity(o Order) (Subject, Names, error) {
	if o.namesAuthorized {
		return ca.testIdentity(o)
	}
	p := &o.Profile.Terms
	fixedNames, err := o.Profile.fixedNames(o.Requester)
	if err != nil {
		return nil, Names{}, err
	}
	names, err := o.Request.Names.withoutRootDots().Plus(fixedNames).Normalize()
	if err != nil {
		return nil, names, err
	}
	needsNames := !p.NamesOptional && p.CA == nil
	if names.Empty() && needsNames {
		names = namedBySubject(o.Request.CommonName)
	}
	fixed, err := o.Profile.fixedSubject(o.Requester)
	if err != nil {
		return nil, names, err
	}
	cn, err := commonName(o, &names)
	if err != nil {
		return nil, names, err
	}
	if names.Empty() && needsNames {
		return nil, names, o.Profile.refusef("profile %s needs at least one name, and the common name %.80q is neither a host name nor an IP address%s: give --dns, --ip, --uri or --email",
			o.Profile.Name, o.Request.CommonName, whyNoHost(o.Request.CommonName))
	}
	if err := o.Profile.allowBeyond(fixedNames, o.Requester, names); err != nil {
		return nil, names, err
	}
	cn = cmp.Or(fixed.commonName(), cn)
	if p.CA == nil { // verifiers do not take a CA's common name for a host name
		if err := ca.acceptSubject(o, cn, &names); err != nil {
			return nil, names, err
		}
	}
	subject, err := o.subject(fixed, cn)
	return subject, names, err
}

// template makes the template of a certificate from an order.
func (ca *CA) template(o Order) (*x509.Certificate, Names, error) {
	p := &o.Profile.Terms
	if err := o.checkCARequest(); err != nil {
		return nil, Names{}, err
	}
	if !slices.Contains(p.Keys, o.Request.KeyType) {
		return nil, Names{}, o.Profile.keyTypeError(o.Request.KeyType)
	}
	subject, names, err := ca.identity(o)
	if err != nil {
		return nil, names, err
	}
	t := &x509.Certificate{SerialNumber: new(big.Int).SetBytes(o.Serial[:]), BasicConstraintsValid: true, SubjectKeyId: keyID(o.Request.SPKI),
		DNSNames: names.DNS, EmailAddresses: names.Emails}
	if len(subject) > 0 {
		if t.RawSubject, err = subject.marshal(); err != nil {
			return nil, names, fmt.Errorf("%w: %w", ErrName, err)
		}
	}
	for _, s := range names.IPs {
		ip := net.ParseIP(s)
		if v4 := ip.To4(); v4 != nil {
			ip = v4
		}
		t.IPAddresses = append(t.IPAddresses, ip)
	}
	for _, s := range names.URIs {
		u, err := url.Parse(s)
		if err != nil {
			return nil, names, fmt.Errorf("%w: %q: %w", ErrName, s, err)
		}
		t.URIs = append(t.URIs, u)
	}
	if err := ca.setValidity(t, o); err != nil {
		return nil, names, err
	}
	setUsage(t, p, o.Request.KeyType)
	ca.setRevocation(t, p)
	if o.Unstored {
		t.OCSPServer = nil // the responder would say "unknown", which verifiers reject
	}
	if p.CA != nil {
		err = ca.makeCA(t, o)
	}
	return t, names, cmp.Or(err, addUPNs(t, names.UPNs), o.addPolicies(t), o.addCustomExtensions(t))
}

func (p *Profile) keyTypeError(keyType string) error {
	if p.Terms.Disabled() {
		return fmt.Errorf("%w: a recovery disabled profile %s, because it could not restore its latest settings: run chancery profile set %s --file FILE", ErrOrder, p.Name, p.Name)
	}
	return &KeyTypeError{Profile: p.Name, KeyType: keyType, Allowed: p.Terms.Keys}
}

// ProfileError reports that a profile's settings do not allow a request. It wraps ErrOrder.
type ProfileError struct {
	Profile string
	Cause   string
}

func (e *ProfileError) Error() string { return fmt.Sprintf("%v: %s", ErrOrder, e.Cause) }

func (e *ProfileError) Unwrap() error { return ErrOrder }

func (p *Profile) refusef(format string, args ...any) error {
	return &ProfileError{Profile: p.Name, Cause: fmt.Sprintf(format, args...)}
}

// KeyTypeError reports that a profile does not allow the requested key's type. It wraps ErrOrder.
type KeyTypeError struct {
	Profile string
	KeyType string
	Allowed []string
}

func (e *KeyTypeError) Error() string {
	return fmt.Sprintf("%v: profile %s certifies no %s keys: choose from %v", ErrOrder, e.Profile, e.KeyType, e.Allowed)
}

func (e *KeyTypeError) Unwrap() error { return ErrOrder }

// commonName returns the common name according to the profile. If the certificate has
// names, it is one of them, because some verifiers still use it.
func commonName(o Order, names *Names) (string, error) {
	switch o.Profile.Terms.CommonName {
	case "first":
		if len(names.DNS) > 0 && len(names.DNS[0]) <= lifecycle.MaxSubjectBytes {
			return names.DNS[0], nil
		}
		return "", nil
	case "request":
		asked := cmp.Or(normalCommonName(o, names), o.ruleCommonName(), defaultCommonName(o.Requester, names))
		if len(asked) > lifecycle.MaxSubjectBytes || !lifecycle.Printable(asked) {
			return "", fmt.Errorf("%w: a common name of %d bytes or with control characters: at most %d bytes are allowed", ErrName, len(asked), lifecycle.MaxSubjectBytes)
		}
		return asked, authorizeCommonName(o, asked, names)
	}
	return "", nil
}

// administersIssuer reports whether the requester administers the cluster and may choose
// any name.
func administersIssuer(r Requester) bool {
	return slices.Contains(r.Roles, lifecycle.Admin) || slices.Contains(r.Roles, lifecycle.Operator)
}

// setValidity sets the validity in whole seconds, within the limits of the profile and the
// CA certificate.
func (ca *CA) setValidity(t *x509.Certificate, o Order) error {
	p := &o.Profile.Terms
	ttl := cmp.Or(o.TTL, p.DefaultValidity)
	if ttl < lifecycle.Minute || ttl > p.MaxValidity {
		return o.Profile.refusef("a lifetime of %s: profile %s allows %s to %s", ttl, o.Profile.Name, lifecycle.Minute, p.MaxValidity)
	}
	t.NotBefore = seconds(o.Now.Add(-p.Backdate))
	t.NotAfter = seconds(o.Now.Add(ttl))
	if o.Now > lifecycle.Instant(ca.Cert.NotAfter.UnixMilli()) {
		return fmt.Errorf("%w: the CA certificate %q expired at %s: the issuer needs a new one", ErrOrder, ca.Cert.Subject.CommonName, ca.Cert.NotAfter.UTC().Format(time.RFC3339))
	}
	if t.NotBefore.Before(ca.Cert.NotBefore) {
		t.NotBefore = ca.Cert.NotBefore // the CA certificate begins later than the back-dated time
	}
	if t.NotAfter.After(ca.Cert.NotAfter) {
		if o.TTL != 0 {
			return fmt.Errorf("%w: it would outlive its CA, which ends at %s: ask for less, or rotate the issuer", ErrOrder, ca.Cert.NotAfter.UTC().Format(time.RFC3339))
		}
		t.NotAfter = ca.Cert.NotAfter
	}
	return nil
}

func timeOf(at lifecycle.Instant) time.Time { return time.UnixMilli(int64(at)).UTC() }

func seconds(at lifecycle.Instant) time.Time { return timeOf(at).Truncate(time.Second) }

func setUsage(t *x509.Certificate, p *lifecycle.ProfileTerms, keyType string) {
	for _, u := range p.Usage {
		t.KeyUsage |= usages[u]
	}
	switch keyType {
	case KeyRSA2048, KeyRSA3072, KeyRSA4096:
	default:
		t.KeyUsage &^= x509.KeyUsageKeyEncipherment | x509.KeyUsageDataEncipherment // only RSA keys can encrypt
	}
	addPurposes(t, p.ExtendedUsage)
	if len(p.ExtendedUsage) == 1 && p.ExtendedUsage[0] == "timeStamping" {
		t.ExtraExtensions = append(t.ExtraExtensions, pkix.Extension{Id: oidExtendedKeyUsage, Critical: true, Value: timeStampingOnly})
	}
}

// Extensions that crypto/x509 does not write.
var (
	oidNoRevAvail  = asn1.ObjectIdentifier{2, 5, 29, 56}                  // RFC 9608
	oidOCSPNoCheck = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 48, 1, 5} // RFC 6960 section 4.2.2.2.1
	derNull        = []byte{5, 0}

	// RFC 3161 section 2.3 requires this extension to be critical.
	oidExtendedKeyUsage = asn1.ObjectIdentifier{2, 5, 29, 37}
	timeStampingOnly    = []byte{0x30, 10, 6, 8, 0x2b, 6, 1, 5, 5, 7, 3, 8}
)

// setRevocation adds the addresses for revocation checks, or states that there is no
// revocation.
func (ca *CA) setRevocation(t *x509.Certificate, p *lifecycle.ProfileTerms) {
	t.IssuingCertificateURL = ca.Links.CA
	switch {
	case p.OCSPNoCheck:
		t.ExtraExtensions = append(t.ExtraExtensions, pkix.Extension{Id: oidOCSPNoCheck, Value: derNull})
	case p.NoRevocation:
		t.ExtraExtensions = append(t.ExtraExtensions, pkix.Extension{Id: oidNoRevAvail, Value: derNull})
	default:
		t.OCSPServer = ca.Links.OCSP
		if len(ca.Links.CRL) > 0 {
			t.ExtraExtensions = append(t.ExtraExtensions, CRLPoint(ca.Links.CRL))
		}
	}
}

// keyID returns the subject key identifier: the leftmost 160 bits of the SHA-256 of the
// public key (RFC 7093 section 2, method 1).
func keyID(spki []byte) []byte {
	var in, key cryptobyte.String = spki, nil
	var seq, alg cryptobyte.String
	var unused uint8
	if !in.ReadASN1(&seq, asn1Sequence) || !seq.ReadASN1(&alg, asn1Sequence) || !seq.ReadASN1(&key, asn1BitString) || !key.ReadUint8(&unused) {
		return nil // callers have checked the form
	}
	sum := sha256.Sum256(key)
	return sum[:20]
}

// draftOf extracts the to-be-signed bytes from a certificate that a throwaway key signed.
func draftOf(trial *x509.Certificate, serial lifecycle.Serial) *Draft {
	return &Draft{TBS: trial.RawTBSCertificate, TBSHash: sha256.Sum256(trial.RawTBSCertificate), Serial: serial,
		SPKIHash: sha256.Sum256(trial.RawSubjectPublicKeyInfo), Subject: trial.Subject.CommonName,
		NotBefore: lifecycle.Instant(trial.NotBefore.UnixMilli()), NotAfter: lifecycle.Instant(trial.NotAfter.UnixMilli()),
		algorithm: signatureAlgorithm(trial.Raw), trial: trial}
}

// FullSubject returns the distinguished name of an X.509 draft.
func (d *Draft) FullSubject() string { return CertificateSubject(d.trial).String() }

// Omitted is Request.Omitted for an X.509 draft.
func (d *Draft) Omitted(r *Request) []string { return r.Omitted(d.trial) }

// signatureAlgorithm returns the second element of a certificate.
func signatureAlgorithm(cert []byte) []byte {
	in := cryptobyte.String(cert)
	var seq, tbs, alg cryptobyte.String
	if !in.ReadASN1(&seq, asn1Sequence) || !seq.ReadASN1Element(&tbs, asn1Sequence) || !seq.ReadASN1Element(&alg, asn1Sequence) {
		return nil // crypto/x509 made it
	}
	return alg
}

// Assemble adds the CA's signature, which its maker has verified.
func (d *Draft) Assemble(signature []byte) ([]byte, error) {
	if d.ssh != nil {
		return d.assembleSSH(signature)
	}
	der, err := signed(d.TBS, d.algorithm, signature)
	if err != nil {
		return nil, fmt.Errorf("%w: put it together: %w", ErrOrder, err)
	}
	if cert, err := lifecycle.ReadCertificate(der); err != nil || !bytes.Equal(cert.TBS, d.TBS) {
		return nil, fmt.Errorf("%w: put together it is none: %w", ErrOrder, err)
	}
	return der, nil
}
