// Package idp verifies tokens of identity providers: GitHub Actions, GitLab, Kubernetes,
// SPIFFE and others that sign JWTs. Such a token is a credential of a principal.
//
// Threat model: anybody can send any text as a token, and everybody with an account at a
// public provider can get real tokens for any audience. A token is therefore accepted only
// with the configured issuer and audience, if a public key from the log verifies it, and if a
// principal has its claims. The key determines the algorithm, and the token alone never does.
// A provider can send any answer, of any length and at any speed. Nodes contact it only at its
// configured host, without redirects, and through no proxy but the configured one. A leader can
// record any key, so under signed_changes=required each node also fetches the keys: see KeyCache.
//
// Concurrency: everything may be used from any number of goroutines.
package idp
