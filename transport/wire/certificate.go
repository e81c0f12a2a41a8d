package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// CreateIssuer makes a key of purpose certificate and the issuer that signs with it.
type CreateIssuer struct {
	Name   string               `json:"name"`
	Kind   lifecycle.IssuerKind `json:"kind"`             // root, issuing, external
	Parent string               `json:"parent,omitempty"` // issuing only
	Alg    string               `json:"alg,omitempty"`    // "" = ES256
	Bits   int                  `json:"bits,omitempty"`
	Node   string               `json:"node,omitempty"` // root only: the one node that holds its key
	Owner  string               `json:"owner"`
	Reason string               `json:"business_reason"`
	Terms  *IssuerTerms         `json:"terms,omitempty"` // nil and omitted fields = the defaults of the kind

	// Custody is shared by default. Otherwise it is singleton for a root, and distributed for other CAs.
	Custody lifecycle.Custody `json:"custody,omitempty"`

	// Sharing requests shared custody. With a public key and chain, it imports or adopts an
	// existing CA: kind may then be empty, and one of crl and no_crl is required.
	Sharing *Sharing     `json:"sharing,omitempty"`
	CRL     *ImportedCRL `json:"crl,omitempty"` // upload its entries once the key is active
	NoCRL   bool         `json:"no_crl,omitempty"`
}

// IssuerTerms are the settings for the next CA certificates, CRLs and OCSP answers.
type IssuerTerms struct {
	CommonName   string                     `json:"common_name,omitempty"`
	Organization string                     `json:"organization,omitempty"`
	PathLen      *int                       `json:"path_len,omitempty"`
	Names        *lifecycle.NameConstraints `json:"names,omitempty"`
	CAValidity   lifecycle.Milliseconds     `json:"ca_validity,omitempty"`
	CRLEvery     lifecycle.Milliseconds     `json:"crl_every,omitempty"`
	CRLValid     lifecycle.Milliseconds     `json:"crl_valid,omitempty"`
	OCSPValid    lifecycle.Milliseconds     `json:"ocsp_valid,omitempty"`
	ShardCRL     *bool                      `json:"shard_crl,omitempty"`
	ACME         *[]string                  `json:"acme,omitempty"`       // profiles for ACME clients, the default first; none = no ACME
	ACMETerms    *string                    `json:"acme_terms,omitempty"` // URL of what they agree to

	// ACMEChallenges is for clients without a binding; one without types ends it.
	ACMEChallenges *lifecycle.ACMEChallenges `json:"acme_challenges,omitempty"`

	StrictIssuance *bool `json:"strict_issuance,omitempty"` // the log learns of each certificate before it is signed

	ExtendedUsage *[]string `json:"extended_usage,omitempty"` // purposes that the CA may certify; an empty list allows any

	// Subject lists the subject's attributes other than the common name, as TYPE=VALUE, in the order of
	// the certificate. An attribute O replaces the stored organization.
	Subject *[]string `json:"subject,omitempty"`
}

// Over returns terms with the fields that t sets.
func (t *IssuerTerms) Over(terms lifecycle.IssuerTerms) lifecycle.IssuerTerms {
	if t == nil {
		return terms
	}
	set(&terms.CommonName, t.CommonName)
	if t.Subject != nil {
		terms.Subject = *t.Subject
		if terms.SubjectHasOrganization() {
			terms.Organization = ""
		}
	}
	set(&terms.Organization, t.Organization)
	set(&terms.CAValidity, t.CAValidity)
	set(&terms.CRLEvery, t.CRLEvery)
	set(&terms.CRLValid, t.CRLValid)
	set(&terms.OCSPValid, t.OCSPValid)
	if t.PathLen != nil {
		terms.PathLen = *t.PathLen
	}
	if t.Names != nil {
		terms.Names = *t.Names
	}
	if t.ACMETerms != nil {
		terms.ACMETerms = *t.ACMETerms
	}
	if t.ACMEChallenges != nil {
		if terms.ACMEChallenges = t.ACMEChallenges; len(t.ACMEChallenges.Types) == 0 {
			terms.ACMEChallenges = nil
		}
	}
	if t.ACME != nil {
		terms.ACME = *t.ACME
	}
	if t.ExtendedUsage != nil {
		terms.ExtendedUsage = *t.ExtendedUsage
	}
	if t.ShardCRL != nil {
		terms.ShardCRL = *t.ShardCRL
	}
	if t.StrictIssuance != nil {
		terms.StrictIssuance = *t.StrictIssuance
	}
	return terms
}

