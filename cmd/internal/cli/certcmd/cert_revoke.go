package certcmd

import (
	"slices"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// finishNaming prints the outcome like finish, and names each certificate, so that a caller
// who gave a file sees what was changed.
func finishNaming(s *cmdutil.Session, sel selection, op *wire.Operation, err error) error {
	s.Object = sel.phrase()
	if err != nil || !op.Plan && !op.Has(wire.Committed) || op.Error != nil {
		return operation.Finish(s, op, err, wire.Committed)
	}
	if s.IsText() && !op.Plan && !op.AwaitsCRL() && sel.hasSSH() {
		operation.ReadVerifiers(s, op)
	}
	await := operation.AwaitCRL
	if sel.isDismissedBy(op) { // its CA's holder may be gone for good
		await = operation.AwaitSignableCRL
	}
	view := func(op *wire.Operation) output.View {
		v := operation.Result(s, op)
		sel.completeSummary(v.Summary, op)
		sel.describe(&v, op.Key)
		var others alsoRevoked
		others.add(op)
		others.describe(&v, op.Plan)
		describeAlsoReleased(&v, op)
		for _, c := range op.Revoked {
			revokedPairs(&v, &c)
		}
		return v
	}
	return operation.PrintOutcome(s, op, view, await(s, op))
}

// isDismissedBy reports whether op is a routine revocation of nothing but expired certificates.
func (sel selection) isDismissedBy(op *wire.Operation) bool {
	isRoutine := op.Reason != "" && !op.Reason.IsCompromise()
	coversOthers := op.AlsoRevokedCount+len(sel.untracked) > 0
	return isRoutine && !coversOthers && !slices.ContainsFunc(sel.rows, isUnexpired)
}

func isUnexpired(c *wire.Certificate) bool { return !c.NotAfter.Time().Before(time.Now()) }

// revokedPairs says what still uses a compromised public key.
func revokedPairs(v *output.View, c *wire.RevokedCertificate) {
	if len(c.StillValid) > 0 {
		v.AddField("still valid", "same public key: "+compromiseCommand(c.StillValid))
	}
}

func newCmdCertRevoke() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "revoke",
		Args:    "[SERIAL|FILE] ...",
		Summary: "revoke certificates",
		Description: `
			Select certificates with arguments, with --file, or with filters such as --issuer. Only
			a revocation with the reason certificateHold can be undone. A repeated filter selects the
			certificates that match any of its values.

			A revocation also covers the certificate's earlier and later renewals, so that their
			holder is locked out. To revoke one certificate only, use the reason superseded. After
			a keyCompromise, a renewal to a new key stays valid if a credential obtained it, or if
			it predates --invalid-since. The filters --source, --node and --expires-before cover
			only the certificates that they match.

			Reporting the CA, code or timestamp certificate of one of the cluster's keys as
			compromised also revokes that key pair, as key revoke does. A reported client
			certificate stops logging in, unless the last admin needs it.

			The command waits until the nodes serve a CRL that lists the revoked certificates. If no
			running node can sign the CRL, the certificates are revoked, but the exit code is 3. Run
			the command again to continue waiting.

			The cluster may have no record of a certificate that its CA issued, for example after a
			restore. To revoke such a certificate, pass its FILE as an argument. This requires the
			admin or operator role on the issuer.

			Imported certificates of different CAs can have the same serial number. When you revoke
			by serial number or with --file, use --issuer to specify the CA.

			Filters select unexpired certificates. --name and --requester also dismiss expired ones
			that are reported as late. For keyCompromise, filters include those that were
			revoked for another reason, so that their keys stop too.

			When you use --file or filters, the command asks for confirmation. By default, --file
			and filters do not select CA or OCSP responder certificates. To revoke those
			certificates too, add --ca-cert or select them with --profile.

			The command fails if a filter specifies an issuer, requester, node or profile that does
			not exist, a name or person that no certificate has ever had, or an issuer or source
			whose certificates you may not read. It still revokes what the filter's other values
			select. It succeeds if the selected certificates are already revoked or have expired.`,
		Examples: []string{
			"chancery cert revoke db.pem --reason keyCompromise",
			"chancery cert revoke --requester web-01 --reason cessationOfOperation --plan",
		},
		Flags: slices.Concat([]cmdutil.Flag{
			cmdutil.RevocationReasonFlag().Required(),
			cmdutil.PastTime("invalid-since", "mark the certificates as invalid since `TIME`"),
			cmdutil.CommentFlag(),
			cmdutil.CACertFlag(),
			operation.CRLWaitFlag(),
			cmdutil.InputFile("file",
				"read serial numbers from `FILE` (- for stdin), one per line or in a CSV column named serial").Alias("f").Selector(),
			cmdutil.Bool("all", "select every certificate, or every one that matches the filters that you give"),
			cmdutil.YesFlag(),
		}, selectorFlags()),
		Mutates:  true,
		Sentence: "Revoked {name}",
		Run:      revokeCerts,
	}
}

