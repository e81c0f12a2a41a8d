package certcmd

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdCertStatus() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "status",
		Args:    "SERIAL|FILE",
		Summary: "check a certificate's revocation status",
		Description: `
			By default, the command queries a node and verifies the node's signature on the
			response. The exit code is 5 for any status other than "good". If the cluster has no
			record of the certificate, the status is "unknown".

			A FILE is "good" only if it has the very certificate that the cluster has stored, and no
			CA certificate of the chain in that file is revoked.`,
		Examples: []string{"chancery cert status db.pem"},
		Flags: []cmdutil.Flag{
			cmdutil.Duration("max-age", "reject the status 'good' if the node's response is older than `DURATION`", 5*time.Second),
			cmdutil.InputFiles("crl", "check the CRL in `FILE` (a path or URL) instead of querying a node"),
			cmdutil.InputFile("ocsp-response", "check the DER-encoded OCSP response in `FILE` instead of querying a node"),
			cmdutil.InputFiles("issuer-cert", "verify the CRL or OCSP response with the CA certificates in `FILE`"),
			cmdutil.PublicFlag(),
			cmdutil.CACertFlag(),
		},
		Run: certStatus,
	}
}

// certStatus exits with code 5 unless the status is good.
func certStatus(s *cmdutil.Session) error {
	if len(s.StringSlice("crl")) > 0 || s.String("ocsp-response") != "" {
		return offlineStatus(s)
	}
	if len(s.StringSlice("issuer-cert")) > 0 {
		return cmdutil.Usagef("--issuer-cert requires --crl or --ocsp-response")
	}
	if s.Profile.CA == "" {
		return cmdutil.Usagef("verifying a status requires the cluster's CA bundle: set --ca or CHANCERY_CA")
	}
	n, err := certificateOf(s, s.Arg(0), false)
	if err != nil {
		return err
	}
	var opts []client.Option
	if s.IsSet("max-age") {
		opts = append(opts, client.Consistency(wire.BoundedBy(s.Duration("max-age"))))
	}
	answer, err := fetchStatus(s, n, opts)
	if err != nil {
		return cmdutil.VerificationError(err)
	}
	if answer.Status == wire.Unknown && (n.serial == "" || answer.Issuer != "") {
		if answer.Issuer == "" {
			return fmt.Errorf("the certificate in %s was not issued by Chancery or by an imported CA: %s", n.file, userinput.Described(n.cert))
		}
		s.Notef("the certificate is not revoked, but the cluster has no record of its issuance; to check it against the CRL, add --crl and --issuer-cert")
	}
	if n.cert != nil && answer.Good() {
		deadline, err := checkFileChain(s, n, answer, opts)
		if err != nil {
			return cmdutil.VerificationError(err)
		}
		answer.Deadline = cmp.Or(deadline, answer.Deadline)
		answer.Status = answer.Deadline.Status(answer.Status)
	}
	warnAboutLimits(s, answer.Warning)
	if err := s.Print(certStatusView(s, answer)); err != nil || answer.Good() {
		return err
	}
	return cmdutil.CheckFailedf("certificate %s is %s", answer.Serial, answer.Status)
}

// warnAboutLimits prints why some verifiers reject a certificate. warning may be empty.
func warnAboutLimits(s *cmdutil.Session, warning string) {
	if warning != "" {
		s.Notef("warning: %s", warning)
	}
}

