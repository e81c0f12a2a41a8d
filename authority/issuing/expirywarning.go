package issuing

import (
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// expiryWarning is View.Warning without the certificates that have a derived successor, which Apply does
// not know. The command still moves the position past them.
func expiryWarning(v *state.View, now lifecycle.Instant) (*command.WarnExpiring, error) {
	w, err := v.Warning(now)
	if err != nil || w == nil {
		return nil, err
	}
	certs, err := v.CertificatesOf(w.Serials)
	if err != nil {
		return nil, err
	}
	w.Serials = nil
	validity := health.NewPermanentValidity(v, now)
	for _, cert := range certs {
		if cert == nil {
			continue
		}
		renewal, err := validity.RenewalOf(cert)
		if err != nil {
			return nil, err
		}
		if !renewal.Replaced || renewal.Warning() != "" { // the event cannot be made up for later
			w.Serials = append(w.Serials, cert.Serial)
		}
	}
	return w, nil
}
