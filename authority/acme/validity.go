package acme

import (
	"time"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// parseNotAfter validates the expiry that a new order requests. It returns 0 if there is none.
func (d *Service) parseNotAfter(o *order, text string) (lifecycle.Instant, error) {
	if text == "" {
		return 0, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return 0, refuse(Malformed, "notAfter %.40q is not an RFC 3339 time", text)
	}
	p, err := issuing.Profile(d.Ledger.View(), o.Profile)
	if err != nil {
		return 0, err
	}
	notAfter := lifecycle.Instant(t.Truncate(time.Second).UnixMilli())
	if earliest, latest := o.At.Add(lifecycle.Minute), o.At.Add(p.Terms.MaxValidity); notAfter < earliest || notAfter > latest {
		return 0, refuse(Malformed, "notAfter must be between %s and %s, because the max_validity of profile %s is %s", earliest, latest, o.Profile, p.Terms.MaxValidity)
	}
	return notAfter, nil
}
