package health

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// expiryNotice is the advance warning for a certificate that the cluster cannot renew.
const expiryNotice = 30 * lifecycle.Day

// importProblems reports an unfinished CRL import and the expiry of imported certificates.
func (c Cluster) importProblems(k *lifecycle.Key, active *lifecycle.Version) []Problem {
	var problems []Problem
	issuer := c.View.Issuer(k.ID)
	if issuer != nil && issuer.MissingCRLEntries() > 0 {
		problems = append(problems, Problem{Code: CRLImportIncomplete, Critical: true, Key: k.ID, Hint: fmt.Sprintf("chancery issuer import-crl %s --crl FILE", k.ID),
			Message: fmt.Sprintf("%d entries of the previous CRL of %s have not been imported", issuer.MissingCRLEntries(), k.ID)})
	}
	if active == nil || !active.Provenance().External() {
		return problems
	}
	var notAfter lifecycle.Instant
	what := "the imported certificate"
	for _, i := range c.View.PublicKeys(active) {
		if ca := c.View.CACertByKID(i.KID); ca != nil && issuer.IsImported(active.Number) && issuer.Kind != lifecycle.IssuingIssuer {
			notAfter = ca.NotAfter
			for _, above := range c.View.CurrentLink(ca).Certs {
				if above.NotAfter < notAfter {
					notAfter, what = above.NotAfter, "a certificate in the imported chain"
				}
			}
		} else if i.Certificate != nil && i.Certificate.Imported() {
			notAfter = i.Certificate.NotAfter
		}
	}
	if notAfter == 0 || c.Now.Add(expiryNotice) < notAfter {
		return problems
	}
	when := "expired at " + notAfter.String()
	if c.Now <= notAfter {
		when = "expires " + c.countdown(notAfter)
	}
	next := "import a new key with its certificate: docs/guides/key-custody.md"
	if issuer != nil && issuer.Kind == lifecycle.RootIssuer {
		next = hint.ExtendRoot + ", or " + hint.ReplaceRoot
	} else if issuer != nil {
		next = c.certifyHint(issuer)
	}
	return append(problems, Problem{Code: ImportedCertExpiring, Critical: c.Now > notAfter, Key: k.ID, Deadline: notAfter,
		Hint:    next,
		Message: fmt.Sprintf("%s of %s %s, and Chancery does not renew it", what, k.ID, when)})
}
