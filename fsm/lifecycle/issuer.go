package lifecycle

import (
	"fmt"
	"slices"
	"strings"
)

// IssuerKind says who signs the CA certificates of an issuer.
type IssuerKind string

const (
	RootIssuer     IssuerKind = "root"     // it signs its own
	IssuingIssuer  IssuerKind = "issuing"  // its parent, another issuer of this cluster
	ExternalIssuer IssuerKind = "external" // a CA outside this cluster; they are imported
)

// NameConstraints are those in CA certificates (RFC 5280 section 4.2.1.10). Empty lists mean
// no constraint.
type NameConstraints struct {
	PermittedDNS    []string `cbor:"1,keyasint,omitempty" json:"permitted_dns,omitempty" toml:"permitted_dns,omitempty"`
	ExcludedDNS     []string `cbor:"2,keyasint,omitempty" json:"excluded_dns,omitempty" toml:"excluded_dns,omitempty"`
	PermittedIPs    []string `cbor:"3,keyasint,omitempty" json:"permitted_ips,omitempty" toml:"permitted_ips,omitempty"` // CIDR
	ExcludedIPs     []string `cbor:"4,keyasint,omitempty" json:"excluded_ips,omitempty" toml:"excluded_ips,omitempty"`
	PermittedEmails []string `cbor:"5,keyasint,omitempty" json:"permitted_emails,omitempty" toml:"permitted_emails,omitempty"`
	ExcludedEmails  []string `cbor:"6,keyasint,omitempty" json:"excluded_emails,omitempty" toml:"excluded_emails,omitempty"`
	PermittedURIs   []string `cbor:"7,keyasint,omitempty" json:"permitted_uris,omitempty" toml:"permitted_uris,omitempty"` // hosts
	ExcludedURIs    []string `cbor:"8,keyasint,omitempty" json:"excluded_uris,omitempty" toml:"excluded_uris,omitempty"`
}

// Empty reports whether there are no constraints.
func (n *NameConstraints) Empty() bool {
	return len(slices.Concat(n.lists()...)) == 0
}

func (n *NameConstraints) lists() [][]string {
	return [][]string{n.PermittedDNS, n.ExcludedDNS, n.PermittedIPs, n.ExcludedIPs,
		n.PermittedEmails, n.ExcludedEmails, n.PermittedURIs, n.ExcludedURIs}
}

// IssuerTerms are the settings for an issuer's next CA certificates, CRLs and OCSP answers. A
// change does not affect signed ones. From Format 10 on, PathLen, Names and ExtendedUsage also limit
// every new certificate below the issuer.
type IssuerTerms struct {
	CommonName   string          `cbor:"1,keyasint" json:"common_name"`
	Organization string          `cbor:"2,keyasint,omitempty" json:"organization,omitempty"`
	PathLen      int             `cbor:"3,keyasint,omitempty" json:"path_len"` // number of CA certificates allowed below its own; 0 = none
	Names        NameConstraints `cbor:"4,keyasint,omitempty" json:"names"`
	CAValidity   Milliseconds    `cbor:"5,keyasint" json:"ca_validity"`
	CRLEvery     Milliseconds    `cbor:"6,keyasint" json:"crl_every"`           // interval between CRLs if nothing was revoked
	CRLValid     Milliseconds    `cbor:"7,keyasint" json:"crl_valid"`           // nextUpdate - thisUpdate
	OCSPValid    Milliseconds    `cbor:"8,keyasint" json:"ocsp_valid"`          // likewise for OCSP answers
	ShardCRL     bool            `cbor:"9,keyasint,omitempty" json:"shard_crl"` // also publish parts of the CRL (shards)

	// ACME lists the profiles for ACME clients, the default one first; none = the issuer does
	// not support ACME. From Format 4 on.
	ACME []string `cbor:"10,keyasint,omitempty" json:"acme,omitempty"`

	// ACMEChallenges allows accounts without a binding; nil = not allowed.
	ACMEChallenges *ACMEChallenges `cbor:"11,keyasint,omitempty" json:"acme_challenges,omitempty"`

	// ACMETerms is the URL of what a client agrees to when it opens an account; "" = nothing.
	ACMETerms string `cbor:"12,keyasint,omitempty" json:"acme_terms,omitempty"`

	// StrictIssuance says that the log learns of each certificate before it is signed, and not
	// only the journal of the node that signs. From Format 4 on.
	StrictIssuance bool `cbor:"13,keyasint,omitempty" json:"strict_issuance,omitempty"`

	// ExtendedUsage limits the purposes of all certificates below the CA. Empty means no limit.
	// From Format 7 on.
	ExtendedUsage []string `cbor:"14,keyasint,omitempty" json:"extended_usage,omitempty"`

	// Subject lists the subject's attributes other than the common name, as TYPE=VALUE, in the order
	// of the certificate. From Format 9 on.
	Subject []string `cbor:"15,keyasint,omitempty" json:"subject,omitempty"`
}

