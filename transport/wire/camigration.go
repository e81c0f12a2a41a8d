package wire

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Paths for importing a CA and for replacing a root.
const (
	PathImportCRL  = "/v1/issuers/{name}/crl"
	PathCrossSign  = "/v1/issuers/{name}/cross-sign"
	PathMoveIssuer = "/v1/issuers/{name}/move"

	// PathCertStatusByIssuer is on the public listener. See IssuedBySubject.
	PathCertStatusByIssuer = "/status/issued-by/{issuer}/{serial}"
)

const (
	// MaxCRLBatch is the most entries of one ImportCRL request.
	MaxCRLBatch = 1024
	// MaxPresentedCertificates is the most PEM certificates of one revocation or release.
	MaxPresentedCertificates = 100
)

// IssuedBySubject returns the subject of a status answer about a certificate with any serial
// number. issuerHash is the SHA-256 of one of these:
//   - The whole DER of a stored or imported certificate.
//   - Its DER issuer name. If that leaves several CAs, the status is unknown, without an issuer.
//   - That name followed by the authority key identifier, if several CAs have the name.
//   - The DER SubjectPublicKeyInfo of its signer, which may be an external CA whose CRL was imported.
//     The status is unknown unless that key has revoked or held the serial number, or is distrusted.
func IssuedBySubject(issuerHash [sha256.Size]byte, serial lifecycle.RawSerial) string {
	return "issued-by/" + hex.EncodeToString(issuerHash[:]) + "/" + string(serial)
}

// ImportedCRL identifies a CRL that a CA signed outside the cluster. The client must have verified
// its signature, and that it is a full CRL.
type ImportedCRL struct {
	SHA256     []byte `json:"sha256"` // of the DER encoding
	Number     uint64 `json:"number"` // 0 if it has none; the cluster's CRLs continue above it
	ThisUpdate Time   `json:"this_update"`
	Entries    uint64 `json:"entries"`
}

// CRLEntry is one revocation on an imported CRL.
type CRLEntry struct {
	Serial       lifecycle.RawSerial `json:"serial"` // content octets of the DER integer, in lower-case hex
	RevokedAt    Time                `json:"revoked_at"`
	Reason       lifecycle.Reason    `json:"reason"`
	InvalidityAt Time                `json:"invalidity_at,omitzero"`
}

// ImportCRL uploads consecutive entries of an imported CA's CRL. The CA signs nothing until all
// entries of its first CRL have arrived.
type ImportCRL struct {
	CRL     ImportedCRL `json:"crl"`
	Offset  uint64      `json:"offset,omitempty"` // position of the first entry on the CRL
	Entries []CRLEntry  `json:"entries,omitempty"`
	Part    *CRLPart    `json:"part,omitempty"`
}

// CRLPart is a range of bytes of a DER-encoded CRL. If ImportedCA.NeedsCRLFile is set, send all
// parts in order, in requests without entries, before the first entry.
type CRLPart struct {
	Offset uint64 `json:"offset"`
	Data   []byte `json:"data"`
	Last   bool   `json:"last"`
}

// ImportedCA describes the CA that an issuer was created from.
type ImportedCA struct {
	PEM            string       `json:"pem"`             // the certificate as it was imported
	CRL            *ImportedCRL `json:"crl"`             // null if it had none
	MissingEntries uint64       `json:"missing_entries"` // of that CRL, still to be uploaded
	NeedsCRLFile   bool         `json:"needs_crl_file"`  // the import was approved, so the leader verifies that CRL
}

// CrossSign has another root certify the root in the path.
type CrossSign struct {
	By      string `json:"by"`
	Comment string `json:"comment,omitempty"` // the reason, for approvers
}

// MoveIssuer gives an intermediate CA another parent.
type MoveIssuer struct {
	Parent  string `json:"parent"`
	Comment string `json:"comment,omitempty"` // the reason, for approvers
}

// CrossCertificate is a certificate for a root's key from another root.
type CrossCertificate struct {
	Version    uint64          `json:"version"` // of the root that is its subject
	By         string          `json:"by"`
	Serial     string          `json:"serial,omitempty"` // empty until it is issued
	NotAfter   Time            `json:"not_after,omitzero"`
	Revocation *CertRevocation `json:"revocation,omitempty"`
	PEM        string          `json:"pem,omitempty"`
}
