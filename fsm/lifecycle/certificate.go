package lifecycle

import (
	"bytes"
	"slices"
)

// CertState is the state of a certificate. Expiry is no state, because NotAfter shows it. The
// zero value is invalid.
type CertState uint8

const (
	CertIntent  CertState = iota + 1 // serial number and TBS hash are recorded; it may have been signed, and counts as issued
	CertIssued                       // signed and recorded: its requester may get it
	CertHeld                         // on the CRL with certificateHold; it can be released
	CertRevoked                      // on the CRL for good
)

// CertStates lists every valid state.
var CertStates = []CertState{CertIntent, CertIssued, CertHeld, CertRevoked}

var certStateNames = []string{"invalid", "intent", "issued", "held", "revoked"}

func (s CertState) String() string { return nameOf(s, certStateNames) }

// MarshalText returns the name that users see.
func (s CertState) MarshalText() ([]byte, error) {
	return marshalName("certificate state", s, certStateNames)
}

// UnmarshalText accepts exactly the names of MarshalText.
func (s *CertState) UnmarshalText(b []byte) error {
	return unmarshalName("certificate state", s, certStateNames, b)
}

// CertRevocation says why, when and by whom a certificate was revoked.
type CertRevocation struct {
	Reason       Reason  `cbor:"1,keyasint" json:"reason"`
	At           Instant `cbor:"2,keyasint" json:"at"` // revocationDate
	By           string  `cbor:"3,keyasint" json:"by"`
	InvalidityAt Instant `cbor:"4,keyasint,omitempty" json:"invalidity_at,omitempty"` // RFC 5280 section 5.3.2; 0 = none
	Comment      string  `cbor:"5,keyasint,omitempty" json:"comment,omitempty"`
	Index        uint64  `cbor:"6,keyasint" json:"index"`
	Unrecorded   bool    `cbor:"7,keyasint,omitempty" json:"unrecorded,omitempty"` // its record came too late or never: nobody got it

	Scope CompromiseScope `cbor:"8,keyasint,omitempty" json:"scope,omitempty"` // from Format 5 on

	// FirstIndex is the entry of the hold or revocation that this one has replaced. From Format 7 on.
	FirstIndex uint64 `cbor:"20,keyasint,omitempty" json:"-"`
}

// ListedAfter reports whether the certificate was put on the revocation list after a key's revocation. It
// also compares the times, because before format 7, a change of the reason replaced the index.
func (r *CertRevocation) ListedAfter(key *Revocation) bool {
	return r.ListedIndex() > key.Index && r.At >= key.At
}

// ListedIndex returns the entry that put the certificate on the revocation list. A verifier that rejects
// the certificate need not have any later entry.
func (r *CertRevocation) ListedIndex() uint64 {
	if r.FirstIndex != 0 {
		return r.FirstIndex
	}
	return r.Index
}

