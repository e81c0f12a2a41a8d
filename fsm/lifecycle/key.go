package lifecycle

// Label is one name and value of a key. Labels are sorted by name.
type Label struct {
	Name  string `cbor:"1,keyasint" json:"name"`
	Value string `cbor:"2,keyasint" json:"value"`
}

// Origin says who created something, when, and with which request.
type Origin struct {
	At        Instant `cbor:"1,keyasint" json:"at"`
	By        string  `cbor:"2,keyasint" json:"by"`
	RequestID string  `cbor:"3,keyasint,omitempty" json:"request_id"`
	Index     uint64  `cbor:"4,keyasint" json:"index"`

	Approvals []Consent `cbor:"5,keyasint,omitempty" json:"approvals,omitempty"` // of the proposal that carried it out
}

// Consent says who approved a change, and when. The proposal has the signature.
type Consent struct {
	By string  `cbor:"1,keyasint" json:"by"`
	At Instant `cbor:"2,keyasint" json:"at"`
}

// Key is a signing key, identified by its name.
type Key struct {
	Rev           uint64    `cbor:"1,keyasint"`
	ID            KeyID     `cbor:"2,keyasint"`
	Purpose       Purpose   `cbor:"3,keyasint"`
	Alg           Algorithm `cbor:"4,keyasint"` // of the version that was activated last; see ForVersion
	Bits          int       `cbor:"5,keyasint,omitempty"`
	Custody       Custody   `cbor:"6,keyasint"`
	Node          NodeID    `cbor:"7,keyasint,omitempty"` // for singleton custody only
	Owner         string    `cbor:"8,keyasint"`
	Reason        string    `cbor:"9,keyasint"` // business reason
	ConfirmBy     Instant   `cbor:"10,keyasint,omitempty"`
	Labels        []Label   `cbor:"11,keyasint,omitempty"`
	Policy        Policy    `cbor:"12,keyasint"`
	PolicyVersion uint64    `cbor:"13,keyasint"`
	Active        uint64    `cbor:"14,keyasint,omitempty"` // number of the active version, 0 = none
	Newest        uint64    `cbor:"15,keyasint"`           // number of the newest version
	Created       Origin    `cbor:"16,keyasint"`
	Pause         *Pause    `cbor:"20,keyasint,omitempty"` // nil = the automatic steps of the rotation continue
	StrictAt      Instant   `cbor:"21,keyasint,omitempty"` // since when the policy requires a record of each signature; 0 = it does not, or the start is unknown
	Issuer        KeyID     `cbor:"22,keyasint,omitempty"` // gives each instance a certificate; "" = they have none

	Sharing *Sharing `cbor:"23,keyasint,omitempty"` // for new versions; set exactly if Custody is Shared

	// Algorithms is empty if all versions have Alg and Bits. It is ordered by version. From Format 6 on.
	Algorithms []VersionAlgorithm `cbor:"24,keyasint,omitempty"`
	// Digests is set while the key has moved to an algorithm that cannot sign digests. From Format 6 on.
	Digests *DigestPolicy `cbor:"25,keyasint,omitempty"`

	// EraseEnabledAt is since when the policy has EraseSuperseded, or 0. From Format 8 on.
	EraseEnabledAt Instant `cbor:"26,keyasint,omitempty" json:",omitempty"`

	// DeclinedSharing is set if the key's creator chose distributed or singleton custody for a key that
	// verifiers pin. From Format 10 on.
	DeclinedSharing bool `cbor:"27,keyasint,omitempty" json:",omitempty"`
}

