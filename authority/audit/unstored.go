package audit

import "time"

// UnstoredCertificateDetail returns the Detail of the intent to sign a certificate that the Raft
// log will not record. Record.Certificate ignores it, so a restart does not revoke the certificate.
// fits is false if the journal would truncate the result.
func UnstoredCertificateDetail(serial string, until time.Time, content, shown string) (detail string, fits bool) {
	if shown != "" {
		content += ": " + shown
	}
	detail = "unstored " + CertificateDetail(serial, until, content)
	return detail, len(detail) <= maxDetailBytes
}