// fetchStatus prefers the response for the serial number alone, whose subject scripts expect. Two
// CAs can use one serial number, so the response for the certificate's issuer wins if they differ.
func fetchStatus(s *cmdutil.Session, n named, opts []client.Option) (*client.CertificateStatus, error) {
	issuerRequest := cmdutil.WithArg((*client.Client).CertificateStatusByIssuer, n.cert)
	if n.serial == "" {
		return cmdutil.Call(s, issuerRequest, opts...)
	}
	bySerial, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).CertificateStatus, n.serial), opts...)
	if err != nil || n.cert == nil {
		return bySerial, err
	}
	byIssuer, err := cmdutil.Call(s, issuerRequest, opts...)
	switch {
	case hashDiffers(bySerial.FingerprintSHA256, n.cert.Raw):
		return byIssuer, err
	case err != nil:
		return nil, err
	case byIssuer.Issuer == "": // a renamed CA, or one that shares its name
		return bySerial, nil
	case byIssuer.IssuerKID == bySerial.IssuerKID && byIssuer.Status == bySerial.Status:
		return bySerial, nil
	}
	return byIssuer, nil
}

// verifiedCertificate is the JSON output: the signed claims, the proof, and that this program
// has verified the proof.
type verifiedCertificate struct {
	*client.CertificateStatus
	Verified bool `json:"verified"`
}

func certStatusView(s *cmdutil.Session, a *client.CertificateStatus) output.View {
	v := output.View{Value: verifiedCertificate{a, true}, Names: []string{a.Serial}}
	v.AddField("serial", a.Serial)
	v.AddField("status", a.Status)
	v.AddField("verifies until", formatDeadline(a.Deadline))
	if a.Issuer != "" {
		v.AddField("issuer", string(a.Issuer))
	}
	if a.NotBefore != 0 {
		v.AddField("valid", output.Time(a.NotBefore)+" to "+output.Time(a.NotAfter))
	}
	if r := a.Revocation; r != nil {
		v.AddField("revoked", fmt.Sprintf("%s (%s)", output.Time(r.At), r.Reason))
	}
	v.AddField("signature", fmt.Sprintf("verified, by %s of cluster %s", a.Node, a.Cluster))
	v.AddField("as of", fmt.Sprintf("%s (%s), entry %d of epoch %d", output.OrDash(a.AsOf.String()), a.Freshness, a.Position.Index, a.Position.Epoch))
	label := "expires"
	if s.IsText() {
		label = "response expires" // and not the certificate
	}
	v.AddField(label, a.ExpiresAt.String())
	return v
}

// offlineStatus checks a certificate with published CRLs and OCSP answers, without asking the
// cluster. All of them must say good.
func offlineStatus(s *cmdutil.Session) error {
	if len(s.StringSlice("issuer-cert")) == 0 {
		return cmdutil.Usagef("--crl and --ocsp-response require the issuer's CA certificate: --issuer-cert FILE")
	}
	found, err := offlineStatuses(s, time.Now())
	if err != nil {
		return cmdutil.CheckFailedf("cannot determine the certificate's status: %v", err)
	}
	v := output.View{Value: found, Names: []string{s.Arg(0)}}
	var bad error
	for _, st := range found {
		v.AddField("status", st.Status)
		v.AddField("source", strings.TrimSpace(st.Source+" "+st.Number))
		if st.RevokedAt != 0 {
			v.AddField("revoked", fmt.Sprintf("%s (reason code %d)", output.Time(st.RevokedAt), st.ReasonCode))
		}
		v.AddField("as of", output.Time(st.ThisUpdate))
		v.AddField("next update", output.Time(st.NextUpdate))
		if !st.Good() && bad == nil {
			bad = cmdutil.CheckFailedf("the certificate is %s", st.Status)
		}
	}
	return errors.Join(s.Print(v), bad)
}

