package health

import (
	"slices"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// nodeTLSGrace is much longer than a new node or CA needs to get the certificates for tls_names.
const nodeTLSGrace = 5 * lifecycle.Minute

// nodeTLS reports nodes that clients with only the root cannot verify, or soon will not.
func (p *problems) nodeTLS() {
	settings := p.View.Cluster().Settings
	issuer := lifecycle.KeyID(settings.TLSIssuer)
	if issuer == "" {
		return
	}
	const effect = "clients that trust only its root cannot connect"
	if p.View.Issuer(issuer) == nil {
		p.add(warning, codeNodeTLSMissing, "", "create that issuer, or run chancery cluster set tls_issuer=NAME", "the issuer in tls_issuer does not exist, so %s", effect)
		return
	}
	if refusal := p.checkTLSNames(issuer, settings.TLSNames); refusal != nil {
		p.add(warning, codeNodeTLSMissing, "", "widen the limits with chancery issuer set "+string(refusal.Issuer)+", or run chancery cluster set tls_issuer=NAME",
			"the nodes cannot renew their certificates for tls_names, because the settings of issuer %s forbid them; once they expire, %s", refusal.Issuer, effect)
		return
	}
	// An issuer that cannot issue has a problem of its own.
	if !slices.ContainsFunc(p.View.CACerts(issuer), func(ca *lifecycle.CACert) bool {
		return p.View.CATrusted(ca, p.Now) && p.View.RevokedInChain(ca) == nil && p.Now > ca.BoundAt.Add(nodeTLSGrace)
	}) {
		return
	}
	var names []string
	for _, n := range p.View.Nodes() {
		if !n.Trusted() || p.Now <= n.Joined.At.Add(nodeTLSGrace) {
			continue
		}
		cert, err := p.View.NodeTLSCertificate(n.ID, p.Now)
		if err == nil && (!servesTLSNames(cert, settings, p.Now) || p.View.RevokedInChain(p.View.CACertByKID(cert.IssuerKID)) != nil) {
			names = append(names, n.Name)
		}
	}
	if len(names) > 0 {
		p.add(warning, codeNodeTLSMissing, "", "check that the issuer permits tls_names, and read the log of a node that has its key",
			"the certificate for tls_names is missing or expiring on %s; without one from tls_issuer, %s", shortList(names), effect)
	}
}

// checkTLSNames returns why the settings in the chain of an issuer's active keys forbid a node's certificate
// for names, or nil. Those certificates last only days, so the report must not wait for their expiry.
func (p *problems) checkTLSNames(issuer lifecycle.KeyID, names []string) *pki.SettingError {
	claims := pki.ClaimsOfRecord(&lifecycle.Certificate{DNS: names}, pki.Builtin("server"))
	for _, ca := range p.View.CACerts(issuer) {
		if ca.Version != p.View.Key(issuer).Active || !p.View.CATrusted(ca, p.Now) {
			continue
		}
		chains, err := calimits.Graph{View: p.View, Now: p.Now}.Chains(ca)
		if err != nil {
			continue // such a key issues nothing, whatever the settings are
		}
		if refusal := chains[0].EnforcedSettings(p.View).Check(claims); refusal != nil {
			return refusal
		}
	}
	return nil
}

// servesTLSNames reports whether a node's certificate, which may be nil, matches the current settings
// and is not about to expire.
func servesTLSNames(cert *lifecycle.Certificate, s lifecycle.Settings, now lifecycle.Instant) bool {
	return cert != nil && cert.Revocation == nil && cert.Issuer == lifecycle.KeyID(s.TLSIssuer) && s.AreTLSNames(cert.DNS) &&
		now.Add(lifecycle.NodeTLSLifetime/4) <= cert.NotAfter
}