func set[T comparable](to *T, v T) {
	var zero T
	if v != zero {
		*to = v
	}
}

// Issuer is an issuer with the CA certificates of its instances.
type Issuer struct {
	Name      string                `json:"name"`
	Kind      lifecycle.IssuerKind  `json:"kind"`
	Parent    string                `json:"parent,omitempty"`
	Alg       string                `json:"alg"`
	Owner     string                `json:"owner"`
	Reason    string                `json:"business_reason"`
	Terms     lifecycle.IssuerTerms `json:"terms"`
	Created   Origin                `json:"created"`
	Instances []IssuerInstance      `json:"instances"`
	RootsPEM  string                `json:"roots_pem,omitempty"` // the roots that verifiers load
	Position  Position              `json:"position"`

	// RootElsewhere is the subject of a root that verifiers need and this cluster does not
	// have: the root of an external issuer, if it was not imported.
	RootElsewhere string `json:"root_elsewhere,omitempty"`
	// RevokedRootKIDs is as in IssuedCertificate. Lists omit it.
	RevokedRootKIDs []string `json:"revoked_root_kids,omitempty"`

	Custody           lifecycle.Custody    `json:"custody"`
	Provenance        lifecycle.Provenance `json:"provenance"` // of the active version, or else the newest
	Holders           []string             `json:"holders"`    // signers that have a key of that version
	Imported          *ImportedCA          `json:"imported,omitempty"`
	CrossCertificates []CrossCertificate   `json:"cross_certificates,omitempty"`

	// Readiness has one entry for each published version. Lists omit it.
	Readiness []Readiness `json:"readiness,omitempty"`

	CAs []CAHealth `json:"cas,omitempty"` // one per unexpired CA certificate
}

// IssuerInstance is one node's key pair of an issuer, and its CA certificate. The holders of a
// shared key all have the same kid, certificate and counts.
type IssuerInstance struct {
	Version    uint64          `json:"version"`
	State      string          `json:"state"`
	Node       string          `json:"node"`
	KID        string          `json:"kid"`
	Subject    string          `json:"subject,omitempty"` // "" = it has no CA certificate yet
	Serial     string          `json:"serial,omitempty"`  // hex
	NotBefore  Time            `json:"not_before,omitzero"`
	NotAfter   Time            `json:"not_after,omitzero"`
	Revocation *CertRevocation `json:"revocation,omitempty"`
	Issued     uint64          `json:"issued"`
	Revoked    uint64          `json:"revoked"`
	OnCRL      uint64          `json:"on_crl"`
	CRLNumber  uint64          `json:"crl_number,omitempty"`
	CRLNext    Time            `json:"crl_next_update,omitzero"`
	Responders int             `json:"ocsp_responders"` // number of nodes that answer OCSP requests for it
	CRLURL     string          `json:"crl_url,omitempty"`
	PEM        string          `json:"pem,omitempty"`

	Provenance  lifecycle.Provenance `json:"provenance"`
	Condition   lifecycle.Condition  `json:"condition"`
	CertifiedBy string               `json:"certified_by,omitempty"` // the issuer of this cluster that signed the CA certificate

	// ChainNotAfter is when the first certificate of its chain expires, including its own and the root.
	ChainNotAfter Time `json:"chain_not_after,omitzero"`
}

// RequestCACert asks a node for the certificate request of its own instance of an
// external issuer.
type RequestCACert struct {
	Version uint64 `json:"version,omitempty"` // 0 = the newest published version of the node's instance
}

// CACertRequest is a certificate request, signed by its own instance.
type CACertRequest struct {
	Issuer    string   `json:"issuer"`
	Version   uint64   `json:"version"`
	Node      string   `json:"node"`
	KID       string   `json:"kid"`
	Subject   string   `json:"subject"`
	PEM       string   `json:"pem"`     // PKCS #10
	Without   []string `json:"without"` // nodes whose instance of this version has no CA certificate yet, including this one
	RequestID string   `json:"request_id"`
	Position  Position `json:"position"`
}

// ImportCACert is the CA certificate for an instance of an external issuer.
type ImportCACert struct {
	Certificate string `json:"certificate"`       // PEM; the certificates above it may follow, including the root
	Comment     string `json:"comment,omitempty"` // the reason, for those who approve the change
}

