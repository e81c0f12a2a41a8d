package health

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// expiryNotice is the advance warning for a certificate that the cluster cannot renew.
const expiryNotice = report.ExpiryNotice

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
		if ca := c.View.CACertByKID(i.KID); ca != nil {
			for _, e := range report.CurrentExpiries(c.View, ca, c.Now) {
				isFirst := notAfter == 0 || e.Due < notAfter || (e.Due == notAfter && e.Part == report.OwnCertificate)
				if !c.reportsAsImported(e) || c.Now < e.LateAt || !isFirst {
					continue
				}
				notAfter = e.Due
				what = "a certificate in the imported chain"
				if e.Part == report.OwnCertificate {
					what = "the imported certificate"
				}
			}
		} else if cert := i.Certificate; cert != nil && cert.Imported() && c.Now.Add(expiryNotice) >= cert.NotAfter {
			notAfter = cert.NotAfter
		}
	}
	if notAfter == 0 {
		return problems
	}
	next := "import a new key with its certificate: docs/guides/key-custody.md"
	if issuer != nil && issuer.Kind == lifecycle.RootIssuer {
		next = hint.ExtendRoot + ", or " + hint.ReplaceRoot
	} else if issuer != nil {
		next = c.certifyHint(issuer)
	}
	return append(problems, Problem{Code: ImportedCertExpiring, Critical: c.Now > notAfter, Key: k.ID, Deadline: notAfter,
		Hint:    next,
		Message: fmt.Sprintf("%s of %s %s, and Chancery does not renew it", what, k.ID, c.expiry(notAfter))})
}

// reportsAsImported reports whether importProblems covers e.
func (c Cluster) reportsAsImported(e report.CAExpiry) bool {
	is := c.View.Issuer(e.CA.Issuer)
	active := c.View.Key(is.Name).Active == e.CA.Version
	return active && isCurrentCertificate(e) && is.IsImported(e.CA.Version) && is.Kind != lifecycle.IssuingIssuer
}
