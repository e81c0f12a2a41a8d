package limitchange

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A schedule describes when the limits in an issuer's settings reach its certificates.
type schedule struct {
	warning string // "" if there is nothing to report
	delay   string // when the certificate gets the limits, and how to hasten that; completes "they take effect"
	when    string // see outlook; "" if no certificate gets other limits
	atOnce  bool   // the change itself causes a new certificate
}

// scheduleOf takes an issuer with its new settings, and whether its limits are among the changes.
func scheduleOf(v *state.View, is *lifecycle.Issuer, changed bool, now lifecycle.Instant) schedule {
	rows := keysInUse(v, is.Name, now)
	if len(rows) == 0 {
		return schedule{}
	}
	if is.Kind == lifecycle.RootIssuer {
		return earliestRootSchedule(v, is, rows, changed)
	}
	if !changed {
		return schedule{}
	}
	s := schedule{
		delay: "with its next CA certificate: " + hint.Recertify(v, is),
		when:  fmt.Sprintf("with the next CA certificate of %s", is.Name),
	}
	if is.Kind == lifecycle.IssuingIssuer {
		s.when += fmt.Sprintf(", which the cluster signs by itself after %s", calimits.RenewalAt(is, rows[0]))
	}
	return s
}

// earliestRootSchedule prefers a version that is re-signed at once to one that is re-signed later, and
// otherwise the newest. The cluster re-signs an earlier version too, for as long as verifiers trust it.
func earliestRootSchedule(v *state.View, is *lifecycle.Issuer, rows []*lifecycle.CACert, changed bool) schedule {
	s := rootSchedule(v, is, rows[len(rows)-1], changed)
	for _, row := range slices.Backward(rows[:len(rows)-1]) {
		earlier := rootSchedule(v, is, row, changed)
		if (earlier.atOnce && !s.atOnce) || (earlier.when != "" && s.when == "") {
			s = earlier
		}
	}
	return s
}

func rootSchedule(v *state.View, is *lifecycle.Issuer, row *lifecycle.CACert, changed bool) schedule {
	cert, err := pki.ParseCA(row.DER)
	if err != nil {
		return schedule{warning: unchecked(is.Name, err)[0]}
	}
	changes := pki.ScopeOf(cert).Changes(pki.ScopeOfTerms(&is.IssuerTerms))
	distribute := fmt.Sprintf("Verifiers enforce them once they have the re-signed root: chancery issuer show %s --roots FILE", is.Name)
	switch imported := is.IsImported(row.Version); {
	case len(changes) == 0:
	case imported && changed:
		return schedule{warning: fmt.Sprintf("the certificate of %s is imported, and keeps its limits. To give verifiers the new ones, %s", is.Name, hint.ReplaceRoot)}
	case imported:
	case calimits.RootTooShort(is, row):
		return schedule{
			warning: fmt.Sprintf("the longer validity re-signs root %s now, with the limits in its settings (%s). %s", is.Name, strings.Join(changes, "; "), distribute),
			when:    fmt.Sprintf("once they have the re-signed certificate of %s", is.Name),
			atOnce:  true,
		}
	case changed:
		return schedule{
			delay: fmt.Sprintf("when it is re-signed, which happens by itself after %s, or when its validity is raised. To apply them now: %s",
				calimits.RenewalAt(is, row), resignHint(v, is, row)),
			when: fmt.Sprintf("once %s is re-signed", is.Name),
		}
	}
	return schedule{}
}

// resignHint returns how a root gets a certificate with the limits in its settings.
func resignHint(v *state.View, is *lifecycle.Issuer, row *lifecycle.CACert) string {
	days := lifecycle.Milliseconds(row.NotAfter-row.NotBefore)/lifecycle.Day + 1
	longer := *is
	longer.CAValidity = days * lifecycle.Day
	if longer.Check() != nil || !calimits.RootTooShort(&longer, row) {
		return hint.ReplaceRoot
	}
	return fmt.Sprintf("chancery issuer set %s --validity %dd", is.Name, days)
}