// IssueCertificate asks for a certificate.
type IssueCertificate struct {
	Profile string                 `json:"profile"`
	CSR     string                 `json:"csr"` // PEM
	DNS     []string               `json:"dns,omitempty"`
	IPs     []string               `json:"ips,omitempty"`
	URIs    []string               `json:"uris,omitempty"`
	Emails  []string               `json:"emails,omitempty"`
	TTL     lifecycle.Milliseconds `json:"ttl,omitempty"` // 0 = the profile's default

	OnlyNames bool `json:"only_names,omitempty"` // dns, ips, uris and emails replace the names in the request

	// The request fails unless the profile allows these.
	UPNs     []string `json:"upns,omitempty"`     // Microsoft user principal names; only_names applies
	Subject  []string `json:"subject,omitempty"`  // attributes such as O=Example; they replace those of the same type in the CSR
	Policies []string `json:"policies,omitempty"` // OIDs
}

// RenewCertificate asks for the successor of a certificate. The proof replaces any other
// credential. It is a signature with the certificate's key (ASN.1 for ECDSA, PKCS #1 v1.5
// with SHA-256 for RSA) over these lines, each with its line break:
//
//	chancery-renewal/1
//	certificate-sha256: HEX of the certificate, DER
//	request: REQUEST_ID, as in the header Chancery-Request-Id
//	at: AT, as below
//	csr-sha256: HEX of csr, as below
type RenewCertificate struct {
	CSR   string                 `json:"csr"` // PEM
	At    Time                   `json:"at"`
	Proof []byte                 `json:"proof"` // base64
	TTL   lifecycle.Milliseconds `json:"ttl,omitempty"`

	// Certificate is the old certificate in PEM, if the cluster has no record of it. The request
	// then needs a caller who may request its names. Profile is needed if several profiles fit.
	Certificate string `json:"certificate,omitempty"`
	Profile     string `json:"profile,omitempty"`

	// DiscardsKey declares that the caller will erase the old private key. The renewal is then refused
	// if that key is a principal's credential.
	DiscardsKey bool `json:"discards_key,omitempty"`
}

// IssuedCertificate is a certificate with the other certificates that a server needs.
type IssuedCertificate struct {
	Serial      string   `json:"serial"`
	Issuer      string   `json:"issuer"`
	IssuerKID   string   `json:"issuer_kid"`
	Node        string   `json:"node"`
	Profile     string   `json:"profile"`
	NotBefore   Time     `json:"not_before"`
	NotAfter    Time     `json:"not_after"`
	RenewAfter  Time     `json:"renew_after"`
	Index       uint64   `json:"index"`
	PEM         string   `json:"pem"`
	ChainPEM    string   `json:"chain_pem"` // the CA certificates below the root, which servers send
	RootPEM     string   `json:"root_pem"`  // which verifiers load; "" = the root of an external issuer, which the cluster does not have
	RequestID   string   `json:"request_id"`
	RenewedFrom string   `json:"renewed_from,omitempty"`
	Position    Position `json:"position"`
	Subject     string   `json:"subject"`            // distinguished name, such as CN=alice; empty if the certificate has none
	Unstored    bool     `json:"unstored,omitempty"` // the cluster has no record of it, and index is 0
	Warnings    []string `json:"warnings,omitempty"` // such as the parts of the CSR that the certificate lacks

	Deadline *ChainDeadline `json:"deadline,omitempty"` // set if its chain expires before not_after

	// RevokedRootKIDs has the key thumbprints (RFC 7638) of all roots of the cluster that are revoked as
	// compromised or distrusted. Verifiers must remove those roots from their trust stores.
	RevokedRootKIDs []string `json:"revoked_root_kids,omitempty"`
}