// SubjectHasOrganization reports whether Subject has an attribute O, which takes the place of Organization.
func (t *IssuerTerms) SubjectHasOrganization() bool {
	return slices.ContainsFunc(t.Subject, func(a string) bool { return strings.HasPrefix(a, "O=") || strings.HasPrefix(a, "o=") })
}

// Issuer is a Key of purpose certificate with its settings as a CA. Each of its instances has
// its own CA certificate.
type Issuer struct {
	Rev         uint64     `cbor:"1,keyasint"`
	Name        KeyID      `cbor:"2,keyasint"` // also the name of the key
	Kind        IssuerKind `cbor:"3,keyasint"`
	Parent      KeyID      `cbor:"4,keyasint,omitempty"` // the issuer that signs its CA certificates; "" for root and external issuers
	IssuerTerms `cbor:"5,keyasint"`
	Created     Origin  `cbor:"6,keyasint"`
	Certifies   []KeyID `cbor:"7,keyasint,omitempty"` // keys whose instances get certificates without anybody asking

	// From Format 5 on.
	FormerParents   []KeyID     `cbor:"8,keyasint,omitempty"`  // deployed chains may still lead to these
	Imported        *ImportedCA `cbor:"9,keyasint,omitempty"`  // nil if the cluster created the CA
	ImportedEntries uint64      `cbor:"10,keyasint,omitempty"` // entries of Imported.CRL that have arrived

	// ExternalCerts are the CA certificates that the issuer had when a move ended its kind external.
	// The cluster has no other record of them. From Format 6 on.
	ExternalCerts []CACert `cbor:"11,keyasint,omitempty"`

	// LimitsIndex is the last entry that may have narrowed the issuer's limits. From Format 10 on.
	LimitsIndex uint64 `cbor:"12,keyasint,omitempty" json:",omitempty"`

	// RootVersion is the version of Parent that was active at the last move, if Parent is a root that
	// had rotated by then. Its earlier versions no longer certify the issuer. From Format 10 on.
	RootVersion uint64 `cbor:"13,keyasint,omitempty" json:",omitempty"`
}

// CertificateBeforeMove returns the certificate that a key had while the issuer was external, in DER.
// For a later key it returns the newest of those, and nil if the issuer never was external.
func (i *Issuer) CertificateBeforeMove(kid string) (der []byte) {
	for _, external := range i.ExternalCerts {
		der = external.DER
		if external.KID == kid {
			break
		}
	}
	return der
}

// DefaultIssuerTerms returns the settings of a new issuer.
func DefaultIssuerTerms(kind IssuerKind, commonName string) IssuerTerms {
	t := IssuerTerms{CommonName: commonName, CAValidity: 3 * 365 * Day, CRLEvery: Hour, CRLValid: 72 * Hour, OCSPValid: Hour}
	if kind == RootIssuer {
		t.CAValidity, t.PathLen = 10*365*Day, 1
		t.CRLValid = 30 * Day // every chain needs this CRL, so it must outlast a long outage
	}
	return t
}

