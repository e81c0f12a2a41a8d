package wire

// PathCRLSigners serves the CRLSigners of /crl/{name}.pem.
const PathCRLSigners = "/crl/{name}/signers.json"

// CRLSigners lists the CA certificates with which a verifier that has only the roots can verify an
// issuer's CRLs. The list is not authenticated, so each certificate must be verified first.
type CRLSigners struct {
	Signers []CRLSigner `json:"signers"`
}

// A CRLSigner is one CA certificate in CRLSigners.
type CRLSigner struct {
	Certificate []byte `json:"certificate"` // DER
	// Required is set while the cluster maintains this CA's CRL, or valid certificates depend on it.
	Required bool `json:"required"`
}
