package wire

// Paths for importing the certificates of an imported CA.
const (
	PathAuthorizeImport    = "/v1/issuers/{name}/import-authorizations"
	PathImportCertificates = "/v1/issuers/{name}/imported-certificates"
)

// AuthorizeImport lists the batches that ImportCertificates requests may then upload, in any order.
// It fails with already_exists if all of them have been authorized before.
type AuthorizeImport struct {
	Batches []ImportBatch `json:"batches"`
	Comment string        `json:"comment,omitempty"` // the reason, for approvers
}

// ImportBatch identifies the certificates of one ImportCertificates request.
type ImportBatch struct {
	SHA256 []byte `json:"sha256"` // over the concatenated SHA-256 of each DER certificate
	Count  int    `json:"count"`
}

// ImportCertificates uploads one authorized batch: up to 256 certificates with 512 KiB in total.
type ImportCertificates struct {
	CRLSHA256    []byte   `json:"crl_sha256"`   // of the CA's newest CRL, whose entries must all be uploaded
	Certificates [][]byte `json:"certificates"` // DER
}

// ImportCounts counts the certificates of an import by result.
type ImportCounts struct {
	Imported       int `json:"imported"`
	AlreadyKnown   int `json:"already_known"`
	Expired        int `json:"expired"`
	KeyCompromised int `json:"key_compromised"` // skipped, because the cluster blocks their public keys
	RevocationLost int `json:"revocation_lost"` // skipped, because a restore could not reapply their revocations
}