// Certificate describes a certificate that an instance of an issuer has signed or may have
// signed. The certificate itself (DER) is stored in another table.
type Certificate struct {
	Rev         uint64          `cbor:"1,keyasint"`
	Serial      Serial          `cbor:"2,keyasint"`
	Issuer      KeyID           `cbor:"3,keyasint"`
	IssuerKID   string          `cbor:"4,keyasint"`
	Version     uint64          `cbor:"-"` // of the issuer; derived from the kid when the row is read
	Node        NodeID          `cbor:"-"` // as above
	Profile     string          `cbor:"5,keyasint"`
	ProfileHash []byte          `cbor:"6,keyasint"` // SHA-256 of the profile that was used
	TBSHash     []byte          `cbor:"7,keyasint"` // SHA-256 of the TBSCertificate
	State       CertState       `cbor:"8,keyasint"`
	Subject     string          `cbor:"9,keyasint,omitempty"` // common name
	DNS         []string        `cbor:"10,keyasint,omitempty"`
	IPs         []string        `cbor:"11,keyasint,omitempty"`
	URIs        []string        `cbor:"12,keyasint,omitempty"`
	Emails      []string        `cbor:"13,keyasint,omitempty"`
	NotBefore   Instant         `cbor:"14,keyasint"`
	NotAfter    Instant         `cbor:"15,keyasint"`
	Requester   string          `cbor:"16,keyasint"`
	RequestID   string          `cbor:"17,keyasint,omitempty"`
	SPKIHash    []byte          `cbor:"18,keyasint"` // SHA-256 of the subject's SubjectPublicKeyInfo
	IntentAt    Instant         `cbor:"19,keyasint"`
	DeadlineAt  Instant         `cbor:"20,keyasint,omitempty"` // when the announcement expires; 0 once the certificate is recorded
	IssuedAt    Instant         `cbor:"21,keyasint,omitempty"`
	Index       uint64          `cbor:"22,keyasint,omitempty"` // the entry that recorded it or, before that, the one that announced it
	Revocation  *CertRevocation `cbor:"23,keyasint,omitempty"`
	Replaces    *Serial         `cbor:"24,keyasint,omitempty"` // the certificate that it renews
	TokenID     string          `cbor:"26,keyasint,omitempty"` // of the requester, until it is recorded
	ByReplaced  bool            `cbor:"27,keyasint,omitempty"` // it was requested with the key of the certificate that it replaces
	ReplacedBy  *Serial         `cbor:"25,keyasint,omitempty"`
	Admission   Admission       `cbor:"28,keyasint,omitzero"`  // of the requester, until it is recorded
	Logins      []string        `cbor:"29,keyasint,omitempty"` // of an SSH certificate for a person: the accounts that it opens
	Hosts       []string        `cbor:"30,keyasint,omitempty"` // of an SSH certificate for a host: its names and addresses
	Instance    string          `cbor:"31,keyasint,omitempty"` // kid of the cluster's own instance that it is for; the cluster renews it
	Account     string          `cbor:"32,keyasint,omitempty"` // id of the ACME account that ordered it or, if ByReplaced, its predecessor; from Format 5 on
	Signer      NodeID          `cbor:"33,keyasint,omitempty"` // the stored form of Node if the CA key is shared; from Format 5 on

	// From Format 5 on.
	DN   string   `cbor:"34,keyasint,omitempty"` // the whole subject, if it has more than a common name
	UPNs []string `cbor:"35,keyasint,omitempty"`
	CA   bool     `cbor:"36,keyasint,omitempty"` // a subordinate CA for a key outside the cluster

	// Sources omits what the other fields imply; see state.View.SourcesOf. From Format 6 on.
	Sources []Source `cbor:"37,keyasint,omitempty"`

	// KeySince is when an earlier certificate first had the same key, which outlasts the archiving
	// of that certificate. It is 0 if that is not recorded; see state.View.KeySince. From Format 6 on.
	KeySince Instant `cbor:"38,keyasint,omitempty"`

	// Person requested it as Requester, and must log in to renew it. From Format 6 on.
	Person PersonID `cbor:"39,keyasint,omitempty"`
	// PersonSub identifies Person. From Format 7 on.
	PersonSub PersonSub `cbor:"40,keyasint,omitempty"`

	// WasHeld is set by the release of a hold: an old revocation list may contain it. From Format 7 on.
	WasHeld bool `cbor:"41,keyasint,omitempty"`

	// SourceBinding covers Sources, Account and the person. From Format 8 on.
	SourceBinding SourceBinding `cbor:"42,keyasint,omitempty" json:",omitempty"`

	// Test marks a certificate for the TestIdentity of the consumer in Requester. From Format 9 on.
	Test bool `cbor:"43,keyasint,omitempty" json:",omitempty"`
	// OfferedIndex is the entry from which on probes are given a test certificate that the cluster will
	// revoke. It is 0 before that, and for a control. From Format 9 on.
	OfferedIndex uint64 `cbor:"44,keyasint,omitempty" json:",omitempty"`
	// TestUse is unknown for a test certificate whose record never arrived. From Format 9 on.
	TestUse TestUse `cbor:"45,keyasint,omitempty" json:",omitempty"`

	// Series is the first certificate of a renewal's series or, if the series began before Format 10, its
	// last one from before then. That certificate may be archived. From Format 10 on.
	Series *Serial `cbor:"46,keyasint,omitempty" json:",omitempty"`
	// CredentialIndex is, if ByReplaced, the Index of the nearest predecessor that a credential obtained. It
	// is 0 if that is unknown. From Format 10 on.
	CredentialIndex uint64 `cbor:"47,keyasint,omitempty" json:",omitempty"`
}

