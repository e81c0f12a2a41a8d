package lifecycle

import (
	"fmt"
	"slices"
)

// WithdrawalKind identifies what a Withdrawal took away. The values are stored and never change.
type WithdrawalKind string

// The kinds of withdrawals. Each group lists the fields of Withdrawal that it uses.
const (
	// Key, Version, CreatedAt and PublicKeys.
	VersionRevoked     WithdrawalKind = "version-revoked" // also Reason, InvalidityAt and Distrust
	VersionSuspended   WithdrawalKind = "version-suspended"
	VersionResumed     WithdrawalKind = "version-resumed"
	VersionDeactivated WithdrawalKind = "version-deactivated"
	VersionSuperseded  WithdrawalKind = "version-superseded" // deactivated by a rotation
	VersionRolledBack  WithdrawalKind = "version-rolled-back"
	VersionUnpublished WithdrawalKind = "version-unpublished"
	InstanceRevoked    WithdrawalKind = "instance-revoked" // like VersionRevoked, for Node
	InstanceExposed    WithdrawalKind = "instance-exposed" // Node's copy of a shared key

	// Key and Certificate. They cover X.509 and SSH certificates, with or without a row.
	CertificateRevoked  WithdrawalKind = "certificate-revoked" // a compromise also bans Certificate.KeyHash
	CertificateReleased WithdrawalKind = "certificate-released"
	CRLImported         WithdrawalKind = "crl-imported" // Key, PublicKeys and CRLNumber

	// Key, CRLNumber and CRL.
	ParentCRLImported WithdrawalKind = "parent-crl-imported"

	// Name.
	PrincipalRevoked         WithdrawalKind = "principal-revoked"
	TokenRevoked             WithdrawalKind = "token-revoked" // an API token or an ACME account
	AccountRekeyed           WithdrawalKind = "account-rekeyed"
	AuthorizationDeactivated WithdrawalKind = "authorization-deactivated" // of the ACME account Name
	EnrollmentClosed         WithdrawalKind = "enrollment-closed"         // a consumer's enrollment token was used or replaced
	TestIdentityEnded        WithdrawalKind = "test-identity-ended"       // or lost a name or a key; from format 9 on
	ProviderRemoved          WithdrawalKind = "provider-removed"
	ProposalCanceled         WithdrawalKind = "proposal-canceled"
	ACMESecretRevoked        WithdrawalKind = "acme-secret-revoked"
	SourceRevoked            WithdrawalKind = "source-revoked" // as compromised; Name is the Source

	// Name or Key, and Remaining.
	PrincipalNarrowed WithdrawalKind = "principal-narrowed" // lost roles or credentials
	ProviderNarrowed  WithdrawalKind = "provider-narrowed"
	ProfileNarrowed   WithdrawalKind = "profile-narrowed"
	ProfileDropped    WithdrawalKind = "profile-dropped"
	PolicyNarrowed    WithdrawalKind = "policy-narrowed"
	IssuerNarrowed    WithdrawalKind = "issuer-narrowed"
	ApprovalsChanged  WithdrawalKind = "approvals-changed" // or signed_changes became required
	AlgorithmChanged  WithdrawalKind = "algorithm-changed" // from format 6 on

	// OfflineKeys. Name is OfflineKeysOfKit or OfflineKeysOfBackup. From format 10 on.
	OfflineKeysRemoved WithdrawalKind = "offline-keys-removed"

	// Node. Name is the node's name, or the ID of the seal.
	NodeDrained     WithdrawalKind = "node-drained"
	NodeQuarantined WithdrawalKind = "node-quarantined" // or no longer a signer
	NodeReadmitted  WithdrawalKind = "node-readmitted"
	NodeRemoved     WithdrawalKind = "node-removed" // from format 6 on also Reason, a compromise or CessationOfOperation
	NodeSealed      WithdrawalKind = "node-sealed"
	NodeUnsealed    WithdrawalKind = "node-unsealed"
)

