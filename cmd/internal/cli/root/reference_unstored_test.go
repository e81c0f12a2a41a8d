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
		"these records, and `chancery report signatures ISSUER` counts the certificates. Each CA key also adds about one "+
		"Raft entry per hour. That entry keeps the key and its CRL in service until the certificates have expired.")
	writeParagraph(b, "### What you give up")
	markdownTable(b, []string{"Feature", "With `store = false`"}, [][]string{
		{"Stopping issuance", "Revoking a caller or an issuer, restricting the profile, or reporting a key as compromised takes effect when the change is [fenced](../guarantees.md#leases-and-fences). This holds even if the CA key's policy is `strict`."},
		{"Revocation", "An admin or operator must pass the certificate's file to `cert revoke` or `ssh revoke`. You cannot revoke by serial number or with filters such as `--requester`. X.509 certificates of 24 hours or less usually have no CRL address, so most verifiers never see their revocation."},
		{"Key compromise", "A report blocks new certificates for the key, but does not revoke the key's other unstored X.509 certificates. For SSH, an operator's report puts the key itself on the revocation list."},
		{"OCSP and `cert status`", "The status is `unknown` unless the certificate is revoked. The certificates contain no OCSP address."},
		{"Lists, reports and plans", "`cert show` does not find the certificates, and there are no expiry warnings for them. While any may be valid, `cert list`, `issuer affected`, `report dependents`, `principal revoke` and revocation plans say that they are not counted."},
		{"`cert renew`", "Renewal needs the caller's credentials as well as the certificate's key, and `--profile` if several profiles fit. There is no early renewal."},
		{"Retries", "Retrying with the same request ID issues another certificate."},
		{"Key reuse", "An unstored certificate does not stop another requester from getting a certificate for the same public key."},
		{"Records", "Only the issuing node has a record, until its audit journal is backed up. There is no `cert.issued` event."},
	})
	writeParagraph(b, "### Certificates that are always stored")
	b.WriteString("- Certificates ordered through ACME, because the client downloads them later.\n" +
		"- Certificates of an issuer with `--strict-issuance`.\n" +
		"- Renewals of a stored certificate.\n" +
		"- Certificates whose names do not fit in one audit record, which has room for about 800 bytes of names.\n")
}
