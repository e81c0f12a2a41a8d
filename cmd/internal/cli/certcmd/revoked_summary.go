package certcmd

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// phrase returns the object of a sentence, such as "the certificate for web.test".
func (sel selection) phrase() string {
	var all [][]string // the names of each certificate
	for _, row := range sel.rows {
		names := cmdutil.AllNames(row)
		if names[0] == "-" {
			names = []string{"serial " + row.Serial}
		}
		all = append(all, names)
	}
	for _, cert := range sel.untracked {
		names := flattenNames(pki.CertificateNames(cert))
		if len(names) == 0 {
			names = []string{cmp.Or(userinput.FormatName(cert.Subject), "serial "+cert.SerialNumber.Text(16))}
		}
		all = append(all, names)
	}
	for _, cert := range sel.untrackedSSH {
		names := cert.ValidPrincipals
		if len(names) == 0 {
			names = []string{fmt.Sprintf("key ID %q", cert.KeyId)}
		}
		all = append(all, names)
	}
	if len(all) == 1 {
		return "the certificate for " + shortList(all[0])
	}
	var first []string
	for _, names := range all {
		first = append(first, names[0])
	}
	return output.Count(len(all), "certificate") + ", for " + shortList(first)
}

// isOnCRL reports whether op is a revocation that a published CRL lists. A CRL lists no SSH
// certificate, and may omit an expired one.
func (sel selection) isOnCRL(op *wire.Operation) bool {
	if op.Plan || len(op.Revoked) == 0 || op.Published == nil || op.Published.Pending || len(sel.untrackedSSH) > 0 {
		return false
	}
	now := time.Now()
	for _, row := range sel.rows {
		if row.CRLURL == "" || row.SSH != "" || !row.NotAfter.Time().After(now) {
			return false
		}
	}
	for _, cert := range sel.untracked {
		if len(cert.CRLDistributionPoints) == 0 || !cert.NotAfter.After(now) {
			return false
		}
	}
	return true
}

// completeSummary adds what is particular to certificates to the summary of op.
func (sel selection) completeSummary(summary *output.Summary, op *wire.Operation) {
	if sel.isOnCRL(op) {
		summary.AddSentence(output.Plural(len(sel.rows)+len(sel.untracked), "It is", "They are") + " on the CRL.")
	}
	for _, cert := range sel.untrackedSSH {
		if cert.Serial == 0 {
			summary.Warn(noSSHSerialNote)
		}
	}
	for _, c := range op.Revoked {
		if len(c.StillValid) > 0 {
			summary.Warn("Other certificates with the same public key are still valid: " + compromiseCommand(c.StillValid))
		}
	}
}

func compromiseCommand(serials []string) string {
	return "chancery cert revoke " + strings.Join(serials, " ") + " --reason keyCompromise"
}

// bulkSummary is the text format of showBulk.
func bulkSummary(s *cmdutil.Session, b *bulk) *output.Summary {
	summary := s.Summary(output.Count(b.Count, "certificate"))
	switch {
	case b.Plan:
		summary.AddField("Issuers", listChoices(output.SortedKeys(b.Issuers)))
		summary.AddField("Requesters", listChoices(output.SortedKeys(b.Requesters)))
		for _, c := range b.Sample {
			summary.AddField("For example", c)
		}
	case b.Count == 0:
		summary.Status, summary.Sentence = output.Info, "No certificate was revoked."
	case b.Revoked < b.Count:
		summary = s.Summary(fmt.Sprintf("%d of %s", b.Revoked, output.Count(b.Count, "certificate")))
		summary.Status = output.Warning
	case b.awaitsCRL:
		summary.Status = output.Waiting
		summary.AddSentence("The change is not on every CRL yet.")
	}
	for _, id := range b.Requests {
		summary.AddField("Request ID", id)
	}
	var skipped []string
	for _, why := range output.SortedKeys(b.Skipped) {
		skipped = append(skipped, fmt.Sprintf("%d %s", b.Skipped[why], strings.Replace(why, "profile ", "with profile ", 1)))
	}
	summary.AddField("Skipped", strings.Join(skipped, ", "))
	summary.Warn(b.Warnings...)
	for _, note := range b.sparedNotes() {
		summary.Note(note)
	}
	return summary
}

// sparedNotes explains how to select the certificates that were left out.
func (b *bulk) sparedNotes() (notes []string) {
	nodes := b.Skipped["profile "+lifecycle.ProfileNode]
	if nodes > 0 {
		notes = append(notes, "skipped the nodes' TLS certificates: select them with --profile "+lifecycle.ProfileNode)
	}
	if len(b.Spared) > nodes {
		notes = append(notes, fmt.Sprintf("skipped CA and OCSP responder certificates: include them with --ca-cert, or select them with --profile %s or --profile %s",
			lifecycle.ProfileCA, lifecycle.ProfileOCSP))
	}
	return notes
}