// Certificate is what the cluster knows about one certificate.
type Certificate struct {
	Serial            string          `json:"serial"`
	Issuer            string          `json:"issuer"`
	IssuerKID         string          `json:"issuer_kid"`
	IssuerNode        string          `json:"issuer_node"`
	Profile           string          `json:"profile"`
	Subject           string          `json:"subject"` // distinguished name; "" = none
	SAN               SAN             `json:"san"`
	NotBefore         Time            `json:"not_before"`
	NotAfter          Time            `json:"not_after"`
	RenewAfter        Time            `json:"renew_after"`
	Status            string          `json:"status"` // good, unverifiable, revoked, on_hold, expired, announced
	Late              bool            `json:"late"`   // should have been renewed, and nothing has taken its place
	Revocation        *CertRevocation `json:"revocation"`
	Requester         string          `json:"requester"`
	SPKISHA256        string          `json:"spki_sha256"`
	FingerprintSHA256 string          `json:"fingerprint_sha256,omitempty"`
	CRLURL            string          `json:"crl_url,omitempty"`
	OCSPURL           string          `json:"ocsp_url,omitempty"`
	Issued            CertIssued      `json:"issued"`
	Replaces          Text            `json:"replaces"`
	ReplacedBy        Text            `json:"replaced_by"`
	Reissue           *Reissue        `json:"reissue,omitempty"` // for `issuer affected`; null if it has a successor
	PEM               string          `json:"pem,omitempty"`
	ChainPEM          string          `json:"chain_pem,omitempty"`
	SSH               string          `json:"ssh,omitempty"` // an SSH certificate as one line, instead of the PEM
	Position          *Position       `json:"position,omitempty"`
	AsOf              Time            `json:"as_of,omitzero"`

	Deadline *ChainDeadline `json:"deadline,omitempty"` // set if it stops verifying before not_after
	CA       bool           `json:"ca,omitempty"`       // a subordinate CA outside the cluster; the cluster's own CAs have the profile ca

	Instance string `json:"instance,omitempty"` // kid of the cluster's own key pair that it certifies
	Imported bool   `json:"imported,omitempty"` // issued outside the cluster; it has no profile, requester or node

	Test bool `json:"test,omitempty"` // the cluster issued it for the test identity of the consumer in Requester

	// Sources has the credential that requested it, and the nodes that certified its key.
	Sources []lifecycle.Source `json:"sources,omitempty"`

	Person    string              `json:"person,omitempty"`     // who requested it after a single sign-on
	PersonID  lifecycle.PersonID  `json:"person_id,omitempty"`  // PROVIDER/NAME
	PersonSub lifecycle.PersonSub `json:"person_sub,omitempty"` // PROVIDER/sub/VALUE

	// Successor is the serial number of its replacement: replaced_by, or a later certificate of the same
	// client. It is omitted for an imported certificate.
	Successor Text `json:"successor,omitempty"`

	// Warning is set if the limits of a CA make only some verifiers reject the certificate, such as those
	// that trust a cross-signing root.
	Warning string `json:"warning,omitempty"`
}

// SAN lists names by kind. The four of X.509 are never nil.
type SAN struct {
	DNS   []string `json:"dns"`
	IP    []string `json:"ip"`
	URI   []string `json:"uri"`
	Email []string `json:"email"`
	Login []string `json:"login,omitempty"` // of an SSH certificate for people
	Host  []string `json:"host,omitempty"`  // of an SSH certificate for a host
	UPN   []string `json:"upn,omitempty"`
}

// CertRevocation is the time and reason of a revocation.
type CertRevocation struct {
	At           Time             `json:"at"`
	Reason       lifecycle.Reason `json:"reason"`
	InvalidityAt Time             `json:"invalidity_at,omitzero"`
	By           string           `json:"by"`
	Comment      string           `json:"comment,omitempty"`
	Unrecorded   bool             `json:"unrecorded,omitempty"` // the certificate was never given to anybody
}

// CertIssued says who requested a certificate, and when it was issued.
type CertIssued struct {
	ByNode    string `json:"by_node"`
	At        Time   `json:"at,omitzero"`
	Index     uint64 `json:"index,omitempty"`
	RequestID string `json:"request_id,omitempty"`
}

// RevokeCertificate revokes the certificate that the path names, and its series of renewals unless the
// reason is superseded.
type RevokeCertificate struct {
	Reason       lifecycle.Reason `json:"reason"`
	InvalidityAt Time             `json:"invalidity_at,omitzero"`
	Comment      string           `json:"comment,omitempty"`
	CA           bool             `json:"ca,omitempty"` // the certificate is a CA certificate
}

// RevokeCertificates revokes certificates of one issuer, each with its series of renewals unless the
// reason is superseded.
type RevokeCertificates struct {
	Issuer       string           `json:"issuer"`
	Serials      []string         `json:"serials,omitempty"` // any spelling
	Reason       lifecycle.Reason `json:"reason"`
	InvalidityAt Time             `json:"invalidity_at,omitzero"`
	Comment      string           `json:"comment,omitempty"`
	CA           bool             `json:"ca,omitempty"` // the certificates are CA certificates

	// Certificates specifies more certificates in PEM or OpenSSH format, one each. They need no
	// record if one of the issuer's keys signed them. With these, issuer may be empty.
	Certificates []string `json:"certificates,omitempty"`

	// Exact leaves the other certificates in each series of renewals valid. Set it if the selection is by
	// something that a renewal corrects, such as the issuing node.
	Exact bool `json:"exact,omitempty"`

	// KeepKeys has no effect: the compromise of a key's own CA, code or timestamp certificate always
	// revokes that key pair.
	KeepKeys bool `json:"keep_keys,omitempty"`
}

