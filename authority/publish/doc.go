// Package publish makes what verifiers need from one View: trust sets as canonical JWK
// Sets, exports of single public keys, and status answers. It also signs status statements
// with the node's status key.
//
// All results are derived from the state and can be dropped at any time. Nothing here reads
// a clock, a disk or a key store. Two rules provide the security. A public key is published
// as a trust anchor only while lifecycle.Instance.InTrustSet is true in the same View. And
// "good" requires a View that the caller knows to be fresh, while "revoked" may come from
// any View. So an answer from an old state may be too strict, but never too permissive.
//
// Functions may be called from any goroutine. Cache has immutable entries, which are found
// by the revisions of their rows, so a cached read costs one map lookup. Attestor has the
// status key. It signs a limited number of statements at a time, and returns an error when
// too many wait.
package publish

import "errors"

var (
	// ErrNoKey is returned when no key has the name.
	ErrNoKey = errors.New("no such key")
	// ErrNoInstance is returned when no public key matches the selection.
	ErrNoInstance = errors.New("no public key matches the selection")
	// ErrUntrusted is returned when all matching keys are outside the trust set.
	ErrUntrusted = errors.New("the public key is not in the trust set")
	// ErrSeveral is returned when one public key was requested and several match.
	ErrSeveral = errors.New("several public keys match: name one with its kid")
	// ErrFormat is returned for an export format that does not exist.
	ErrFormat = errors.New("unknown export format: choose pem, der, jwks, ssh or krl")
	// ErrNotSSH is returned when an ML-DSA key was requested in an OpenSSH format.
	ErrNotSSH = errors.New("OpenSSH has no format for ML-DSA keys")
	// ErrNoList is returned when an OpenSSH revocation list is requested for a key with
	// another purpose.
	ErrNoList = errors.New("only keys of purpose ssh have a revocation list of OpenSSH")
)