// Revocation says why a version or instance must not be trusted, and since when.
type Revocation struct {
	Reason           Reason  `cbor:"1,keyasint" json:"reason"`
	At               Instant `cbor:"2,keyasint" json:"at"`
	By               string  `cbor:"3,keyasint" json:"by"`
	CompromisedSince Instant `cbor:"4,keyasint,omitempty" json:"compromised_since,omitempty"`
	Comment          string  `cbor:"5,keyasint,omitempty" json:"comment,omitempty"`
	Index            uint64  `cbor:"6,keyasint" json:"index"`
	FencedAt         Instant `cbor:"7,keyasint,omitempty" json:"fenced_at,omitempty"`  // 0 = its fence is not complete
	SettledAt        Instant `cbor:"8,keyasint,omitempty" json:"settled_at,omitempty"` // 0 = signatures may still be on their way
}

// Version is one version of a Key.
type Version struct {
	Rev           uint64      `cbor:"1,keyasint"`
	Key           KeyID       `cbor:"2,keyasint"`
	Number        uint64      `cbor:"3,keyasint"`
	State         State       `cbor:"4,keyasint"`
	SuspendedFrom State       `cbor:"5,keyasint,omitempty"`
	SinceAt       Instant     `cbor:"6,keyasint"` // when it entered State
	Created       Origin      `cbor:"7,keyasint"`
	PublishedAt   Instant     `cbor:"8,keyasint,omitempty"`
	ActivatedAt   Instant     `cbor:"9,keyasint,omitempty"`
	DeactivatedAt Instant     `cbor:"10,keyasint,omitempty"`
	Withdrawn     bool        `cbor:"11,keyasint,omitempty"` // removed from the trust set after its verify window
	Distrusted    bool        `cbor:"12,keyasint,omitempty"` // removed from the trust set by `key revoke --distrust`
	Revocation    *Revocation `cbor:"13,keyasint,omitempty"`
	DestroyAt     Instant     `cbor:"14,keyasint,omitempty"` // destruction was ordered, not before this time
	Erasing       bool        `cbor:"15,keyasint,omitempty"` // nodes may erase their instances
	Skipped       []Skip      `cbor:"16,keyasint,omitempty"` // gates that were opened before their conditions were met
	RolledBackAt  Instant     `cbor:"17,keyasint,omitempty"` // when it was given up before it had signed
	NotedAt       Instant     `cbor:"19,keyasint,omitempty"` // when a rotation that waits for somebody was last reported
	Kept          bool        `cbor:"18,keyasint,omitempty"` // its destruction was cancelled, so the rotation does not order it again
	Emergency     bool        `cbor:"20,keyasint,omitempty"` // made by an emergency replacement, without lead and confirmations
	WithdrawnAt   Instant     `cbor:"21,keyasint,omitempty"` // when it was withdrawn from the trust set; from Format 4 on

	Shared *SharedVersion `cbor:"22,keyasint,omitempty"` // nil = each instance has its own key pair

	// VerifyOnlyAt is when Policy.EraseSuperseded ordered the nodes to erase the private keys. Unlike
	// Erasing, it affects neither the state nor the trust set, and it stays set. From Format 8 on.
	VerifyOnlyAt Instant `cbor:"23,keyasint,omitempty" json:",omitempty"`

	// StopsCertifying is set when DeactivateVersion stops a root's version, which unlike a rotation
	// also ends its certification of CAs. From Format 10 on.
	StopsCertifying bool `cbor:"24,keyasint,omitempty" json:",omitempty"`
}

// ErasesKeys reports whether nodes must erase their private keys of the version.
func (v *Version) ErasesKeys() bool { return v.Erasing || v.VerifyOnlyAt != 0 }

