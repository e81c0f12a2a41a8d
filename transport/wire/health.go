package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// PathRenewalInfo returns a RenewalInfo. The name is a serial number.
const PathRenewalInfo = "/v1/certificates/{name}/renewal"

// These filter a list of certificates by their ChainDeadline or, without one, by their expiry.
const (
	QueryEndsAfter  = "ends_after"
	QueryEndsBefore = "ends_before"
)

// ChainDeadline is when verifiers that check CRLs start rejecting an unexpired certificate
// because of a CA in its chain.
type ChainDeadline struct {
	At     Time   `json:"at"`
	Passed bool   `json:"passed"`
	Cause  string `json:"cause"` // ca_revoked, ca_withdrawn, ca_key_lost, ca_expired, ca_limits or crl_overdue
	Detail string `json:"detail"`
	// OriginalChain is set if the cause is in the chain that was delivered with the certificate,
	// and the issuer has another chain now.
	OriginalChain bool `json:"original_chain,omitempty"`
}

// RenewalInfo reports whether a certificate must be renewed ahead of its regular schedule.
type RenewalInfo struct {
	Serial       string         `json:"serial"`
	Deadline     *ChainDeadline `json:"deadline,omitempty"`
	RenewEarlyAt Time           `json:"renew_early_at"` // null if an early renewal is unnecessary or would not help
	// RevocationReason is set if the certificate itself is revoked or on hold.
	RevocationReason lifecycle.Reason `json:"revocation_reason,omitempty"`
	// WaitReason is set while the issuer cannot issue a certificate that verifies for longer, because its
	// chain expires. A scheduled renewal should wait, and check again.
	WaitReason string `json:"wait_reason,omitempty"`
}

// CAHealth describes one CA key of an issuer, as the responding node sees it.
type CAHealth struct {
	KID      string         `json:"kid"`
	Version  uint64         `json:"version"`
	Chain    []ChainLink    `json:"chain"` // this CA first; CAs outside the cluster are omitted
	Holders  []Holder       `json:"holders"`
	Revoked  bool           `json:"revoked"`
	InUse    bool           `json:"in_use"` // verifiers need its CRL
	CRL      CRLHealth      `json:"crl"`
	Deadline *ChainDeadline `json:"deadline,omitempty"`

	External []ExternalLink `json:"external,omitempty"` // continues Chain; the root last

	// EarlierExpiry is when a certificate expires that this root had before it was re-signed.
	EarlierExpiry Time `json:"earlier_expiry,omitzero"`
}

// ExternalLink is a CA outside the cluster, such as an offline root.
type ExternalLink struct {
	Subject       string                     `json:"subject"` // common name
	NotAfter      Time                       `json:"not_after"`
	Constraints   *lifecycle.NameConstraints `json:"name_constraints,omitempty"`
	CRLNextUpdate Time                       `json:"crl_next_update"` // null if no CRL of it was imported
}

// ChainLink is one CA certificate of a chain.
type ChainLink struct {
	Issuer   string `json:"issuer"`
	KID      string `json:"kid"`
	Subject  string `json:"subject"` // common name
	NotAfter Time   `json:"not_after"`

	Constraints *lifecycle.NameConstraints `json:"name_constraints,omitempty"` // in the certificate
}

// Holder is a node that has, or had, a private key.
type Holder struct {
	Node  string `json:"node"`
	State string `json:"state"` // running, unreachable, given_up, keystore_failed, drained, quarantined, sealed, not_signer, missing, retired or removed
}

// CRLHealth describes the CRL that the responding node serves. The times are null before the first.
type CRLHealth struct {
	SignedAt   Time `json:"signed_at"`
	NextUpdate Time `json:"next_update"`
	Blocked    bool `json:"blocked"` // no running node can sign the next one
	Overdue    bool `json:"overdue"`
	Expired    bool `json:"expired"`
	Outdated   bool `json:"outdated"` // it lacks a committed revocation or release
	Missing    bool `json:"missing"`  // it was signed, but the responding node has no copy
}

// AwaitsCRL reports whether the operation is committed but missing from a CRL.
func (o *Operation) AwaitsCRL() bool { return o.Published != nil && o.Published.Pending }

// Unverifiable is the status of an unrevoked, unexpired certificate whose ChainDeadline has passed. Unlike
// a revocation, this can end.
const Unverifiable = "unverifiable"

// Status returns a certificate's status as verifiers see it. d may be nil.
func (d *ChainDeadline) Status(recorded string) string {
	if recorded == Good && d != nil && d.Passed {
		return Unverifiable
	}
	return recorded
}

// Unrevoked reports whether the filter CertificateUnrevoked selects the certificate.
func (c *Certificate) Unrevoked() bool { return c.Status == Good || c.Status == Unverifiable }

// End returns when the certificate stops verifying.
func (c *Certificate) End() Time {
	if c.Deadline != nil {
		return c.Deadline.At
	}
	return c.NotAfter
}