// UnusedBefore returns a log index before which no verifier can have seen the certificate. A verifier
// that caches statuses therefore has a newer entry for it than for anything revoked before that index.
func (c *Certificate) UnusedBefore() uint64 {
	if c.Test {
		return c.OfferedIndex
	}
	return c.Index
}

// SourceBinding is the result of comparing a certificate's recorded credential and person with its
// serial number, which the CA has signed. The values are stored and never change.
type SourceBinding uint8

// Values of SourceBinding.
const (
	SourceUnbound SourceBinding = iota // it predates Format 8, or was renewed with the key of an unbound certificate
	SourceBound                        // the record is what the issuing node sent
	SourceAltered                      // the record was altered, so the real credential and person are unknown
)

// SSH reports whether it is an SSH certificate. Such a certificate always has logins or
// hosts.
func (c *Certificate) SSH() bool { return len(c.Logins)+len(c.Hosts) > 0 }

// RenewAfter returns when a certificate should be renewed: after two thirds of its lifetime.
func RenewAfter(notBefore, notAfter Instant) Instant { return notBefore + (notAfter-notBefore)*2/3 }

// oneOff is the lifetime below which a certificate may have been made for a single use.
const oneOff = 7 * Day

// Late reports whether somebody should have renewed the certificate already. That excludes
// certificates that live for days only and renewed none, because they may be for a single
// use, and CA certificates, which are renewed with their instances.
func (c *Certificate) Late(now Instant) bool {
	lasting := c.Replaces != nil || c.NotAfter-c.NotBefore >= Instant(oneOff)
	return c.ToRenew() && lasting && RenewAfter(c.NotBefore, c.NotAfter) <= now && now <= c.NotAfter
}

// LateAfterExpiry is how long a certificate that was not renewed is still reported after its expiry,
// because a server may still present it.
const LateAfterExpiry = 7 * Day

// Dismisses reports whether a revocation for this reason is accepted for an unrenewed certificate that has
// expired at notAfter. It records that the certificate is no longer needed, which ends the reports about it.
func (r Reason) Dismisses(notAfter, now Instant) bool {
	return r != CertificateHold && !r.IsCompromise() && now <= notAfter.Add(LateAfterExpiry)
}

// ToRenew reports whether somebody has to renew the certificate if it is still needed.
func (c *Certificate) ToRenew() bool {
	return c.State == CertIssued && c.ReplacedBy == nil && c.Profile != ProfileCA && c.Profile != ProfileOCSP && c.Instance == "" && !c.NodeTLS() && !c.Test
}

// Names returns the names that a verifier may match, including the common name, each once and
// in lower case as in the index.
func (c *Certificate) Names() []string {
	return IndexNames(c.Subject, c.DNS, c.IPs, c.URIs, c.Emails, c.UPNs, c.Logins, c.Hosts)
}

// IsLive reports whether a verifier could accept the certificate at an instant: it was
// issued, or may have been, it is not revoked, and it has not expired.
func (c *Certificate) IsLive(now Instant) bool {
	return (c.State == CertIntent || c.State == CertIssued) && now <= c.NotAfter
}

// Backdate is how far the start of certificates, CRLs and OCSP answers is in the past, so
// that verifiers with a slow clock accept them at once.
const Backdate = 5 * Minute

// ExpiryWarning is how long before its expiry a certificate is reported.
const ExpiryWarning = 7 * Day

// CertMark is a position in the order in which certificates expire.
type CertMark struct {
	NotAfter Instant `cbor:"1,keyasint"`
	Serial   Serial  `cbor:"2,keyasint"`
}

// Before reports whether m is before other.
func (m CertMark) Before(other CertMark) bool {
	if m.NotAfter != other.NotAfter {
		return m.NotAfter < other.NotAfter
	}
	return bytes.Compare(m.Serial[:], other.Serial[:]) < 0
}

// NeedsWarning reports whether to warn before the certificate expires: if it has no
// successor, and lives longer than the warning time. The cluster renews its responder
// certificates itself, and ssh sign does not link an SSH certificate to the one it replaces.
func (c *Certificate) NeedsWarning() bool {
	return c.State == CertIssued && !c.SSH() && !c.Test && c.ReplacedBy == nil && c.Profile != ProfileOCSP && c.Instance == "" && c.NotAfter-c.NotBefore > Instant(2*ExpiryWarning)
}

