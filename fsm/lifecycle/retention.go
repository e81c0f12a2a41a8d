package lifecycle

import "fmt"

// MinRetention is the shortest retention period that can be set.
const MinRetention = Day

// CheckRetention validates the retention periods.
func (s Settings) CheckRetention() error {
	for _, r := range []struct {
		name   string
		period Milliseconds
	}{{"audit_retention", s.AuditRetention}, {"certificate_retention", s.CertificateRetention}} {
		if r.period != 0 && (r.period < MinRetention || r.period > maxDuration) {
			return fmt.Errorf("%s must be between %s and 100 years, or unset to keep records forever, got %s", r.name, MinRetention, r.period)
		}
	}
	return nil
}

// ShortensRetention reports whether s allows deleting records that old keeps.
func (s Settings) ShortensRetention(old Settings) bool {
	shorter := func(now, old Milliseconds) bool { return now != 0 && (old == 0 || now < old) }
	return shorter(s.AuditRetention, old.AuditRetention) || shorter(s.CertificateRetention, old.CertificateRetention)
}
