//go:build !clientonly && !windows

package root

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// writeUnstoredSection adds the description of store = false to the profile reference.
func writeUnstoredSection(b *strings.Builder) {
	writeParagraph(b, "## Unstored certificates")
	writeParagraph(b, "If a profile sets `store = false`, nodes issue its certificates without writing them to the Raft log, "+
		"which is faster and saves disk space. To change an existing profile, run `chancery profile set NAME --store=false`.")
	writeParagraph(b, fmt.Sprintf("The profile's `max_validity` must be at most %s. An X.509 profile may allow only `serverAuth` and `clientAuth`, "+
		"and not `contentCommitment`. If the cluster has an approval rule for `profile.write`, the change needs approval.", lifecycle.MaxUnstoredValidity))
	writeParagraph(b, "Before it signs, a node writes the serial number, subject, names and public key hash to its audit journal. "+
		"`chancery audit list --key ISSUER` shows these records, and `chancery report signatures ISSUER` counts them. "+
		"Chancery keeps the CA key and renews its CRL until every unstored certificate has expired.")
	writeParagraph(b, "### What you give up")
	markdownTable(b, []string{"Feature", "With `store = false`"}, [][]string{
		{"Stopping issuance", "After a revocation or restriction, an unreachable node can keep issuing until its [lease](../guarantees.md#leases-and-fences) expires, even with a strict key."},
		{"Revocation", "An admin or operator must pass the certificate's file."},
		{"Key compromise", "`keyCompromise` blocks the key, but you must revoke its other X.509 certificates one by one. For SSH, an operator's report puts the key on the KRL."},
		{"OCSP and `cert status`", "The status is `unknown` unless the certificate is revoked. The certificate has no OCSP address."},
		{"Lists, reports and plans", "They omit unstored certificates, and warn that they are incomplete. There is no expiry warning."},
		{"`cert renew`", "It needs a credential as well as the private key, and `--profile` if several profiles match. It renews early only once the chain has stopped verifying."},
		{"`ssh renew`", "It is refused. Issue a new certificate with `ssh sign`."},
		{"Retries", "A retry with the same request ID issues another certificate. A certificate that was signed just before a crash stays valid."},
		{"Key reuse", "The check that one key is not certified for two requesters misses these certificates."},
		{"Records", "There is no `cert.issued` event; only the audit journal and its backups have a record."},
	})
	writeParagraph(b, "These certificates are always stored: those ordered through ACME, which the client downloads later, "+
		"those of a CA with `--strict-issuance`, renewals of stored certificates, and those with over about 800 bytes of names, "+
		"which do not fit in an audit record.")
}