// IndexNames returns names as in the index of certificates.
func IndexNames(subject string, lists ...[]string) (out []string) {
	add := func(name string) {
		if name = IndexName(name); name != "" && !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	add(subject)
	for _, l := range lists {
		for _, n := range l {
			add(n)
		}
	}
	return out
}

// IndexName returns a name as in the index of certificates: with ASCII letters in lower case.
// Other characters stay, because host names in certificates are ASCII, and Unicode's rules
// for lower case differ between versions.
func IndexName(s string) string {
	for i := 0; i < len(s); i++ {
		if 'A' <= s[i] && s[i] <= 'Z' {
			b := []byte(s)
			for ; i < len(b); i++ {
				if 'A' <= b[i] && b[i] <= 'Z' {
					b[i] += 'a' - 'A'
				}
			}
			return string(b)
		}
	}
	return s
}

// CertTally counts the certificates of one instance of an issuer.
type CertTally struct {
	Rev       uint64 `cbor:"1,keyasint"`
	KID       string `cbor:"2,keyasint"`
	Intents   uint64 `cbor:"3,keyasint,omitempty"` // currently open
	Issued    uint64 `cbor:"4,keyasint,omitempty"` // in total, including revoked ones
	Revoked   uint64 `cbor:"5,keyasint,omitempty"` // in total, without held ones
	Held      uint64 `cbor:"6,keyasint,omitempty"` // currently on hold
	Abandoned uint64 `cbor:"7,keyasint,omitempty"` // announced and not recorded in time; included in Revoked
	OnCRL     uint64 `cbor:"8,keyasint,omitempty"` // entries in its next CRL

	// IssuedIndex is the last entry that recorded a certificate, and RevokedIndex the last
	// that revoked or released one. An answer from a state at or after both is still correct.
	IssuedIndex  uint64 `cbor:"9,keyasint,omitempty"`
	RevokedIndex uint64 `cbor:"10,keyasint,omitempty"`

	// LastNotAfter is the latest expiry of all announced certificates, including CA
	// certificates below this one and excluding those of OCSP responders. Until then somebody
	// needs the CRL.
	LastNotAfter Instant `cbor:"11,keyasint,omitempty"`

	// Lasting says that some of them are for signatures that are verified after their expiry
	// (SignsForLater). Those stay on the CRL as long as the CA certificate is valid.
	// PrunedUntil is the latest expiry of a certificate that was removed from the CRL: every
	// revoked one that expires later is on it. Both are maintained from Format 4 on.
	Lasting     bool    `cbor:"12,keyasint,omitempty"`
	PrunedUntil Instant `cbor:"13,keyasint,omitempty"`

	// CRLOffset stands in for the number of an imported CRL that a recovery lost. From Format 5 on.
	CRLOffset uint64 `cbor:"14,keyasint,omitempty"`
	// LostCRLNumber is the highest number that is known to have been used by a lost entry.
	LostCRLNumber uint64 `cbor:"15,keyasint,omitempty"`

	// UnstoredUntil is an upper bound on the expiry of certificates from profiles with
	// store = false. LastNotAfter includes it, and the counts do not. From Format 5 on.
	UnstoredUntil Instant `cbor:"20,keyasint,omitempty"`
	// UnstoredValidity is an upper bound on their lifetime.
	UnstoredValidity Milliseconds `cbor:"21,keyasint,omitempty"`

	// ImportedIndex is the last entry that imported a certificate. From Format 6 on.
	ImportedIndex uint64 `cbor:"22,keyasint,omitempty"`

	// HasTests means that the key has signed a test certificate. Only OnCRL, Intents and the two indexes
	// above count those. The next fields are maintained from then on. From Format 9 on.
	HasTests         bool   `cbor:"23,keyasint,omitempty" json:",omitempty"`
	RealRevokedIndex uint64 `cbor:"24,keyasint,omitempty" json:",omitempty"` // read it with LastRealChange
	CompromiseIndex  uint64 `cbor:"25,keyasint,omitempty" json:",omitempty"` // the last entry that revoked a certificate as compromised
}

// HasUnstored reports whether an unstored certificate may be valid at now.
func (t *CertTally) HasUnstored(now Instant) bool {
	return t.UnstoredUntil != 0 && now <= t.UnstoredUntil
}

// MatchGlob reports whether s matches a pattern, in which '*' matches any characters or none.
func MatchGlob(pattern, s string) bool { return match(pattern, s) }
