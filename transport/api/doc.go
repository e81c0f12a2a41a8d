// Package api is a node's HTTPS API: JSON over HTTP for callers with an identity. Each route
// is declared beside its handler, with the size limit of its body and the types that it reads
// and writes. The OpenAPI description is generated from these declarations.
//
// Threat model: a caller is identified by the private key of a client certificate or by a
// bearer token, if the replicated state knows it. Nothing else in a certificate or header is
// trusted. Only the leader decides changes. A request with a token is forwarded to the
// leader, which checks the token again; a caller with a client certificate is redirected. So
// no node vouches for another node's caller. Bodies have limits for size and time and are
// decoded strictly. An invalid body is a 4xx, and a panic is a 500 without details.
//
// Concurrency: an API may be used from any goroutine. Its caches hold immutable values behind
// atomic pointers, and requests take no common lock.
package api
