// Package consumer records which public keys registered verifiers have loaded, and checks
// the proof that they verify with them.
//
// Threat model: a consumer's credential shows who confirms, but only the consumer knows
// what its instances have loaded. So a rotation asks for a proof. For each public key that
// could sign soon, the consumer gets 16 short texts with signatures and says which of them
// are valid. A random half of the signatures comes from a throwaway key of the same type,
// so only the public key tells them apart. One guess in 12,870 is right. A challenge can be
// used once, within five minutes, by the consumer and instance and for the key that it was
// made for. A consumer can still lie about itself: it may prove with one process and load
// nothing in another.
//
// For an hour, a node sends the same 16 items to all instances of a consumer, so HSM
// signatures do not grow with their number. The texts name the instance that requested them
// first. The decoys repeat too, so comparing challenges reveals nothing. Within that hour,
// an instance can copy another's answer, or try all 12,870 answers, each of which is
// audited. Fetching the public key is easier than either: the proof detects a broken
// verifier, not a dishonest one. Algorithm tests use no HSM, and all consumers share them.
//
// Before a node sends cached canaries, the node that signed them repeats its release check.
// So a revocation, a seal or a lost lease stops them as it stops new signatures. The audit
// journal records each signature once, and not its reuse.
//
// A node never trusts the digest that a consumer sends. It computes the digest again from
// the public keys in the log.
//
// Any node gives challenges and keeps the answers in its own memory. The text of a
// challenge names that node, so that the leader can ask it. The leader records
// confirmations, many in one entry: see confirmationQueue.
//
// Concurrency: a Service may be used from any number of goroutines. Each of its parts has
// its own lock, which is held only for access to memory.
package consumer
