// Package pkcs11 is the HSM driver for one token of any PKCS#11 module. It makes key pairs
// with crypto11 where possible, and everything else with Cryptoki calls. Without cgo, or with
// the tag nopkcs11, the package is empty, and hsm.Open says that the driver is not in this
// build.
//
// Threat model: the token protects the private keys, and this package prevents accidental
// misuse of the token. It never signs an input of the wrong length, never trusts a look-up
// without login, never offers a refused PIN again, never uses a handle from before a
// recovery, and never deletes an object unless CKA_ID and public key match. After each
// connection, it verifies the signatures of a key until one was correct.
//
// Concurrency: a PKCS#11 library has one state for the whole process, so all stores of a
// library share a module, which has a lock. Calls that sign or look up hold it shared. Calls
// that destroy, connect, recover or close hold it exclusively, and so do those that generate
// if the module needs it. conn, the workers' sessions and the key cache may only be used
// while holding the lock.
//
// A call in the library cannot be cancelled. It runs on a worker goroutine, so that its
// caller can leave at the deadline. The worker remains busy, and if all workers have been
// busy for AbandonAfter, the process ends. Waiting for an RSA key generation does not count.
package pkcs11