// CASubject returns the common name for the CA certificate of an instance. It contains the
// kid, because GnuTLS and NSS look for a revoked certificate in the wrong CRL if two CA keys
// have the same subject. The first root has only the plain name, which people read.
func (i *Issuer) CASubject(version uint64, kid string) string {
	if i.Kind == RootIssuer && version == 1 {
		return i.CommonName
	}
	return i.CommonName + " " + ShortKID(kid)
}

// ShortKID returns the beginning of a kid, which is enough to distinguish the instances of
// one issuer.
func ShortKID(kid string) string { return kid[:min(len(kid), 8)] }

// Limits of issuers and profiles, each with its reason.
const (
	MaxNamesInList   = 64             // patterns, constraints and names in one list
	MaxNameTextBytes = 256            // of one of them: a host name has 253
	MaxSubjectBytes  = 64             // ub-common-name and ub-organization-name, RFC 5280 appendix A.1
	maxPathLen       = 4              // CA certificates in a chain; verifiers do not accept many more
	minCAValidity    = Hour           // for tests; a shorter one would expire before it is published
	maxCAValidity    = 30 * 366 * Day // no present algorithm should be trusted for longer
	minCRLEvery      = 10 * Second    // each CRL needs a signature by the CA key
	maxCRLValid      = 366 * Day      // for a root that is usually offline
	minOCSPValid     = Minute         // with a shorter time, clients ask for every connection
	maxOCSPValid     = 7 * Day        // with a longer time, a revocation is invisible for more than a week
)

// Check validates the settings. Its error says what to change.
func (t *IssuerTerms) Check() error {
	if t.CommonName == "" {
		return fmt.Errorf("the issuer has no common name")
	}
	for _, s := range []struct{ what, text string }{{"common name", t.CommonName}, {"organization", t.Organization}} {
		// The short kid is appended to the common name.
		if len(s.text) > MaxSubjectBytes-9 || !Printable(s.text) {
			return fmt.Errorf("the issuer's %s has %d bytes or a control character: at most %d are allowed", s.what, len(s.text), MaxSubjectBytes-9)
		}
	}
	if t.PathLen < 0 || t.PathLen > maxPathLen {
		return fmt.Errorf("path length %d: allowed are 0 to %d", t.PathLen, maxPathLen)
	}
	for _, l := range t.Names.lists() {
		if err := CheckNames("name constraint", l); err != nil {
			return err
		}
	}
	if err := checkSpans([]span{{"ca_validity", t.CAValidity, minCAValidity, maxCAValidity}, {"crl_every", t.CRLEvery, minCRLEvery, maxCRLValid},
		{"crl_valid", t.CRLValid, minCRLEvery, maxCRLValid}, {"ocsp_valid", t.OCSPValid, minOCSPValid, maxOCSPValid}}); err != nil {
		return err
	}
	if err := CheckNames("subject attribute", t.Subject); err != nil {
		return err
	}
	if err := CheckNames("extended usage", t.ExtendedUsage); err != nil {
		return err
	}
	if err := CheckNames("profile for ACME", t.ACME); err != nil {
		return err
	}
	if len(t.ACMETerms) > MaxNameTextBytes || !Printable(t.ACMETerms) {
		return fmt.Errorf("the URL of the terms for ACME clients is longer than %d bytes, or has a control character", MaxNameTextBytes)
	}
	if err := t.ACMEChallenges.check(); err != nil {
		return err
	}
	if t.ACMEChallenges != nil && len(t.ACME) == 0 {
		return fmt.Errorf("challenges are for ACME clients, and the issuer names no profile for them")
	}
	if t.CRLValid < 2*t.CRLEvery {
		return fmt.Errorf("crl_valid = %s is not twice crl_every = %s: one CRL that is late would leave verifiers without any", t.CRLValid, t.CRLEvery)
	}
	return nil
}

