package calimits

import (
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Settings returns the limits in the settings of the chain's issuers.
func (c Chain) Settings(v *state.View) (s pki.SettingLimits) {
	for _, ca := range c.CAs {
		limits := pki.Limits{PathLen: -1}
		if is := v.Issuer(ca.Issuer); is != nil {
			limits = limitsOfSettings(is)
		}
		limits.Subject = ca.Name()
		s.Issuers = append(s.Issuers, ca.Issuer)
		s.Limits = append(s.Limits, limits)
	}
	return s
}

// limitsOfSettings omits the path length of an imported CA unless an admin has lowered it. The import
// must choose one even if the certificate has none, and the CA may already have a longer chain below it.
func limitsOfSettings(is *lifecycle.Issuer) pki.Limits {
	limits := pki.LimitsOfTerms(&is.IssuerTerms)
	if is.Imported != nil && is.PathLen == is.Imported.MaxPathLen {
		limits.PathLen = -1
	}
	return limits
}

// EnforcedSettings is Settings if the cluster enforces them, and otherwise limits nothing.
func (c Chain) EnforcedSettings(v *state.View) pki.SettingLimits {
	if !v.EnforcesLimitSettings() {
		return pki.SettingLimits{}
	}
	return c.Settings(v)
}

// NewCA prepares the first CA of a direct chain for drafting, within the limits of the chain's
// certificates and settings.
func (c Chain) NewCA(v *state.View, alg lifecycle.Algorithm, links pki.Links) (*pki.CA, error) {
	certs := c.Certificates()
	ca, err := pki.NewCA(certs[0], alg, links, certs[1:]...)
	if err != nil {
		return nil, err
	}
	ca.Confine(c.EnforcedSettings(v))
	return ca, nil
}
