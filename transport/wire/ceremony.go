package wire

import (
	"encoding/hex"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Paths for offline ceremonies.
const (
	PathCeremony        = "/v1/ceremony"
	PathImportParentCRL = "/v1/issuers/{name}/parent-crl"
)

// ParentCRLPath returns the public path of the CRL of an external CA with that subject key identifier.
func ParentCRLPath(subjectKeyID []byte) string {
	return "/parent-crl/" + hex.EncodeToString(subjectKeyID) + ".crl"
}

// ImportParentCRL is the CRL of the external CA that signed an issuer's certificate.
type ImportParentCRL struct {
	CRL     []byte `json:"crl"`               // DER
	Comment string `json:"comment,omitempty"` // recorded in the event
}

// Ceremony lists everything in a cluster that depends on an offline root or an escrow key.
type Ceremony struct {
	Cluster    string         `json:"cluster"`
	ClusterID  string         `json:"cluster_id"`
	Epoch      uint64         `json:"epoch"`
	PublicURLs []string       `json:"public_urls"` // base URLs for ParentCRLPath, as in certificates
	Nodes      []CeremonyNode `json:"nodes"`       // members that are neither removed nor quarantined
	CAs        []ExternalCA   `json:"cas"`
	Keys       []EscrowedKey  `json:"keys"`
	ParentCRLs [][]byte       `json:"parent_crls"` // DER; the newest imported CRL of each external CA
	Position   Position       `json:"position"`

	Restore    *RestoreAccess `json:"restore,omitempty"`    // nil from older releases
	Generating []string       `json:"generating,omitempty"` // external issuers with a new version that CAs does not list yet
}

// RestoreAccess lists the keys that can decrypt a backup and authorize its restore.
type RestoreAccess struct {
	AdminKeys        []string `json:"admin_keys"` // as in a principal's certs
	BackupRecipients []string `json:"backup_recipients"`
}

// CeremonyNode is a member of the cluster.
type CeremonyNode struct {
	Name string           `json:"name"`
	ID   lifecycle.NodeID `json:"id"`
}

// ExternalCA is one key pair of an external issuer. It has an unexpired certificate, needs one, or
// was revoked.
type ExternalCA struct {
	Issuer           string                 `json:"issuer"`
	Version          uint64                 `json:"version"`
	KID              string                 `json:"kid"`
	PublicKey        []byte                 `json:"public_key"`                  // DER SubjectPublicKeyInfo
	EscrowKeySHA256  string                 `json:"escrow_key_sha256,omitempty"` // as in SharedVersion
	Certificate      []byte                 `json:"certificate,omitempty"`       // DER; the current one
	Root             []byte                 `json:"root,omitempty"`              // DER; the last certificate of the current one's chain
	NeedsCertificate bool                   `json:"needs_certificate,omitempty"` // it has none, or that one should be renewed
	Validity         lifecycle.Milliseconds `json:"validity"`                    // of its next certificate
	Holders          []string               `json:"holders"`                     // nodes that can sign its CSR
	Revocation       *ExternalCARevocation  `json:"revocation,omitempty"`        // set if the parent must revoke it, or has
	Provenance       lifecycle.Provenance   `json:"provenance,omitempty"`        // of its private key
}

// ExternalCARevocation is a CRL entry for every certificate of an ExternalCA.
type ExternalCARevocation struct {
	At     Time             `json:"at"`
	Reason lifecycle.Reason `json:"reason"`
}

// EscrowedKey is a shared key version that has an escrow copy, and that nodes may still receive.
type EscrowedKey struct {
	Key             string             `json:"key"`
	Version         uint64             `json:"version"`
	KID             string             `json:"kid"`
	EscrowKeySHA256 string             `json:"escrow_key_sha256"`
	Lacking         []lifecycle.NodeID `json:"lacking"` // nodes that should have a copy and were not sent one
}
