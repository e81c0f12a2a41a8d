package health

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxImpactPages keeps a CA with millions of certificates from delaying a plan.
const maxImpactPages = 20

// Impact describes the unrenewed certificates that would stop verifying.
type Impact struct {
	Count      int
	Example    *lifecycle.Certificate // nil if Count is 0
	Incomplete bool                   // there may be more

	UnstoredUntil lifecycle.Instant // uncounted, unstored certificates may be valid until then; 0 = none
}

// DistrustImpact finds the certificates that have one of cas in their current or original chain.
func DistrustImpact(view *state.View, now lifecycle.Instant, cas []*lifecycle.CACert) (Impact, error) {
	v, impact, pages := NewValidity(view, now), Impact{Incomplete: true}, 0
	v.planned = cas
	planned := func(d *Deadline) bool { return d != nil && slices.Contains(cas, d.CA) }
	for _, ca := range v.Failing() {
		if t := view.CertTally(ca.KID); t.HasUnstored(now) && slices.ContainsFunc(v.Deadlines(ca), planned) {
			impact.UnstoredUntil = max(impact.UnstoredUntil, t.UnstoredUntil)
		}
		q := state.CertQuery{KID: ca.KID, From: now, ToRenew: true, Limit: state.MaxCertPage}
		for more := slices.ContainsFunc(v.Deadlines(ca), planned); more; more = q.Cursor != "" {
			page, err := view.FindCertificates(q)
			if err != nil || pages == maxImpactPages {
				return impact, err
			}
			for _, cert := range page.Certificates {
				if !planned(v.Deadline(cert)) {
					continue
				}
				if r, err := v.RenewalOf(cert); err != nil {
					return impact, err
				} else if !r.Replaced {
					impact.Count, impact.Example = impact.Count+1, cert
				}
			}
			if q.Cursor = page.Next; q.Cursor != "" {
				pages++
			}
		}
	}
	impact.Incomplete = v.Err() != nil
	return impact, v.Err()
}
