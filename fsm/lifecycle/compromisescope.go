package lifecycle

// CompromiseScope limits the effect of reporting an SSH certificate's key as compromised.
// Anyone can have any public key certified, so the report reaches only as far as the
// reporter's permissions. Wider scopes have larger values.
type CompromiseScope uint8

const (
	// ScopeUnset is used for X.509, where a CSR proves possession of the key, and before
	// Format 5. It covers all certificates for the key but says nothing about the reporter,
	// so any other scope may replace it.
	ScopeUnset     CompromiseScope = iota
	ScopeRequester                 // certificates of the same requester and, if it has one, the same person
	ScopeIssuer                    // certificates signed by the same CA key
	ScopeCluster                   // all certificates
)

// Limited reports whether the key stays usable outside the scope.
func (s CompromiseScope) Limited() bool { return s == ScopeRequester || s == ScopeIssuer }

// Covers reports whether a compromise reported for c extends to other, which has the same key.
func (s CompromiseScope) Covers(c, other *Certificate) bool {
	switch s {
	case ScopeRequester:
		return other.Requester == c.Requester && (c.Person == "" || c.Owner().Same(other.Owner()))
	case ScopeIssuer:
		return other.Issuer == c.Issuer
	}
	return true
}

// EscalatedBy reports whether revoking again would report a new or wider compromise.
func (r *CertRevocation) EscalatedBy(reason Reason, scope CompromiseScope) bool {
	return reason.IsCompromise() && (!r.Reason.IsCompromise() || scope > r.Scope)
}
