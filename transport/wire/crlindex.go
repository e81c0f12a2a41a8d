package wire

import (
	"crypto/sha256"
	"encoding/hex"
)

const (
	// TypeCRLIndex in the Accept header of /crl/{name}.pem selects a CRLIndex instead of the CRLs.
	TypeCRLIndex = "application/vnd.chancery.crl-index+json"
	// PatchEncoding is the content coding of a CRL that is compressed with an earlier one (RFC 9842).
	PatchEncoding = "dcz"
	// PatchMagic starts a patch. The SHA-256 of the earlier CRL and a Zstandard frame follow.
	PatchMagic = "\x5e\x2a\x4d\x18\x20\x00\x00\x00"
)

// MaxPatchedSize returns the size of the largest CRL that a patch against base may yield. RFC 9842
// requires clients to support a window of that size.
func MaxPatchedSize(base int64) int64 { return max(8<<20, base+base/4) }

// A CRLIndex describes /crl/{name}.pem, so that a verifier downloads only the CRLs that it lacks.
// It is not authenticated.
type CRLIndex struct {
	CRLs    []IndexedCRL `json:"crls"`
	Signers []CRLSigner  `json:"signers"`
}

// An IndexedCRL is one CRL in a CRLIndex. It is served at /crl/{name}/{sha256}.der.
type IndexedCRL struct {
	// Series is the same for successive versions of a CRL.
	Series    string `json:"series"`
	SHA256    string `json:"sha256"` // of the DER, in hex
	SizeBytes int64  `json:"size_bytes"`
}

// CRLIndexETag returns the entity tag of an encoded CRLIndex. Verifiers compute it themselves, so
// that a forged response cannot attach the current tag to an old index.
func CRLIndexETag(body []byte) string {
	sum := sha256.Sum256(body)
	return `"` + hex.EncodeToString(sum[:16]) + `"`
}
