// Package pki decides the content of a certificate before it is signed: which names a
// requester may have, which keys may be certified, what the profile requires, and whether a
// verifier would accept the result.
//
// Threat model: anybody who may issue sends certificate requests, and every byte of them
// may be hostile. Nothing but the public key is used unless the profile allows it, and
// Request.Omitted reports the rest. This package makes the bytes that the HSM signs. It first signs
// them with a throwaway key and verifies the result, so the HSM never signs a certificate
// that verifiers would reject.
//
// Results depend only on the arguments, except for the throwaway keys, which are made once
// for each algorithm. Concurrency: everything may be called from any goroutine.
package pki