// Instance is the key pair of a Version in the HSM partition of one node.
type Instance struct {
	Rev         uint64      `cbor:"1,keyasint"`
	Key         KeyID       `cbor:"2,keyasint"`
	Version     uint64      `cbor:"3,keyasint"`
	Node        NodeID      `cbor:"4,keyasint"`
	CKAID       CKAID       `cbor:"5,keyasint"`
	Condition   Condition   `cbor:"6,keyasint"`
	IntentAt    Instant     `cbor:"7,keyasint"`
	SPKI        []byte      `cbor:"8,keyasint,omitempty"` // DER SubjectPublicKeyInfo
	KID         string      `cbor:"9,keyasint,omitempty"` // RFC 7638 SHA-256 thumbprint, base64url
	Driver      string      `cbor:"10,keyasint,omitempty"`
	Attributes  []string    `cbor:"11,keyasint,omitempty"` // PKCS#11 attributes as the device reports them, "CKA_SENSITIVE=true", sorted
	ReadyAt     Instant     `cbor:"12,keyasint,omitempty"`
	PublishedAt Instant     `cbor:"13,keyasint,omitempty"` // when it joined the trust set
	AdmittedAt  Instant     `cbor:"14,keyasint,omitempty"` // since when it may sign, after its lead
	Revocation  *Revocation `cbor:"15,keyasint,omitempty"`
	Detail      string      `cbor:"16,keyasint,omitempty"` // from the last report of its node
	ErasedAt    Instant     `cbor:"17,keyasint,omitempty"`

	Certificate *InstanceCertificate `cbor:"18,keyasint,omitempty"` // the newest that the key's issuer gave it

	// Retained is set on a CA key pair that was revoked for a routine reason. Its Condition is then Lost,
	// so it issues nothing, but its node still signs CRLs and OCSP responder certificates with it. The
	// value is Ready while the node has the private key, and otherwise Lost. From Format 10 on.
	Retained Condition `cbor:"19,keyasint,omitempty" json:",omitempty"`
}

// IsRetained reports whether the instance is revoked, but still responsible for a CRL.
func (i *Instance) IsRetained() bool { return i.Condition == Lost && i.Retained != 0 }

// StoreCondition returns the condition of the private key in the node's key store. It differs from
// Condition only for a retained instance.
func (i *Instance) StoreCondition() Condition {
	if i.IsRetained() {
		return i.Retained
	}
	return i.Condition
}

// InstanceCertificate is the certificate of an instance that signs code or timestamps.
type InstanceCertificate struct {
	Serial     Serial          `cbor:"1,keyasint"`
	IssuerKID  string          `cbor:"2,keyasint"` // of the instance that signed it
	DER        []byte          `cbor:"3,keyasint"`
	NotBefore  Instant         `cbor:"4,keyasint"`
	NotAfter   Instant         `cbor:"5,keyasint"`
	Revocation *CertRevocation `cbor:"6,keyasint,omitempty"`
}

// Imported reports whether the certificate came with the key. It then has no Serial or IssuerKID,
// and the cluster never renews it.
func (c *InstanceCertificate) Imported() bool { return c.IssuerKID == "" }

// Certified reports whether the instance has a certificate that is valid now.
func (i *Instance) Certified(now Instant) bool {
	c := i.Certificate
	return c != nil && c.Revocation == nil && now <= c.NotAfter
}

// IsErased reports whether the node has erased the private key. In a verify-only version, a compromised
// instance keeps the condition InstanceBad, which is what excludes it from the trust set.
func (i *Instance) IsErased() bool { return i.Condition == Erased || i.ErasedAt != 0 }

// VerifyOnly reports whether the instance is erased, but can still be revoked. v is its version.
func (i *Instance) VerifyOnly(v *Version) bool {
	return i.Condition == Erased && i.KID != "" && v.VerifyOnlyAt != 0 && v.State != Destroyed
}

// Inheritable reports whether another node that has the key store of a removed one may take
// over the instance. That is possible if the instance was lost only because its node was
// removed, or is retained. v is its version.
func (i *Instance) Inheritable(v *Version) bool {
	needed := i.Revocation == nil || i.IsRetained()
	return i.Condition == Lost && i.KID != "" && needed && !v.Erasing && v.State != Destroyed
}

// Distrusts reports whether a status answer must say revoked for the version.
func (v *Version) Distrusts() bool {
	return v.State == Compromised || v.State == Destroyed || v.Distrusted
}

