package authority

import (
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// compromiseScope returns how far a principal's report that the key of c is compromised may
// reach. It fails if the log cannot limit the revocation to that scope.
func compromiseScope(v *state.View, principal string, c *lifecycle.Certificate) (lifecycle.CompromiseScope, error) {
	scope := lifecycle.ScopeRequester
	switch p := v.Principal(principal); {
	case access.Decide(p, permission.CertRevoke, "*").Allowed: // only a grant on all keys matches
		scope = lifecycle.ScopeCluster
	case access.Decide(p, permission.CertRevoke, c.Issuer).Allowed:
		scope = lifecycle.ScopeIssuer
	}
	switch {
	case c.Test: // an enrolment does not prove possession of the probe key
		return scope, nil
	case c.SSH():
		return scope, nil
	case c.Profile == lifecycle.ProfileOCSP && scope.Limited():
		return 0, &Denied{"a node's OCSP responder key serves every issuer, so reporting its compromise requires the admin or operator role on all keys: use --reason superseded"}
	case c.NodeTLS() && scope.Limited():
		return 0, &Denied{"this certificate is for a node's identity key, so reporting its compromise requires the admin or operator role on all keys: use --reason superseded"}
	case scope == lifecycle.ScopeRequester && c.Revocation != nil && c.Revocation.Unrecorded:
		// The request may have been rejected because the key belongs to another principal.
		return 0, Refuse(state.CertificateRevoked, "ask an operator to report the compromise", "certificate %s was never released and is already revoked", c.Serial)
	case c.Revocation != nil && c.Revocation.Scope.Limited():
		// It was revoked along with an untracked certificate. Its own CSR proved possession.
		return lifecycle.ScopeCluster, nil
	}
	return lifecycle.ScopeUnset, nil
}
