// Package provision makes the key pairs in one node's HSM partition match the log, and
// reports to the log what the partition really has.
//
// A key pair is made in three steps. The intent in the log names a CKA_ID. The node
// generates a key pair with exactly that id. BindInstance registers the public key with a
// proof of possession. The process can stop between any two steps, because each run first
// looks the CKA_ID up: it continues with a key pair that exists, and makes one that does
// not.
//
// A shared key is not generated in place. It arrives in an envelope (transfer.go) or is
// already in the key store (adopt.go), and is then bound in the same way. The node keeps a
// transport key ready for the envelopes of new versions (reusablekey.go).
//
// Three rules decide the rest. It never generates a key pair for an instance that has a
// public key already. It never deletes anything because of a conclusion. And it tells a
// failed look-up from "not found", and "not found" from "erased": a missing key pair counts
// as erased only if a note on the disk says that its destruction was started. Unknown
// objects are counted and not touched.
//
// Threat model: the key store may return wrong data. If a public key differs from the
// registered one, or two objects share a CKA_ID, the instance is quarantined at once,
// without waiting for the log (Usable). No instance is reported as ready before it has
// signed.
//
// Concurrency: the goroutine of Run decides everything. It starts others only for calls that
// take long: to make several key pairs at the same time, to report them to the leader, and to list
// the key store while it serves emergencies. State, Usable, CheckUsable and StoreChecked may be
// called from any goroutine.
package provision
