// Package audit is a node's journal of its decisions and signatures: append-only and
// hash-chained, on the local disk. Nothing happens without a record: a caller acts only
// after Append has returned without an error, and Append returns only after the record is
// on the disk. After Begin a caller may act while the disk syncs, and answers after that.
//
// Threat model. Each line has the SHA-256 of its content and of the previous line's hash.
// So changing, removing or inserting a line breaks the chain from there on. Whoever can
// write to the disk can still remove lines from the end, or rewrite everything from some
// line on, because the chain contains no secret. That is only detected with a head
// (sequence number and hash) that is stored elsewhere. Verify accepts such heads as
// anchors.
//
// Failure model. A failed write or sync is never repeated: after a failed fsync the kernel
// may have dropped the pages and report success the next time. The journal then refuses
// everything with ErrUnavailable until the node is restarted, which reads and rewrites the
// last segment. A write that finds the disk full is the exception: it is undone before any sync,
// so only its callers fail, and the journal works again once there is space.
//
// Space for records is reserved with zeros, so that a sync does not have to allocate it.
// After a killed process they remain at the end of the last segment. No line contains a
// zero, so readers recognize them. After a stop of the machine, some sectors of the last
// unacknowledged write may be missing: see torn.
//
// Sealing. Seal replaces a closed segment with a compressed file, from which the original lines
// can be restored exactly. Searches trust the file's summary to skip records; Verify checks it
// against them. Prune deletes the oldest sealed segments and records that in the chain.
//
// Concurrency model. Any goroutine may append. Callers encode their own records. One
// goroutine numbers, chains and writes all records that were queued during the previous
// sync, with one write and one fdatasync. So a single record costs one sync, and many share
// one.
package audit

import (
	"errors"
	"time"
)

// Errors of this package. Callers test them with errors.Is.
var (
	// ErrUnavailable is returned when the disk has refused a write or a sync. It
	// stays until the journal is opened again, or until a full disk has space.
	ErrUnavailable = errors.New("audit journal is unavailable")
	// ErrBusy is returned when the queue is full. Nothing was recorded.
	ErrBusy = errors.New("audit queue is full")
	// ErrInvalid is returned for a record that exceeds the limits in limits.go.
	ErrInvalid = errors.New("invalid audit record")
	// ErrBroken is returned if the hash chain on the disk is wrong.
	ErrBroken = errors.New("audit chain is broken")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("audit journal is closed")
)

// Kind says what a record is about. Kinds are part of the file format: they are added and
// never renamed.
type Kind string

const (
	Decision     Kind = "decision"      // a caller's request was allowed or denied
	Outcome      Kind = "outcome"       // how an allowed request ended
	BreakGlass   Kind = "glass.broken"  // a change that needs approvals was asked for without them
	SignIntent   Kind = "sign.intent"   // a key is about to be used
	SignReleased Kind = "sign.released" // the signature passed the release check
	SignRefused  Kind = "sign.refused"  // a signature was requested or made, and not released
	Settled      Kind = "certs.settled" // the log knows every certificate that was announced up to the record with the number Index
	Start        Kind = "start"         // the node began to serve
	Stop         Kind = "stop"          // the node stopped cleanly
	Recovered    Kind = "recovered"     // Open dropped an incomplete last line
	Pruned       Kind = "pruned"        // retention deleted the records up to the one with the number Index and the hash Digest

	// These are the signing kinds for a key pair's sample, which is not counted as a use of the key.
	SampleIntent   Kind = "sample.intent"
	SampleReleased Kind = "sample.released"
	SampleRefused  Kind = "sample.refused"
)

// CanaryVerb is the Verb of a canary: a test signature with which a verifier proves that it has a public key.
const CanaryVerb = "key.canary"

// TestTokenVerb is the Verb of a JWT for a consumer's test identity.
const TestTokenVerb = "jwt.test"

// TestCertificateVerb is the Verb of a certificate for a consumer's test identity.
const TestCertificateVerb = "cert.test"

// IsTestVerb reports whether a signature with this Verb only tests a verifier. Reports count those separately,
// and they do not show that a key is in use.
func IsTestVerb(verb string) bool {
	return verb == CanaryVerb || verb == TestTokenVerb || verb == TestCertificateVerb
}

// Record is one event. Empty strings and zero numbers are left out of the stored
// line, Allowed is always written.
type Record struct {
	At        time.Time // stored in UTC to the millisecond; the journal's clock when zero
	Node      string    // set by the journal
	Kind      Kind
	Principal string
	Person    string // who logged in as Principal with single sign-on, as PROVIDER/NAME
	Verb      string
	Key       string
	Version   uint64
	KID       string // RFC 7638 thumbprint of the instance used
	RequestID string
	Remote    string // the caller's network address
	Allowed   bool
	Code      string // error code of the API; "" = success
	Detail    string // cut to maxDetailBytes; never contains secrets
	Digest    string // lower-case hex: of what is signed, or of the command
	Index     uint64 // index of the state on which the decision is based, or of the command's own entry
}

// Entry is a stored record with its position in the chain.
type Entry struct {
	Seq  uint64 // 1 for a journal's first record, no gaps
	Prev string // hash of the previous line, hex
	Hash string // SHA-256 of this line up to its hash member, hex
	Record
}

// Head names the last line of a chain. If it is stored elsewhere, it can prove later that
// nothing up to that line has changed.
type Head struct {
	Seq  uint64 `json:"seq"`
	Hash string `json:"hash"`
}