// MaxAlsoRevoked is the largest length of Operation.AlsoRevoked and Operation.AlsoReleased.
const MaxAlsoRevoked = 10_000

// RevokedKeyPair is a key pair that was revoked because its own certificate is compromised.
type RevokedKeyPair struct {
	Key     string `json:"key"`
	Version uint64 `json:"version"`
	Node    string `json:"node,omitempty"` // set if other nodes have their own key pairs of the version
}

// RevokedCertificate is a revoked certificate. It also lists the consequences for its series of renewals
// and, if its key is compromised, for others with the same public key.
type RevokedCertificate struct {
	Serial        string   `json:"serial"`
	Subject       string   `json:"subject"`
	Issuer        string   `json:"issuer"`
	IssuerSubject string   `json:"issuer_subject"`         // common name of the issuing CA
	AlsoRevoked   []string `json:"also_revoked,omitempty"` // serial numbers of those that were revoked with it
	StillValid    []string `json:"still_valid,omitempty"`  // serial numbers of those that are still valid
	Principal     string   `json:"principal,omitempty"`    // who can still log in with the key
	Successors    []string `json:"successors,omitempty"`   // serial numbers of valid renewals with other keys
	OtherValid    []string `json:"other_valid,omitempty"`  // serial numbers of the other valid certificates in its series
}

// ReleaseCertificates ends the hold of certificates of one issuer.
type ReleaseCertificates struct {
	Issuer  string   `json:"issuer"`
	Serials []string `json:"serials"`
	Comment string   `json:"comment,omitempty"`

	Certificates []string `json:"certificates,omitempty"` // as in RevokeCertificates
}

// Profile describes the certificates of one kind.
type Profile struct {
	Name     string                 `json:"name"`
	Version  uint64                 `json:"version"` // 0 = built in
	Builtin  bool                   `json:"builtin"`
	Hash     string                 `json:"hash"` // hex SHA-256
	Terms    lifecycle.ProfileTerms `json:"terms"`
	Position Position               `json:"position"`
}

// SetProfile adds or replaces a profile.
type SetProfile struct {
	Terms   lifecycle.ProfileTerms `json:"terms"`
	Comment string                 `json:"comment,omitempty"` // the reason, for those who approve the change
}

// DropProfile removes a profile.
type DropProfile struct {
	Comment string `json:"comment,omitempty"` // the reason, for those who approve the change
}

// Calendar counts the certificates that expire on each day and that somebody has to renew. It
// omits those that have a successor, and those of CAs and OCSP responders, which the cluster
// renews itself. It includes the late ones that have already expired.
type Calendar struct {
	Until    Time          `json:"until"`  // certificates that expire later are counted only if they are late and this is the default
	Ending   int           `json:"ending"` // the total of all days
	Late     int           `json:"late"`   // of these, how many should have been renewed already
	Days     []CalendarDay `json:"days"`   // days on which certificates expire, the first one first
	Position Position      `json:"position"`
	AsOf     Time          `json:"as_of"`
	OldKeys  OldKeys       `json:"old_keys"` // whenever they expire

	Warnings []string `json:"warnings,omitempty"` // what the result does not cover
}

// OldKeys lists the current certificates whose keys were renewed for longer than their profile's
// max_key_lifetime allows.
type OldKeys struct {
	Count int      `json:"count"`
	Items []OldKey `json:"items"` // at most 1000, the oldest key first
}

// OldKey is a certificate whose key is too old for its profile.
type OldKey struct {
	Serial         string                 `json:"serial"`
	Name           string                 `json:"name"`
	Requester      string                 `json:"requester"`
	Profile        string                 `json:"profile"`
	KeySince       Time                   `json:"key_since"` // when the key was first certified
	NotAfter       Time                   `json:"not_after"`
	MaxKeyLifetime lifecycle.Milliseconds `json:"max_key_lifetime"`
}

// CalendarDay is one day in UTC.
type CalendarDay struct {
	Day    string              `json:"day"` // as 2006-01-02
	Ending int                 `json:"ending"`
	Late   int                 `json:"late"`
	First  []EndingCertificate `json:"first"` // at most three; late ones first
}

// EndingCertificate is a certificate that somebody has to renew.
type EndingCertificate struct {
	Serial    string `json:"serial"`
	Name      string `json:"name"`
	Requester string `json:"requester"` // who has to renew it
	NotAfter  Time   `json:"not_after"`
	Late      bool   `json:"late"`

	Deadline *ChainDeadline `json:"deadline,omitempty"` // set if it stops verifying before not_after

	SSH bool `json:"ssh,omitempty"` // Name is an SSH login or host
}
