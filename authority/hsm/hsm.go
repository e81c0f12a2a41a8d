// Package hsm is the interface to the device that holds private keys. A KeyStore is the
// partition of ONE node, and the private keys that it stores never leave it.
//
// Threat model: a KeyStore never deletes, replaces or makes a key pair because something
// seems to be missing. Only Generate and Receive create and only Destroy destroys, each for one
// exact CKA_ID. (A call that fails may remove what it has just made.) "The look-up failed" and
// "the look-up found nothing" are different errors, because a broken session causes the first
// and a wiped token the second.
//
// Concurrency: every method may be called from any goroutine.
package hsm

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ObjectID is the CKA_ID of a key pair: 16 random bytes, chosen when the key pair is planned.
type ObjectID [16]byte

func (id ObjectID) String() string { return hex.EncodeToString(id[:]) }

// Errors that drivers wrap with details. Callers test them with errors.Is.
var (
	ErrNotFound    = errors.New("no such key pair in the key store")      // the look-up succeeded and found nothing
	ErrExists      = errors.New("a key pair with this id already exists") // Generate never overwrites
	ErrAmbiguous   = errors.New("several objects share one CKA_ID")       // quarantine them and use none
	ErrMismatch    = errors.New("the object under this CKA_ID is not the registered key")
	ErrUnsupported = errors.New("the key store cannot do this algorithm")
	ErrBusy        = errors.New("the key store's queue is full")  // nothing was signed; try another node
	ErrUnavailable = errors.New("the key store does not answer")  // the token is absent, or session or device failed
	ErrLocked      = errors.New("the token refused the PIN")      // never retried automatically
	ErrInput       = errors.New("wrong input length for the key") // digest length, oversize message
	ErrClosed      = errors.New("the key store is closed")
	ErrCorrupt     = errors.New("the stored key is damaged or encrypted with another secret") // the key exists but cannot be opened
	ErrSignature   = errors.New("the signature does not verify")
	ErrNoNotes     = errors.New("the key store holds nothing but keys") // see NoteKeeper

	// ErrDenied means that the node lacks a permission. The key pair may exist.
	ErrDenied = errors.New("the key store denied access")
	// ErrNotVisible means that an eventually consistent key store found nothing, but would not
	// show a recently created key pair yet. Calling Generate is safe; reporting a loss is not.
	ErrNotVisible = errors.New("the key pair is missing, or too new to be visible")
)

// PendingDeletion is the ErrNotFound for a key pair that the key store has disabled and will
// delete. Until then, an administrator of the key store can recover it.
type PendingDeletion struct {
	Name string    // of the key in the key store's own tools
	At   time.Time // zero = not known yet
}

func (p *PendingDeletion) Error() string {
	if p.At.IsZero() {
		return p.Name + ": deletion scheduled"
	}
	return p.Name + ": deletion scheduled for " + p.At.UTC().Format(time.RFC3339)
}

// Is makes errors.Is(err, ErrNotFound) true.
func (p *PendingDeletion) Is(target error) bool { return target == ErrNotFound }

// Busy is an ErrBusy with the time after which another call may succeed.
type Busy struct {
	After time.Duration // from now; the queue should be empty by then
}

func (b *Busy) Error() string {
	return fmt.Sprintf("%v; try again in %v", ErrBusy, b.After.Round(100*time.Millisecond))
}

// Is makes errors.Is(err, ErrBusy) true.
func (b *Busy) Is(target error) bool { return target == ErrBusy }

// Object is one key pair, as the device reports it.
type Object struct {
	ID         ObjectID
	Label      string
	SPKI       []byte // DER SubjectPublicKeyInfo
	Attributes Attributes

	// Disabled explains why the key store refuses to use the key pair, and is empty otherwise. The
	// SPKI of a disabled key pair may be nil.
	Disabled string
}