// MaxTrustSetBytes is the size of the largest JWK Set that clients read.
const MaxTrustSetBytes = 8 << 20

// InTrustSet reports whether verifiers must accept signatures of the version.
func (v *Version) InTrustSet() bool {
	return v.PublishedAt != 0 && !v.Withdrawn && !v.Distrusts()
}

// LeftTrustSetAt returns since when verifiers need not accept signatures of the version. 0 =
// they must accept them, never had to, or the time is unknown: see WithdrawnAt.
func (v *Version) LeftTrustSetAt() Instant {
	switch {
	case v.PublishedAt == 0 || v.InTrustSet():
		return 0
	case v.WithdrawnAt == 0 && v.RolledBackAt == 0 && v.Revocation != nil:
		return v.Revocation.At
	}
	return max(v.WithdrawnAt, v.RolledBackAt)
}

// InTrustSet reports whether the instance's public key belongs to the trust set. v is its
// version. A lost instance stays in it, because its signatures must still verify.
func (i *Instance) InTrustSet(v *Version) bool {
	return v.InTrustSet() && i.PublishedAt != 0 && i.KID != "" && i.Condition != InstanceBad && i.Condition != Pending
}

// MaySign reports whether the instance may sign for callers. v is its version. Only instances
// in the trust set sign, whatever the other fields say.
func (i *Instance) MaySign(v *Version) bool {
	return v.State.MaySign() && i.Condition == Ready && i.AdmittedAt != 0 && i.InTrustSet(v)
}

// WaitsForLead reports whether the instance was made for a version that others sign with already,
// and signs itself once verifiers have had time to load its public key.
func (i *Instance) WaitsForLead() bool {
	return i.Condition == Ready && i.PublishedAt != 0 && i.AdmittedAt == 0
}

// MayUphold reports whether the version may sign CRLs and certificates of OCSP responders, on
// which its older certificates depend. A version that signs nothing else any more may do so
// as long as it is trusted.
//
// So may a published version that is not active yet, because verifiers load its CRLs before
// it signs its first certificate.
func (v *Version) MayUphold() bool {
	return (v.State == Active || v.State == Deactivated || v.State == PreActivation && v.InTrustSet()) && !v.Distrusts()
}

// MayCertifyCAs reports whether a version of a root may sign the certificates of the cluster's own
// CAs. It continues to do so after a rotation, because verifiers may trust no later version.
func (v *Version) MayCertifyCAs() bool {
	if v.State == Deactivated {
		return v.InTrustSet() && v.Revocation == nil && v.DestroyAt == 0
	}
	return v.State.MaySign()
}

// MayCertifyCAs is the same for an instance. v is its version.
func (i *Instance) MayCertifyCAs(v *Version) bool {
	return v.MayCertifyCAs() && i.Condition == Ready && i.AdmittedAt != 0 && i.InTrustSet(v)
}

// MayIntroduce reports whether the version may sign a certificate request or a root's own
// certificate. It may do so before it is active, because it cannot become active without a CA
// certificate.
func (v *Version) MayIntroduce() bool {
	return v.InTrustSet() && (v.State == PreActivation || v.State == Active || v.State == Deactivated)
}

// MayIntroduce is the same for an instance. v is its version.
func (i *Instance) MayIntroduce(v *Version) bool {
	return v.MayIntroduce() && i.Condition == Ready && i.InTrustSet(v)
}

// MayUphold is the same for an instance. v is its version.
func (i *Instance) MayUphold(v *Version) bool {
	if i.IsRetained() { // it is never admitted after its revocation
		return v.MayUphold() && i.Retained == Ready && (i.AdmittedAt != 0 || i.InTrustSet(v))
	}
	return v.MayUphold() && i.Condition == Ready && (i.AdmittedAt != 0 || v.State == PreActivation && i.InTrustSet(v))
}
