package certcmd

import (
	"context"
	"crypto/x509"
	"os"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// resumableCertificate returns the certificate in --out if cert issue --daemon can renew it instead
// of requesting a new one, and otherwise nil. It needs no credential and no running cluster, so that
// a machine can restart after its token has expired.
func resumableCertificate(s *cmdutil.Session, r *renewer, names pki.Names) *x509.Certificate {
	loaded, err := r.load()
	if err != nil || !time.Now().Before(loaded.notAfter) {
		return nil
	}
	cert := loaded.x509
	key, err := keptKey(s, s.String("key-out"))
	if err != nil || !keyfile.SameKey(cert.PublicKey, key.Public()) {
		return nil
	}
	if root := s.String("root-out"); root != "" {
		if _, err := os.Stat(root); err != nil {
			return nil // only a response contains the root
		}
	}
	if !matchesRequest(s, cert, names) || clusterRejectsResuming(s, cert) {
		return nil
	}
	return cert
}

// matchesRequest reports whether a certificate has the requested names, subject and policies. It
// may have further URIs and UPNs, because a profile can add those.
func matchesRequest(s *cmdutil.Session, cert *x509.Certificate, names pki.Names) bool {
	has := pki.CertificateNames(cert)
	for _, name := range slices.Concat(has.DNS, has.IPs, has.Emails) {
		if !slices.Contains(flattenNames(names), name) {
			return false
		}
	}
	if cn := s.String("cn"); cn != "" && cn != cert.Subject.CommonName {
		return false
	}
	for _, policy := range s.StringSlice("policy") {
		if !slices.ContainsFunc(cert.Policies, func(oid x509.OID) bool { return oid.String() == policy }) {
			return false
		}
	}
	request := pki.Request{Names: names}
	return request.Require(s.StringSlice("subject"), nil) == nil && len(request.Omitted(cert)) == 0
}

// clusterRejectsResuming reports whether the cluster says that a certificate is revoked, is not one
// of its own, or has another issuer or profile than the flags specify. An outage or a refused token
// is no reason to discard a certificate, so errors are ignored.
func clusterRejectsResuming(s *cmdutil.Session, cert *x509.Certificate) bool {
	ctx, cancel := context.WithTimeout(s.Ctx, renewalInfoTimeout)
	defer cancel()
	if status, err := s.Conn.CertificateStatusByIssuer(ctx, cert); err == nil {
		revoked := status.Revocation != nil && status.Revocation.Reason != lifecycle.CertificateHold
		otherIssuer := s.IsSet("issuer") && string(status.Issuer) != s.String("issuer")
		if revoked || otherIssuer || status.Issuer == "" {
			return true
		}
	}
	serial, ok := lifecycle.SerialOf(cert.SerialNumber.Bytes())
	if !ok || !s.IsSet("profile") {
		return false
	}
	row, err := s.Conn.Certificate(ctx, serial.String(), client.Patience(renewalInfoTimeout))
	return err == nil && row.Profile != s.String("profile")
}

// resume renews the certificate of an earlier start until the session ends.
func (r *renewer) resume(s *cmdutil.Session, cert *x509.Certificate) error {
	if !s.IsSet("profile") {
		// The earlier start may have chosen another profile than the default. If the cluster has no
		// record of the certificate, it detects the profile.
		if err := s.Set("profile", ""); err != nil {
			return err
		}
	}
	r.log.Info("resuming with the existing certificate", "file", r.file, "not_after", cert.NotAfter.UTC().Format(time.RFC3339))
	return r.run(s.Ctx)
}
