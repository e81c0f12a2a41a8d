package certcmd

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func newCmdCertImport() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "import",
		Args:    "FILE|DIRECTORY...",
		Summary: "import the certificates that a CA issued before you migrated it",
		Description: `
			First import the CA's key with 'chancery issuer create --file'. Imported certificates
			appear in 'chancery cert list', and you can revoke them by serial number. OCSP reports
			them as good unless they are revoked.

			In a directory, the command reads the files that end in .pem, .crt, .cer or .der. It
			verifies the CRL and every certificate before it changes anything. It skips expired
			certificates and the CA's own chain.

			You can run the command again, for example after an interruption. It never removes a
			certificate or a revocation. If the import requires approval, the command opens one
			proposal for all certificates. Run the command again after the proposal is approved.`,
		Examples: []string{
			"chancery cert import --issuer legacy --crl crl.pem certs.pem",
			"chancery cert import --issuer vpn --crl pki/crl.pem pki/issued --plan",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("issuer", "add the certificates to the imported CA `ISSUER`").Required().Complete(cmdutil.IssuerNames),
			custody.CRLFlag().Required(),
			custody.OldCRLFlag(),
			cmdutil.Bool("skip-other-cas", "skip certificates that another CA signed, instead of failing"),
			cmdutil.ProposalCommentFlag(),
			operation.BreakGlassFlag(),
			operation.CRLWaitFlag(),
		},
		Mutates:  true,
		Sentence: "Imported {name}",
		Run:      importCerts,
	}
}

// importResult is the output of cert import.
type importResult struct {
	Plan         bool   `json:"plan"`
	Issuer       string `json:"issuer"`
	Certificates int    `json:"certificates"` // in the batches
	SHA256       string `json:"certificates_sha256,omitempty"`
	wire.ImportCounts
	OtherCAs   int      `json:"other_cas"`
	CRLEntries int      `json:"crl_entries"`
	Warnings   []string `json:"warnings,omitempty"`
}

// certImport is one run of cert import.
type certImport struct {
	s       *cmdutil.Session
	c       *client.Client
	crl     *pki.ExistingCRL
	batches [][][]byte
	request wire.AuthorizeImport
	result  importResult
}

func importCerts(s *cmdutil.Session) (err error) {
	if s.NArg() == 0 {
		return cmdutil.Usagef("specify at least one certificate file or directory")
	}
	s.NoTimeout()
	im := &certImport{s: s, request: wire.AuthorizeImport{Comment: s.String("comment")},
		result: importResult{Plan: s.Bool("plan"), Issuer: s.String("issuer")}}
	if im.c, err = s.Client(); err != nil {
		return err
	}
	if err := im.readInput(); err != nil {
		return err
	}
	// An authorization has no effect by itself, so every check precedes the first revocation.
	if err := custody.PlanCRL(s, im.c, im.result.Issuer, im.crl); err != nil {
		return err
	}
	authorized, unauthorized := im.authorize()
	waits := authorized != nil && authorized.Status == wire.PendingApproval
	if e, ok := errors.AsType[*wire.Error](unauthorized); ok && e.Code == wire.ApprovalRequired { // an earlier run opened the proposal
		waits = true
		unauthorized = &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: wire.PendingApproval, Message: e.Message, Hint: e.Hint, Exit: cmdutil.ExitPending}}
	}
	if unauthorized != nil && !waits {
		return unauthorized
	}
	// Revocations need no approval, and the cluster accepts no certificate before them.
	op, err := custody.UploadCRL(s, im.c, im.result.Issuer, im.crl, "chancery cert import, with the same arguments")
	if err != nil {
		return err
	}
	if im.result.Plan {
		im.result.Warnings = append(im.result.Warnings, op.Warnings...)
		return im.print(false)
	}
	if waits {
		for _, warning := range op.Warnings {
			s.Notef("warning: %s", warning)
		}
		s.Notef("imported the CRL but no certificates; run this command again once the proposal is approved")
		s.Object = im.phrase(im.result.Certificates)
		return operation.Finish(s, authorized, unauthorized, wire.Committed)
	}
	if err := im.upload(); err != nil {
		return err
	}
	err = operation.AwaitCRL(s, op)
	im.result.Warnings = append(im.result.Warnings, op.Warnings...)
	return errors.Join(im.print(op.AwaitsCRL()), err)
}

// readInput reads and verifies the CRL and the certificates.
func (im *certImport) readInput() error {
	s, now := im.s, time.Now()
	ca, err := im.fetchCA()
	if err != nil {
		return err
	}
	if im.crl, err = custody.ReadCRL(s, ca); err != nil {
		return err
	}
	set := pki.NewExistingCertificates(ca, im.crl, now)
	if err := readCertificateFiles(s, set); err != nil {
		return err
	}
	others := set.OtherCAs()
	if len(others) > 0 && !s.Bool("skip-other-cas") {
		cert, cause := others[0].Cert, "did not sign"
		if ca.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature) == nil {
			cause = "has the same key as, but another name than, the CA that signed"
		}
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Message: fmt.Sprintf("%s: the imported CA %q %s the certificate %s, whose issuer is %q",
			others[0].File, ca.Subject, cause, userinput.Described(cert), cert.Issuer),
			Hint: fmt.Sprintf("check --issuer, or add --skip-other-cas to skip all such certificates (%d)", len(others))}}
	}
	if im.batches, im.result.Expired, err = set.Batches(); err != nil {
		return err
	}
	for _, batch := range im.batches {
		im.request.Batches = append(im.request.Batches, wire.ImportBatch(command.NewImportBatch(batch)))
	}
	im.result.OtherCAs, im.result.CRLEntries, im.result.Warnings = len(others), len(im.crl.Entries), im.crl.Warnings
	if len(im.batches) == 0 {
		im.result.Warnings = append(im.result.Warnings, "the files contain no unexpired certificate of this CA")
	} else {
		im.result.Certificates, im.result.SHA256 = translate.AuthorizeImport(im.result.Issuer, &im.request).Summary()
	}
	return nil
}

