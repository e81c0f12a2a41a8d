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
	writeParagraph(b, "By default, every node stores every certificate. If a profile sets `store = "+
		"false`, nodes issue its certificates without writing them to the Raft log. Issuing is then "+
		"faster and uses less disk space. Put the field in the profile's file, or run `chancery "+
		"profile set NAME --store=false`.")
	writeParagraph(b, fmt.Sprintf("The profile's `max_validity` must be at most %s. In an "+
		"X.509 profile, `extended_usage` may contain only `serverAuth` and `clientAuth`, and `usage` "+
		"must not contain `contentCommitment`. If you have an approval rule for `profile.write`, "+
		"setting `store = false` needs approval.", lifecycle.MaxUnstoredValidity))
	writeParagraph(b, "A node validates a request for an unstored certificate like any other "+
		"request. Before it signs, the node writes the serial number, subject, names and public key "+
		"hash to its audit journal. `chancery audit list --key ISSUER` shows these records, and "+
		"`chancery report signatures ISSUER` counts the certificates. Chancery keeps the CA key and "+
		"renews its CRL until every unstored certificate has expired. To know when that is, the cluster "+
		"records a time by which they will all have expired, and updates it about once an hour.")
	writeParagraph(b, "### What you give up")
	markdownTable(b, []string{"Feature", "With `store = false`"}, [][]string{
		{"Stopping issuance", "If you revoke a caller or an issuer, an unreachable node can keep issuing until its [permission to sign expires](../guarantees.md#leases-and-fences), normally within seconds. Restricting the profile or reporting a key as compromised can take just as long to reach that node. Setting `strict` in the CA key's policy does not prevent these delays, because nodes do not write unstored certificates to the Raft log."},
		{"Revocation", "An admin or operator must pass the certificate's file to `cert revoke` or `ssh revoke`. You cannot revoke by serial number or with filters such as `--requester`. An X.509 certificate that is valid for 24 hours or less usually has no CRL address, so most verifiers never learn that it was revoked."},
		{"Key compromise", "Revoking a certificate with the reason `keyCompromise` blocks new certificates for its key. For X.509, you must still revoke the key's other unstored certificates one by one. For SSH, an operator needs to revoke only one certificate, because Chancery then adds the public key to the CA's revocation list."},
		{"OCSP and `cert status`", "The status is `unknown` unless the certificate is revoked. The certificates contain no OCSP address."},
		{"Lists, reports and plans", "`cert show` does not find unstored certificates, and Chancery does not warn you before they expire. Unstored certificates are also missing from the output of `cert list`, `issuer affected`, `report dependents`, `principal revoke` and any revocation's `--plan`. Until all unstored certificates have expired, these commands warn that their output is incomplete."},
		{"`cert renew`", "To renew, the caller needs its Chancery credentials as well as the certificate's private key. If the certificate matches several profiles, choose one with `--profile`. If the certificate's CA is revoked, `cert renew --daemon` does not notice and waits for the usual renewal time."},
		{"Retries", "Retrying with the same request ID issues another certificate."},
		{"Key reuse", "Chancery normally refuses to certify one public key for two different requesters. This check cannot see unstored certificates."},
		{"Records", "The only record of a certificate is in the issuing node's audit journal and in backups of that journal. There is no `cert.issued` event."},
	})
	writeParagraph(b, "### Certificates that are always stored")
	b.WriteString("- Certificates ordered through ACME, because the client downloads them later.\n" +
		"- Certificates of an issuer with `--strict-issuance`.\n" +
		"- Renewals of a stored certificate.\n" +
		"- Certificates with more than about 800 bytes of names, because the names would not fit in one audit record.\n")
}