func offlineStatuses(s *cmdutil.Session, now time.Time) (found []*client.Standing, err error) {
	cert, inFile, err := s.ReadCertificateAndChain(s.Arg(0), false)
	if err != nil {
		return nil, err
	}
	given, err := readIssuerCerts(s)
	if err != nil {
		return nil, err
	}
	issuer, err := issuerOf(given, cert)
	if err != nil {
		return nil, err
	}
	var lists [][]byte
	for _, from := range s.StringSlice("crl") {
		ders, err := fetchCRLs(s, from)
		if err != nil {
			return nil, err
		}
		lists = append(lists, ders...)
	}
	if len(lists) > 0 {
		st, err := client.StandingByCRL(cert, issuer, now, lists...)
		if err != nil {
			return nil, err
		}
		if st.Good() {
			cas, err := casAbove(cert, issuer, given, inFile)
			if err != nil {
				return nil, err
			}
			if err := checkChainCRLs(cas, lists, now); err != nil {
				return nil, err
			}
		}
		found = append(found, st)
	}
	if file := s.String("ocsp-response"); file != "" {
		b, err := s.ReadFile(file, maxOCSPFile)
		if err != nil {
			return nil, err
		}
		st, err := client.StandingByOCSP(cert, issuer, now, b)
		if err != nil {
			return nil, err
		}
		found = append(found, st)
	}
	return found, nil
}

// checkChainCRLs fails if lists contain the CRLs for a CA of chain, and those revoke it or have all
// expired. It does not verify their signatures, because they can only make the check fail.
func checkChainCRLs(chain []*x509.Certificate, lists [][]byte, now time.Time) error {
	for _, ca := range chain {
		var expiry time.Time
		for _, der := range lists {
			crl, err := x509.ParseRevocationList(der)
			if err != nil || !bytes.Equal(crl.RawIssuer, ca.RawIssuer) ||
				len(crl.AuthorityKeyId) > 0 && len(ca.AuthorityKeyId) > 0 && !bytes.Equal(crl.AuthorityKeyId, ca.AuthorityKeyId) {
				continue
			}
			if slices.ContainsFunc(crl.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(ca.SerialNumber) == 0 }) {
				return fmt.Errorf("the CRL of %q lists the CA %q, which is in its chain", ca.Issuer, ca.Subject)
			}
			if crl.NextUpdate.After(expiry) {
				expiry = crl.NextUpdate
			}
		}
		if !expiry.IsZero() && now.After(expiry) {
			return fmt.Errorf("the CRL of %q, which is in its chain, expired at %s", ca.Issuer, expiry.UTC().Format(time.RFC3339))
		}
	}
	return nil
}

func readIssuerCerts(s *cmdutil.Session) (all []*x509.Certificate, err error) {
	for _, file := range s.StringSlice("issuer-cert") {
		b, err := s.ReadFile(file, userinput.MaxCertificateFile)
		if err != nil {
			return nil, err
		}
		cas, err := userinput.Certificates(file, b)
		if err != nil {
			return nil, err
		}
		all = append(all, cas...)
	}
	return all, nil
}

// issuerOf finds the CA certificate that signed cert among the trusted ones.
func issuerOf(trusted []*x509.Certificate, cert *x509.Certificate) (*x509.Certificate, error) {
	for _, ca := range trusted {
		if cert.CheckSignatureFrom(ca) == nil {
			return ca, nil
		}
	}
	return nil, errors.New("no certificate in --issuer-cert signed it; each node may have its own CA certificate: chancery issuer show")
}

const maxOCSPFile = 64 << 10

// fetchCRLs reads CRLs, PEM or DER, from a file or over HTTP. They need no TLS because they
// are signed.
func fetchCRLs(s *cmdutil.Session, from string) ([][]byte, error) {
	var b []byte
	var err error
	if strings.HasPrefix(from, "http://") || strings.HasPrefix(from, "https://") {
		b, err = download(s, from)
	} else {
		b, err = s.ReadFile(from, userinput.MaxCRLFile)
	}
	if err != nil {
		return nil, err
	}
	return userinput.CRLs(from, b)
}

func download(s *cmdutil.Session, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(s.Ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return nil, fmt.Errorf("fetch the CRL: %w", err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, fmt.Errorf("fetch the CRL: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("fetch the CRL: %s returned %s", url, resp.Status)
	}
	return userinput.Read(url, resp.Body, userinput.MaxCRLFile)
}