// Attributes says how a private key is protected, as the device reports it (names as in
// PKCS#11). For the software key store only Sensitive, Extractable and Sign have a meaning,
// and Extractable is true.
type Attributes struct {
	Sensitive, AlwaysSensitive    bool
	Extractable, NeverExtractable bool
	Sign, Decrypt, Unwrap, Derive bool
	Modifiable, Copyable          bool
	Local                         bool // CKA_LOCAL: generated inside the token

	// Some tokens report for their own keys that these were not made inside or not always
	// protected. The reports of such a token prove nothing.
	LocalUnknown   bool // Local proves nothing
	HistoryUnknown bool // AlwaysSensitive and NeverExtractable prove nothing

	// Wrappable is set if the token ignores CKA_EXTRACTABLE=false and wraps such keys anyway.
	Wrappable bool
}

// Spec describes the key pair to make.
type Spec struct {
	ID    ObjectID
	Label string // shown by token tools: "<key>/<version>"
	Alg   lifecycle.Algorithm
	Bits  int // RSA modulus bits, else 0
}

// Ref identifies the key to sign with. If the device's public key under ID is not SPKI, the
// call fails with ErrMismatch: after a token was initialized again, an old handle may belong
// to another key.
type Ref struct {
	ID   ObjectID
	SPKI []byte
	Alg  lifecycle.Algorithm

	// Locator selects an adopted key. If it is set, ID is only used in messages.
	Locator Locator
}

// Health is the cached state of the device. Reading it does not use the device.
type Health struct {
	OK     bool
	Why    string // empty if OK; otherwise what happened, and what to do
	Locked bool   // the PIN was refused, and there will be no automatic attempt
	Token  string // label, or directory of the software key store
	Serial string
}

// KeyStore is the partition of one node.
type KeyStore interface {
	// Driver returns "pkcs11", "soft" or "awskms".
	Driver() string
	// Check returns ErrUnsupported if keys with this algorithm and size cannot be made and
	// used. It does not use the device.
	Check(alg lifecycle.Algorithm, bits int) error
	// Generate makes a key pair with exactly this ID, reads its attributes back and returns
	// it. It returns ErrExists if any object has the ID.
	Generate(ctx context.Context, spec Spec) (Object, error)
	// Find looks up one key pair by its CKA_ID.
	Find(ctx context.Context, id ObjectID) (Object, error)
	// Inventory lists all key pairs.
	Inventory(ctx context.Context) ([]Object, error)
	// Sign signs a digest of exactly ref.Alg.Hash().Size() bytes, or for EdDSA and ML-DSA the
	// message itself, of at most ref.Alg.MaxMessageBytes(). ECDSA signatures are ASN.1 DER; other
	// signatures have their native format. The caller must verify the signature.
	Sign(ctx context.Context, ref Ref, input []byte) ([]byte, error)
	// Destroy removes the key pair with this CKA_ID and SPKI. It succeeds only if two
	// look-ups afterwards, by id and in a list, find nothing. It returns ErrNotFound if there
	// was no such key pair, because that does not prove that it was destroyed here.
	Destroy(ctx context.Context, id ObjectID, spki []byte) error
	Health() Health
	Close() error
}

// MaxMessage is the longest message that EdDSA signs in one call, in bytes.
const MaxMessage = 64 << 10

// BatchSigner is implemented by key stores for which one call with several inputs is faster
// than a call for each.
type BatchSigner interface {
	// SignEach signs all inputs like Sign. For each input there is a signature or an error.
	SignEach(ctx context.Context, ref Ref, inputs [][]byte) ([][]byte, []error)
}

// MaxNote is the longest note, because tokens have little space.
const MaxNote = 2048

// NoteKeeper is implemented by drivers whose device can also store a note: a short record
// that is replaced as a whole. A node stores its rollback guard there.
type NoteKeeper interface {
	// Note returns the note, or ErrNotFound if there is none yet.
	Note(ctx context.Context) ([]byte, error)
	// SetNote replaces the note. After an error or a crash, the device has either the old or
	// the new one. It returns ErrNoNotes if the device cannot store one.
	SetNote(ctx context.Context, note []byte) error
}
