package authcmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// personBatch is the number of certificates that one response describes.
const personBatch = 100

// preparePersonRevocation returns the first request of revokePerson.
func preparePersonRevocation(s *cmdutil.Session) (cmdutil.Request[*wire.Operation], error) {
	return revokeSources(lifecycle.FromPerson.Of(s.String("person"))), nil
}

// revokePerson revokes all that a person holds. It selects the certificates after the fence, because
// the person can request more until then.
func revokePerson(s *cmdutil.Session, person string) error {
	s.Sentence, s.Object = "Revoked the logins and tokens of {name}", person
	level := s.String("wait")
	op, err := cmdutil.Call(s, s.UnlessSent(revokeSources(lifecycle.FromPerson.Of(person))), append(operation.WaitOptions(s, level), client.Patience(cmdutil.LeaderTimeout))...)
	return operation.FinishWith(s, func(op *wire.Operation) error {
		err := revokeCertificatesOf(s, person, op)
		if err != nil && s.Format == output.FormatJSON {
			return err // a script expects one object
		}
		v, label := operation.Result(s, op), "revoked"
		if op.Plan {
			label = "would revoke"
		}
		for _, c := range op.Revoked {
			text := strings.TrimSpace(fmt.Sprintf("certificate %s of %s %s", c.Serial, c.Issuer, c.Subject))
			v.AddField(label, text)
			v.Summary.AddField(strings.ToUpper(label[:1])+label[1:], text)
		}
		return errors.Join(s.Print(v), err)
	}, op, err, level)
}

// revokeCertificatesOf revokes the certificates that a person requested, and adds them to report.
// It spares those that services requested with the person's tokens, because they may be in use.
func revokeCertificatesOf(s *cmdutil.Session, person string, report *wire.Operation) error {
	incomplete := func(err error) error {
		if report.Plan {
			return err
		}
		return &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Hint: "run this command again",
			Message: "the logins and tokens are revoked, but not all certificates are: " + err.Error()}}
	}
	serials, err := selectCertificatesOf(s, person, report)
	if err != nil {
		return incomplete(err)
	}
	var opts []client.Option
	if report.Plan {
		opts = append(opts, client.Plan())
	}
	var waiting error
	var committed []*wire.Operation
	for _, issuer := range output.SortedKeys(serials) {
		for batch := range slices.Chunk(serials[issuer], personBatch) {
			op, err := s.Conn.RevokeCertificates(s.Ctx, wire.RevokeCertificates{Issuer: issuer, Serials: batch, Reason: lifecycle.AffiliationChanged}, opts...)
			if wire.CodeOf(err) == wire.CertificateRevoked { // by an earlier batch with the same series
				continue
			}
			if err != nil {
				return incomplete(err)
			}
			if op.Status == wire.PendingApproval && !op.Plan {
				waiting = operation.PendingApprovalError(op)
				continue
			}
			report.Revoked, committed = append(report.Revoked, op.Revoked...), append(committed, op)
		}
	}
	for _, op := range committed {
		if !op.Plan {
			if err := operation.AwaitCRL(s, op); err != nil {
				return err
			}
		}
		report.Warnings = slices.Compact(append(report.Warnings, op.Warnings...))
	}
	return waiting
}

// selectCertificatesOf returns the serial numbers of a person's valid and held certificates, by issuer.
func selectCertificatesOf(s *cmdutil.Session, person string, report *wire.Operation) (map[string][]string, error) {
	serials := map[string][]string{}
	for _, status := range []string{wire.CertificateUnrevoked, wire.CertificateOnHold} {
		for cursor, more := "", true; more; {
			page, err := s.Conn.Certificates(s.Ctx, client.Query(wire.QueryState, status), client.Query(wire.QueryPerson, person), client.Page(wire.MaxListLimit, cursor))
			if err != nil {
				return nil, err
			}
			report.Warnings = cmdutil.MergeWarnings(report.Warnings, page.Warnings)
			for _, c := range page.Items {
				if c.CA {
					report.Warnings = append(report.Warnings, fmt.Sprintf("CA certificate %s stays valid: to revoke it, run chancery cert revoke %[1]s --reason REASON", c.Serial))
					continue
				}
				serials[c.Issuer] = append(serials[c.Issuer], c.Serial)
			}
			cursor, more = string(page.Next), page.Next != ""
		}
	}
	return serials, nil
}