// The subjects of OfflineKeysRemoved.
const (
	OfflineKeysOfKit    = "kit"    // the kit was replaced
	OfflineKeysOfBackup = "backup" // only the setting backup changed
)

// WithdrawalKinds lists every kind.
var WithdrawalKinds = []WithdrawalKind{
	VersionRevoked, VersionSuspended, VersionResumed, VersionDeactivated, VersionSuperseded,
	VersionRolledBack, VersionUnpublished, InstanceRevoked, InstanceExposed,
	CertificateRevoked, CertificateReleased, CRLImported, ParentCRLImported,
	PrincipalRevoked, TokenRevoked, AccountRekeyed, AuthorizationDeactivated, EnrollmentClosed, TestIdentityEnded,
	ProviderRemoved, ProposalCanceled, ACMESecretRevoked, SourceRevoked,
	PrincipalNarrowed, ProviderNarrowed, ProfileNarrowed, ProfileDropped, PolicyNarrowed,
	IssuerNarrowed, ApprovalsChanged, AlgorithmChanged, OfflineKeysRemoved,
	NodeDrained, NodeQuarantined, NodeReadmitted, NodeRemoved, NodeSealed, NodeUnsealed,
}

// Lifts reports whether the kind ends a temporary withdrawal. A record of that kind can cancel
// another record, but is never applied to a state.
func (k WithdrawalKind) Lifts() bool { return k.lifted() != "" }

func (k WithdrawalKind) lifted() WithdrawalKind {
	switch k {
	case VersionResumed:
		return VersionSuspended
	case CertificateReleased:
		return CertificateRevoked
	case NodeReadmitted:
		return NodeQuarantined
	case NodeUnsealed:
		return NodeSealed
	}
	return ""
}

// Withdrawal records that a log entry took trust away from one subject. It contains everything
// needed to do the same to a state that lacks the entry.
type Withdrawal struct {
	Kind WithdrawalKind `cbor:"1,keyasint" json:"kind"`

	// The original entry. These fields do not change when the record is reapplied.
	Epoch uint64  `cbor:"2,keyasint,omitempty" json:"epoch"`
	Index uint64  `cbor:"3,keyasint,omitempty" json:"index"`
	Entry string  `cbor:"4,keyasint,omitempty" json:"entry"` // prefix of its hex SHA-256
	At    Instant `cbor:"5,keyasint,omitempty" json:"at"`
	By    string  `cbor:"6,keyasint,omitempty" json:"by"`

	Key         KeyID                 `cbor:"7,keyasint,omitempty" json:"key,omitempty"`
	Version     uint64                `cbor:"8,keyasint,omitempty" json:"version,omitempty"`
	Node        NodeID                `cbor:"9,keyasint,omitempty" json:"node,omitempty"`
	Name        string                `cbor:"10,keyasint,omitempty" json:"name,omitempty"`
	Certificate *WithdrawnCertificate `cbor:"11,keyasint,omitempty" json:"certificate,omitempty"`
	PublicKeys  []WithdrawnKey        `cbor:"12,keyasint,omitempty" json:"public_keys,omitempty"`

	// CreatedAt distinguishes a version or principal from one that reuses its name after a
	// restore. It is 0 if unknown.
	CreatedAt Instant `cbor:"13,keyasint,omitempty" json:"created_at,omitempty"`

	Reason  Reason `cbor:"14,keyasint,omitempty" json:"reason,omitempty"`
	Comment string `cbor:"15,keyasint,omitempty" json:"comment,omitempty"`

	// RevokedAt is the date that verifiers see. It precedes At if the revocation was imported or
	// escalated. If Kind lifts a withdrawal, it is the date of that withdrawal.
	RevokedAt    Instant `cbor:"16,keyasint,omitempty" json:"revoked_at,omitempty"`
	InvalidityAt Instant `cbor:"17,keyasint,omitempty" json:"invalidity_at,omitempty"`
	Distrust     bool    `cbor:"18,keyasint,omitempty" json:"distrust,omitempty"`
	CRLNumber    uint64  `cbor:"19,keyasint,omitempty" json:"crl_number,omitempty"`

	Remaining *Remaining `cbor:"20,keyasint,omitempty" json:"remaining,omitempty"`

	// Partial marks a record from an older release's evidence file. It has no key hashes, no
	// certificate invalidity date, and only Grants in Remaining.
	Partial bool `cbor:"21,keyasint,omitempty" json:"partial,omitempty"`

	// Deactivated has the ACME authorizations for AuthorizationDeactivated.
	Deactivated []Authorization `cbor:"22,keyasint,omitempty" json:"deactivated,omitempty"`

	// CRL is the DER of the CRL for ParentCRLImported.
	CRL []byte `cbor:"23,keyasint,omitempty" json:"crl,omitempty"`

	// Source describes the credential for SourceRevoked. From Format 8 on.
	Source *SourceDetail `cbor:"24,keyasint,omitempty" json:"source,omitempty"`

	// OfflineKeys has backup recipients, and the hashes of a kit's escrow and recovery keys, for
	// OfflineKeysRemoved. From Format 10 on.
	OfflineKeys []string `cbor:"25,keyasint,omitempty" json:"offline_keys,omitempty"`
}

