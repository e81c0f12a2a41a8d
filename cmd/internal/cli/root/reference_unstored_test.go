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
	writeParagraph(b, "By default, every node stores every certificate. With `store = false`, a node issues "+
		"a certificate without a Raft entry, which is faster and does not grow the replicated state. Put the "+
		"field in the profile's file, or run `chancery profile set NAME --store=false`.")
	writeParagraph(b, fmt.Sprintf("The cluster must be at state format 5, and `max_validity` must be at most %s. "+
		"An X.509 profile may have only the extended usages `serverAuth` and `clientAuth`, and may not have the usage "+
		"`contentCommitment`. If an approval rule covers `profile.write`, turning storage off needs approval.", lifecycle.MaxUnstoredValidity))
	writeParagraph(b, "The node checks the caller, the names and the public key as usual. Before it signs, it writes "+
		"the serial number, subject, names and key hash to its audit journal. `chancery audit list --key ISSUER` shows "+
		"these records, and `chancery report signatures ISSUER` counts the certificates. While a CA key issues unstored certificates, "+
		"it adds about one Raft entry per hour to record how long they may be valid. Chancery keeps the key and its CRL in "+
		"service until then.")
	writeParagraph(b, "### What you give up")
	markdownTable(b, []string{"Feature", "With `store = false`"}, [][]string{
		{"Stopping issuance", "Revoking a caller or an issuer, restricting the profile, or reporting a key as compromised stops issuance only once every node enforces the change (it is [fenced](../guarantees.md#leases-and-fences)). Until then, a node may still issue certificates, even if the CA key's policy sets `strict`."},
		{"Revocation", "An admin or operator must pass the certificate's file to `cert revoke` or `ssh revoke`. You cannot revoke by serial number or with filters such as `--requester`. X.509 certificates of 24 hours or less usually have no CRL address, so most verifiers never see their revocation."},
		{"Key compromise", "Revoking a certificate with the reason `keyCompromise` blocks new certificates for its key, but does not revoke the key's other unstored X.509 certificates. When an operator does this for an SSH certificate, the key itself is added to the revocation list."},
		{"OCSP and `cert status`", "The status is `unknown` unless the certificate is revoked. The certificates contain no OCSP address."},
		{"Lists, reports and plans", "`cert show` does not find the certificates, and there are no expiry warnings for them. `cert list`, `issuer affected`, `report dependents`, `principal revoke` and revocation plans leave them out, and print a note about that while any may still be valid."},
		{"`cert renew`", "Renewal needs the caller's credentials as well as the certificate's key. If the certificate matches several profiles, choose one with `--profile`. The certificate is not renewed early when its CA is revoked."},
		{"Retries", "Retrying with the same request ID issues another certificate."},
		{"Key reuse", "An unstored certificate does not stop another requester from getting a certificate for the same public key."},
		{"Records", "The only record of a certificate is in the issuing node's audit journal and in backups of that journal. There is no `cert.issued` event."},
	})
	writeParagraph(b, "### Certificates that are always stored")
	b.WriteString("- Certificates ordered through ACME, because the client downloads them later.\n" +
		"- Certificates of an issuer with `--strict-issuance`.\n" +
		"- Renewals of a stored certificate.\n" +
		"- Certificates whose names do not fit in one audit record, which has room for about 800 bytes of names.\n")
}
