package api

import "context"

// forwardedVaultLogin is the second value of headerForwarded if the request came from a Vault login.
// A separate header would not do, because a node of 0.7.0 would relay a caller's own.
const forwardedVaultLogin = "vault-login"

type vaultLoginKey struct{}

// WithVaultLogin marks a request whose wire.HeaderPrincipal is the role of a Vault login. Only such a
// request can select among the principals that a workload's JWT matches.
func WithVaultLogin(ctx context.Context) context.Context {
	return context.WithValue(ctx, vaultLoginKey{}, true)
}

// isVaultLogin reports whether WithVaultLogin marked the request, here or on the node that relayed it.
func (c *call) isVaultLogin() bool {
	if c.r.Context().Value(vaultLoginKey{}) != nil {
		return true
	}
	values := c.r.Header[headerForwarded]
	if len(values) != 2 || values[1] != forwardedVaultLogin {
		return false
	}
	return c.IsNode != nil && c.r.TLS != nil && c.IsNode(c.r.TLS.PeerCertificates)
}