// CheckNames validates the texts of a list of names, patterns or constraints, but not their
// meaning.
func CheckNames(what string, list []string) error {
	if len(list) > MaxNamesInList {
		return fmt.Errorf("%d %ss: at most %d are allowed", len(list), what, MaxNamesInList)
	}
	for _, s := range list {
		if s == "" || len(s) > MaxNameTextBytes || !Printable(s) {
			return fmt.Errorf("a %s of %d bytes is empty, longer than %d, or has a control character", what, len(s), MaxNameTextBytes)
		}
	}
	return nil
}

// CACert is the CA certificate of one instance of an issuer, or of a whole shared version.
type CACert struct {
	Rev        uint64          `cbor:"1,keyasint"`
	Issuer     KeyID           `cbor:"2,keyasint"`
	Version    uint64          `cbor:"3,keyasint"`
	Node       NodeID          `cbor:"4,keyasint"`
	KID        string          `cbor:"5,keyasint"` // of the instance
	Subject    string          `cbor:"6,keyasint"` // common name
	Serial     []byte          `cbor:"7,keyasint"` // as in the certificate; only an external CA chooses another form than Serial
	DER        []byte          `cbor:"8,keyasint"`
	ParentKID  string          `cbor:"9,keyasint,omitempty"` // of the instance that signed it; its own kid for a root, "" for an external issuer
	NotBefore  Instant         `cbor:"10,keyasint"`
	NotAfter   Instant         `cbor:"11,keyasint"`
	BoundAt    Instant         `cbor:"12,keyasint"`
	Revocation *CertRevocation `cbor:"13,keyasint,omitempty"` // by the parent
	Above      [][]byte        `cbor:"14,keyasint,omitempty"` // for an external issuer: the imported certificates above it, the root last

	// For a root, from Format 5 on.
	CrossSigner KeyID                `cbor:"15,keyasint,omitempty"` // the root that cross-signs this one
	Cross       *InstanceCertificate `cbor:"16,keyasint,omitempty"` // nil until CrossSigner has issued it

	// Replaced has the earlier certificates from an external parent that were still valid when this
	// one was bound. From Format 7 on. Format 8 adds those from an imported parent, and the earlier
	// chains of this certificate.
	Replaced []ReplacedCACert `cbor:"17,keyasint,omitempty"`

	// Anchor is set if ParentKID is empty, but the chain leads back into the cluster. From Format 7 on.
	Anchor *Anchor `cbor:"18,keyasint,omitempty"`

	// FormerBindings has the earlier certificates of an issuing CA that were still valid when this one
	// was bound, oldest first. From Format 7 on. Format 8 also retains the expired ones after a valid one.
	FormerBindings []CABinding `cbor:"19,keyasint,omitempty"`

	// BoundLease is the longest signing lease at BoundAt, if this certificate replaced another one of an
	// issuing CA. From Format 7 on.
	BoundLease Milliseconds `cbor:"20,keyasint,omitempty"`

	// EarlierExpiries has the NotAfter of a root's previous certificate, and of older ones that were still
	// valid at BoundAt. Trust stores may contain any of them. From Format 8 on.
	EarlierExpiries []Instant `cbor:"21,keyasint,omitempty" json:",omitempty"`
}

// A CABinding records when a certificate became the current one of a CA.
type CABinding struct {
	Serial   []byte  `cbor:"1,keyasint"`
	NotAfter Instant `cbor:"2,keyasint"`
	At       Instant `cbor:"3,keyasint"`
	Index    uint64  `cbor:"4,keyasint"` // of the entry that bound it, or of a later one that changed its row

	Lease Milliseconds `cbor:"5,keyasint,omitempty"` // see CACert.BoundLease
}

// FirstExpiry returns when the next certificate of a root expires, including those that it had before
// it was re-signed. For other CAs, it returns NotAfter.
func (c *CACert) FirstExpiry(now Instant) Instant {
	first := c.NotAfter
	for _, at := range c.EarlierExpiries {
		if at >= now {
			first = min(first, at)
		}
	}
	return first
}