// WithdrawnKey identifies one public key of a version.
type WithdrawnKey struct {
	KID  string `cbor:"1,keyasint" json:"kid"`
	Hash []byte `cbor:"2,keyasint,omitempty" json:"hash,omitempty"` // SHA-256 of the SPKI

	// ImportedKID is the kid that the key pair kept at its import. From Format 6 on.
	ImportedKID string `cbor:"3,keyasint,omitempty" json:"imported_kid,omitempty"`
}

// WithdrawnCertificate describes a certificate to a state that may have no row for it.
type WithdrawnCertificate struct {
	ID        UntrackedID     `cbor:"1,keyasint" json:"id"`
	NotAfter  Instant         `cbor:"2,keyasint,omitempty" json:"not_after,omitempty"`
	KeyHash   []byte          `cbor:"3,keyasint,omitempty" json:"key_hash,omitempty"` // nil if unknown
	Requester string          `cbor:"4,keyasint,omitempty" json:"requester,omitempty"`
	Scope     CompromiseScope `cbor:"5,keyasint,omitempty" json:"scope,omitempty"`
	SSHKey    []byte          `cbor:"6,keyasint,omitempty" json:"ssh_key,omitempty"`
	SSHKeyID  []byte          `cbor:"7,keyasint,omitempty" json:"ssh_key_id,omitempty"`

	// CA identifies the issuing CA's own certificate. It is nil unless a CA of this cluster signed it.
	CA *UntrackedID `cbor:"8,keyasint,omitempty" json:"ca,omitempty"`

	Person PersonID `cbor:"9,keyasint,omitempty" json:"person_id,omitempty"` // who requested it as Requester
}

