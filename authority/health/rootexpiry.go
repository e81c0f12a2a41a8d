package health

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/internal/hint"
)

// expiringRoots reports the roots whose copies in trust stores expire soon. It is a notice, because
// the cluster cannot tell whether those copies have been replaced.
func (p *problems) expiringRoots() {
	for _, ca := range p.View.CACerts("") {
		if !ca.IsRoot() || !p.View.CATrusted(ca, p.Now) {
			continue
		}
		is, at := p.View.Issuer(ca.Issuer), ca.FirstExpiry(p.Now)
		what, notice := "the certificate", expiryNotice
		if at < ca.NotAfter {
			what, notice = "an earlier certificate", rootNotice
		} else if is.IsImported(ca.Version) {
			continue // importProblems reports it
		}
		if p.Now.Add(notice) >= at {
			p.record(Problem{Code: codeRootExpiring, Key: ca.Issuer, Deadline: at, Hint: hint.RenewRoot(is, ca, p.Now),
				Message: fmt.Sprintf("%s of root %s expires %s: verifiers without a newer one then reject every certificate below it", what, caName(ca), p.countdown(at))}, string(ca.Issuer), "")
		}
	}
}
