package api

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxLiveCertPages keeps a principal with millions of certificates from delaying the response.
const maxLiveCertPages = 20

// describeLiveCertificates reports the certificates that outlive a revoked principal. A failed
// count is only a warning, because the revocation has already been committed.
func (a *API) describeLiveCertificates(op *wire.Operation, v *state.View, principal string) {
	live, err := countLiveCertificates(v, principal, lifecycle.Instant(a.Clock().UnixMilli()))
	unstored, none := a.unstoredWarnings(v, ""), live == wire.LiveCertificates{}
	live.Incomplete = live.Incomplete || unstored != nil
	op.LiveCertificates = &live
	if none {
		for _, w := range unstored {
			op.Warnings = append(op.Warnings, fmt.Sprintf("%s has no valid stored certificates; %s", principal, w))
		}
		return
	}
	warning := fmt.Sprintf("%d X.509 and %d SSH certificates issued to %s stay valid until they expire or are revoked", live.X509, live.SSH, principal)
	if live.Incomplete {
		warning = "at least " + warning
	}
	if err != nil {
		warning += fmt.Sprintf(" (counting failed: %v)", err)
	}
	op.Warnings = append(append(op.Warnings, warning), unstored...)
	op.Next = append(op.Next, fmt.Sprintf("chancery cert revoke --requester %s --reason %s", principal, lifecycle.PrivilegeWithdrawn))
}

func countLiveCertificates(v *state.View, principal string, now lifecycle.Instant) (wire.LiveCertificates, error) {
	live := wire.LiveCertificates{Incomplete: true}
	q := state.CertQuery{Requester: principal, From: now, States: []lifecycle.CertState{lifecycle.CertIssued}, Limit: state.MaxCertPage}
	for i := 0; i < maxLiveCertPages && live.Incomplete; i++ {
		page, err := v.FindCertificates(q)
		if err != nil {
			return live, err
		}
		for _, c := range page.Certificates {
			if c.SSH() {
				live.SSH++
			} else {
				live.X509++
			}
		}
		q.Cursor, live.Incomplete = page.Next, page.Next != ""
	}
	return live, nil
}