// Remaining is what the subject still allowed after it was narrowed. It is an upper bound:
// reapplying the record removes what is not listed and never adds what is.
type Remaining struct {
	Grants     []Grant        `cbor:"1,keyasint,omitempty" json:"grants,omitempty"`
	SSHKeys    []string       `cbor:"2,keyasint,omitempty" json:"ssh_keys,omitempty"`
	Certs      []string       `cbor:"3,keyasint,omitempty" json:"certs,omitempty"`
	Identities []Identity     `cbor:"4,keyasint,omitempty" json:"identities,omitempty"`
	Provider   *IDP           `cbor:"5,keyasint,omitempty" json:"provider,omitempty"`
	Profile    *ProfileTerms  `cbor:"6,keyasint,omitempty" json:"profile,omitempty"`
	Policy     *Policy        `cbor:"7,keyasint,omitempty" json:"policy,omitempty"`
	Issuer     *IssuerTerms   `cbor:"8,keyasint,omitempty" json:"issuer,omitempty"`
	Approvals  []ApprovalRule `cbor:"9,keyasint,omitempty" json:"approvals,omitempty"`

	// SignedChanges is set if the entry switched to signed_changes=required.
	SignedChanges bool `cbor:"10,keyasint,omitempty" json:"signed_changes,omitempty"`
	// SSOOnly is set if the principal could authenticate only with single sign-on.
	SSOOnly bool `cbor:"11,keyasint,omitempty" json:"sso_only,omitempty"`

	// Alg and Bits are the key's new algorithm, for AlgorithmChanged.
	Alg  Algorithm `cbor:"12,keyasint,omitempty" json:"alg,omitempty"`
	Bits int       `cbor:"13,keyasint,omitempty" json:"bits,omitempty"`
}

// Subject names what lost trust, such as "release/3" or a serial number.
func (w *Withdrawal) Subject() string {
	switch {
	case w.Certificate != nil:
		return string(w.Certificate.ID.Serial)
	case w.Version != 0 && w.Node != "":
		return fmt.Sprintf("%s/%d on node %s", w.Key, w.Version, w.Node.Short())
	case w.Version != 0:
		return fmt.Sprintf("%s/%d", w.Key, w.Version)
	case w.Name != "":
		return w.Name
	}
	return string(w.Key)
}

// Target is equal for records that do the same thing to the same subject, and for a record and
// the one that lifts it.
func (w *Withdrawal) Target() string {
	kind := w.Kind
	if kind.Lifts() {
		kind = kind.lifted()
	}
	// Serial numbers that Chancery generates are unique without the CA, which old evidence may omit.
	if c := w.Certificate; c != nil {
		if _, own := SerialOf(c.ID.Serial.Bytes()); !own {
			return string(kind) + " " + c.ID.KID + " " + w.Subject()
		}
	}
	return string(kind) + " " + string(w.Node) + " " + w.Subject()
}

// ID is equal for all copies of a record, in every history of the cluster.
func (w *Withdrawal) ID() string { return fmt.Sprintf("%d %s %s", w.Index, w.Entry, w.Target()) }

// LiftedBy reports whether later, which follows w in the log, ended w.
func (w *Withdrawal) LiftedBy(later *Withdrawal) bool {
	permanent := w.Kind == CertificateRevoked && w.Reason != CertificateHold
	otherSubject := w.CreatedAt != 0 && later.CreatedAt != 0 && w.CreatedAt != later.CreatedAt
	// Target may ignore the CA, but the owner of an imported CA can copy another CA's serial number.
	if a, b := w.Certificate, later.Certificate; a != nil && b != nil && a.ID.KID != "" && b.ID.KID != "" {
		otherSubject = a.ID.KID != b.ID.KID
	}
	return later.Kind.lifted() == w.Kind && !permanent && !otherSubject &&
		w.Target() == later.Target() && w.RevokedAt <= later.RevokedAt
}

// HasImportedKID reports whether reapplying the record reserves an imported kid.
func (w *Withdrawal) HasImportedKID() bool {
	return slices.ContainsFunc(w.PublicKeys, func(k WithdrawnKey) bool { return k.ImportedKID != "" })
}

// BlocksVersion reports whether the version's key pairs must not be recovered from key stores.
func (w *Withdrawal) BlocksVersion() bool {
	return slices.Contains([]WithdrawalKind{VersionRevoked, VersionSuspended}, w.Kind) ||
		w.Kind == InstanceRevoked && (w.Distrust || w.Reason.IsCompromise())
}

// String describes the withdrawal in one line.
func (w *Withdrawal) String() string {
	return fmt.Sprintf("%s %s, at %s by %s", w.Kind, w.Subject(), w.At, w.By)
}