// selectorFlags returns the filters in their repeatable form.
func selectorFlags() []cmdutil.Flag {
	flags := filterFlags()
	for i, flag := range flags {
		flags[i] = flag.Selector()
	}
	return flags
}

func revokeCerts(s *cmdutil.Session) error {
	reason, err := s.RevocationReason()
	if err != nil {
		return err
	}
	if reason == lifecycle.CertificateHold {
		s.Sentence += " temporarily"
	}
	many, err := wantsBulk(s)
	if err != nil {
		return err
	}
	in := wire.RevokeCertificates{Reason: reason, Comment: s.String("comment")}
	if in.InvalidityAt, err = s.PastTime("invalid-since"); err != nil {
		return err
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	if many {
		return revokeMany(s, c, in)
	}
	sel, err := selectArguments(s, c)
	if err != nil {
		return err
	}
	in.Issuer, in.Serials, in.Certificates = sel.fields()
	// A CA certificate can only be there because the caller asked for it: by serial number,
	// --ca-cert or --profile ca.
	in.CA = sel.hasCA()
	op, err := sendRevocation(s, c, in)
	if wire.CodeOf(err) == wire.CertificateRevoked && sel.isRevokedFor(reason) {
		return finishRepeated(s, sel)
	}
	return finishNaming(s, sel, op, err)
}

// sendRevocation revokes certificates. If that revokes a key pair, or a node makes timestamps under
// one of them, it waits until no node can sign with it.
func sendRevocation(s *cmdutil.Session, c *client.Client, in wire.RevokeCertificates, more ...client.Option) (*wire.Operation, error) {
	op, err := cmdutil.RevokeCertificates(s.Ctx, c, in, append(s.ChangeOptions(), more...)...)
	if err != nil || op.Plan || op.Fenced == nil || op.Has(wire.Fenced) {
		return op, err
	}
	last, err := operation.Follow(s, c, op, wire.Fenced)
	if last != nil {
		last.Revoked, last.AlsoRevoked, last.AlsoRevokedCount = op.Revoked, op.AlsoRevoked, op.AlsoRevokedCount
		last.Warnings = cmdutil.MergeWarnings(op.Warnings, last.Warnings)
	}
	return last, err
}

func newCmdCertRelease() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "release",
		Args:    "SERIAL|FILE...",
		Summary: "reinstate certificates that were revoked with certificateHold",
		Description: `
			The renewals that were put on hold with or after a certificate are reinstated too.`,
		Examples: []string{"chancery cert release db.pem --comment 'false alarm'"},
		Flags: []cmdutil.Flag{
			serialIssuerFlag(),
			cmdutil.CommentFlag(),
			cmdutil.CACertFlag(),
			operation.CRLWaitFlag(),
		},
		Mutates:  true,
		Sentence: "Reinstated {name}",
		Run:      releaseCerts,
	}
}

func releaseCerts(s *cmdutil.Session) error {
	c, err := s.Client()
	if err != nil {
		return err
	}
	in := wire.ReleaseCertificates{Comment: s.String("comment")}
	sel, err := selectArguments(s, c)
	if err != nil {
		return err
	}
	in.Issuer, in.Serials, in.Certificates = sel.fields()
	op, err := c.ReleaseCertificates(s.Ctx, in, operation.WaitOptions(s, wire.Committed)...)
	return finishNaming(s, sel, op, err)
}