func (im *certImport) fetchCA() (*x509.Certificate, error) {
	is, err := im.c.Issuer(im.s.Ctx, im.result.Issuer)
	if err != nil {
		return nil, err
	}
	if is.Imported == nil {
		return nil, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{
			Message: fmt.Sprintf("the key of issuer %s was created in this cluster, so no other CA has signed certificates with it", is.Name),
			Hint:    "import the old CA's key first: chancery issuer create NAME --file FILE --crl FILE"}}
	}
	return userinput.CA("the response", []byte(is.Imported.PEM))
}

// authorize requests permission for the batches. It returns nil if that is not necessary.
func (im *certImport) authorize() (*wire.Operation, error) {
	if len(im.batches) == 0 {
		return nil, nil
	}
	op, err := im.c.AuthorizeImport(im.s.Ctx, im.result.Issuer, im.request, im.s.ChangeOptions()...)
	if wire.CodeOf(err) == wire.AlreadyExists {
		return nil, nil
	}
	return op, err
}

func (im *certImport) upload() error {
	progress := im.s.StartProgress("importing certificates")
	defer progress.Stop()
	progress.SetTotal(int64(im.result.Certificates))
	done, total := 0, &im.result.ImportCounts
	for i, batch := range im.batches {
		op, err := im.c.ImportCertificates(im.s.Ctx, im.result.Issuer, wire.ImportCertificates{CRLSHA256: im.crl.Info.SHA256, Certificates: batch})
		if err != nil {
			return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Message: fmt.Sprintf("uploaded %d of %d certificates: %v", done, im.result.Certificates, err),
				Hint: "run the command again to import the remaining certificates"}, Cause: err}
		}
		if n := op.Import; n != nil {
			total.Imported += n.Imported
			total.AlreadyKnown += n.AlreadyKnown
			total.Expired += n.Expired
			total.KeyCompromised += n.KeyCompromised
			total.RevocationLost += n.RevocationLost
		}
		done += len(batch)
		progress.Advance(int64(len(batch)))
		const batchesPerNote = 20
		if visible := progress.Setf("importing certificates: %d of %d", done, im.result.Certificates); !visible && (i+1)%batchesPerNote == 0 {
			im.s.Receiptf("uploaded %d of %d certificates", done, im.result.Certificates)
		}
	}
	return nil
}

func (im *certImport) phrase(certificates int) string {
	return output.Count(certificates, "certificate") + " into " + im.result.Issuer
}

func (im *certImport) print(awaitsCRL bool) error {
	r := &im.result
	count := r.Imported
	if r.Plan {
		count = r.Certificates
	}
	summary := im.s.Summary(im.phrase(count))
	if awaitsCRL {
		summary.Status = output.Waiting
		summary.AddSentence("The imported revocations are not on a CRL yet.")
	}
	summary.AddField("CRL entries", strconv.Itoa(r.CRLEntries))
	if r.Plan {
		summary.AddField("SHA-256", r.SHA256) // approvers compare it with the proposal
	}
	for _, skipped := range r.skipped() {
		summary.AddField("Skipped", fmt.Sprintf("%d (%s)", skipped.n, skipped.why))
	}
	summary.Warn(r.Warnings...)
	v := r.view()
	v.Summary = summary
	return im.s.Print(v)
}

type skippedCount struct {
	why string
	n   int
}

func (r *importResult) skipped() []skippedCount {
	all := []skippedCount{{"already known", r.AlreadyKnown}, {"expired", r.Expired}, {"key compromised", r.KeyCompromised},
		{"revoked before a restore", r.RevocationLost}, {"other CA", r.OtherCAs}}
	return slices.DeleteFunc(all, func(c skippedCount) bool { return c.n == 0 })
}

func (r *importResult) view() output.View {
	v := output.View{Value: r, Names: []string{r.Issuer}}
	v.AddField("issuer", r.Issuer)
	if r.Plan {
		v.AddField("plan", "nothing was changed")
		v.AddField("certificates", strconv.Itoa(r.Certificates))
		v.AddField("certificates-sha256", r.SHA256)
	} else {
		v.AddField("imported", strconv.Itoa(r.Imported))
	}
	for _, skipped := range r.skipped() {
		v.AddField("skipped, "+skipped.why, strconv.Itoa(skipped.n))
	}
	v.AddField("CRL entries", strconv.Itoa(r.CRLEntries))
	for _, w := range r.Warnings {
		v.AddField("warning", w)
	}
	return v
}
