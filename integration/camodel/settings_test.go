package camodel

import (
	"crypto/x509"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
)

// This file has the rules for limits that the operator has set, and that the certificates may still lack.

// settingsPath returns a CA with the limits that the operator has set for each one in the current chain.
func (k *caKey) settingsPath() (p path) {
	for _, c := range k.currentChain() {
		ca := &x509.Certificate{IsCA: true, MaxPathLen: -1}
		if is := c.key.issuer; is != nil {
			ca = templateOf(is.Terms)
		}
		p = append(p, ca)
	}
	return p
}

// settingsForbid reports whether a key must refuse a certificate because of the settings in its chain.
func (w *world) settingsForbid(k *caKey, cert *x509.Certificate) bool {
	return w.format >= command.Format10 && k.settingsPath().judge(cert) != accepted
}

// checkSettingsRefusal requests a certificate that the certificates in the chain of a key permit, and the
// settings forbid. Until the settings are enforced, status must announce them instead.
func (w *world) checkSettingsRefusal(k *caKey, profilePrefix string) {
	certified, settings := k.path(), k.settingsPath()
	forbidden := filter(orders, func(o *order) bool { return certified.permits(o) && !settings.permits(o) })
	if len(forbidden) == 0 || !w.mustIssue(k) {
		return
	}
	o := w.pickOrder(k, forbidden)
	if w.format < command.Format10 {
		if !w.reportsKey([]string{"limits_not_enforced"}, k) {
			broken("settings-unannounced", "%s will refuse %s after the raise, but status does not report it", k, o)
		}
		w.done["settings-announced"] = true
		return
	}
	if _, err := w.issue(k, profilePrefix, o); err == nil {
		broken("settings-issued", "%s was issued with the chain %v, although by its settings %s", o, k.currentChain(), settings.judge(o.cert))
	}
	w.done["refused by settings: "+string(settings.judge(o.cert))] = true
}

// checkOutsideCAConfined requires that verifiers let a new outside CA issue nothing that the settings
// above it forbid.
func (w *world) checkOutsideCAConfined(cert *x509.Certificate, by *caKey) {
	if w.format < command.Format10 {
		return
	}
	certified := slices.Concat(path{cert}, by.path())
	settings := slices.Concat(path{{IsCA: true, MaxPathLen: -1}}, by.settingsPath())
	if more := certified.beyond(settings); more != "" {
		broken("settings-escaped", "the settings above %s forbid %s, but its new outside CA can issue that", by, more)
	}
}