// Binding returns the binding of the current certificate.
func (c *CACert) Binding() CABinding {
	return CABinding{Serial: c.Serial, NotAfter: c.NotAfter, At: c.BoundAt, Index: c.Rev, Lease: c.BoundLease}
}

// Bindings returns the former bindings, followed by the current one.
func (c *CACert) Bindings() []CABinding { return append(slices.Clone(c.FormerBindings), c.Binding()) }

// Precedes reports whether the binding happened before cert was issued.
func (b CABinding) Precedes(cert *Certificate) bool {
	return b.At < cert.IssuedAt || b.At == cert.IssuedAt && (cert.Index == 0 || b.Index <= cert.Index)
}

// An Anchor is the lowest certificate in an external issuer's chain that a CA of the cluster has signed.
type Anchor struct {
	SignerKID  string          `cbor:"1,keyasint"`
	Serial     []byte          `cbor:"2,keyasint"`
	Revocation *CertRevocation `cbor:"3,keyasint,omitempty"` // by the signer
}

// ReplacedCACert is an earlier certificate for the key of a CACert.
type ReplacedCACert struct {
	DER      []byte   `cbor:"1,keyasint"`
	Above    [][]byte `cbor:"2,keyasint,omitempty"`
	NotAfter Instant  `cbor:"3,keyasint"`

	Binding *CABinding `cbor:"4,keyasint,omitempty"` // from Format 8 on
}

// IsRoot reports whether the certificate is self-signed.
func (c *CACert) IsRoot() bool { return c.ParentKID == c.KID }

// AwaitsCrossCertificate reports whether CrossSigner has yet to certify this root.
func (c *CACert) AwaitsCrossCertificate() bool { return c.CrossSigner != "" && c.Cross == nil }

// Shared reports whether the certificate is for a shared key. Node is then empty.
func (c *CACert) Shared() bool { return c.Node == "" }

// Responder is the certificate with which one node answers OCSP requests about certificates
// of one instance of an issuer (RFC 6960 section 4.2.2.2). The key belongs to the node.
type Responder struct {
	Rev       uint64  `cbor:"1,keyasint"`
	IssuerKID string  `cbor:"2,keyasint"`
	Node      NodeID  `cbor:"3,keyasint"`
	SPKIHash  []byte  `cbor:"4,keyasint"` // SHA-256 of the node's responder key
	Serial    Serial  `cbor:"5,keyasint"`
	DER       []byte  `cbor:"6,keyasint"`
	NotBefore Instant `cbor:"7,keyasint"`
	NotAfter  Instant `cbor:"8,keyasint"`
	BoundAt   Instant `cbor:"9,keyasint"`
}

// CRLState describes the newest CRL of an instance. Each number is used for one TBSCertList
// only.
type CRLState struct {
	Rev         uint64  `cbor:"1,keyasint"`
	Issuer      KeyID   `cbor:"2,keyasint"`
	KID         string  `cbor:"3,keyasint"`
	Shard       uint64  `cbor:"4,keyasint,omitempty"` // 0 = the full CRL; shards count from 1
	Number      uint64  `cbor:"5,keyasint"`           // cRLNumber, RFC 5280 section 5.2.3
	TBSHash     []byte  `cbor:"6,keyasint"`           // SHA-256
	ThisUpdate  Instant `cbor:"7,keyasint"`
	NextUpdate  Instant `cbor:"8,keyasint"`
	Entries     uint64  `cbor:"9,keyasint"`
	AtIndex     uint64  `cbor:"10,keyasint"` // the state from which the list was made
	AllocatedAt Instant `cbor:"11,keyasint"`
	Signer      NodeID  `cbor:"12,keyasint,omitempty"` // set only for a shared key; from Format 5 on

	// Earlier has the predecessors of a full CRL, oldest first. From Format 7 on.
	Earlier []EarlierCRL `cbor:"13,keyasint,omitempty"`
}
