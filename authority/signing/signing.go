// Package signing makes signatures on this node and decides whether they may be released.
//
// Threat model: a revocation may be committed at any moment, the HSM may be slow or return
// a wrong signature, and the process may be stopped anywhere. So every check is repeated
// after the HSM call. Each signature is verified with the registered public key. Then the
// release check looks at the lease and the newest state again, without any I/O. A signature
// that fails is wiped, counted, and recorded as "signed, not released".
//
// The right to release is a lease (ledger.Lease) and does not depend on the age of the
// state. When the cluster reports a revocation as fenced, no node has a lease with which it
// would still release a signature of the revoked key.
//
// Concurrency: a Signer may be used from any number of goroutines. It holds no lock while
// the HSM works. Package signqueue orders and limits the calls to it. Many release checks run at
// the same time, and each only reads memory. WaitForReleases waits for them.
package signing

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/internal/signqueue"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// Limits of one request.
const (
	MaxMessageBytes = 64 << 10 // larger content is signed by digest
	MaxItems        = 1024     // in a batch
)

// Journal is the part of the audit journal that signing uses.
type Journal interface {
	AppendBatch(ctx context.Context, rs []audit.Record) (uint64, error)
	Begin(ctx context.Context, rs ...audit.Record) (synced func(context.Context) error, err error)
	AppendAsync(r audit.Record) error
}

// Config of a Signer. Clock is the wall clock of audit records. Elapsed measures the age of
// requests and also runs while the machine is suspended.
type Config struct {
	Ledger     ledger.Ledger
	Lease      ledger.Lease // this node's right to release signatures; required
	Store      hsm.KeyStore
	Audit      Journal
	Clock      func() time.Time
	Elapsed    func() time.Duration
	Usable     func(key lifecycle.KeyID, version uint64) error // why this node cannot use its instance, from the key store's reconciler; nil = always usable
	CheckClock func() error                                    // why this node's clock is not reliable enough for dated content; nil = always reliable
	Sealed     func(key lifecycle.KeyID) *lifecycle.Seal       // the local seal that forbids a key; nil = there are none
	Record     Record                                          // records signatures of strict keys in the log; nil = strict keys do not sign here
	MaxAge     time.Duration                                   // of a request when its signature is released; 0 = as in the cluster's settings
	MaxWorkers int                                             // parallel HSM calls of one batch; 0 = as many as the device can use

	// CheckSpace returns an error while the disk is full. The node then signs only revocation data, and
	// nil means that it is never full.
	CheckSpace func() error

	// Limits has the Driver, Concurrency and QueueMax of Store, before WithDefaults.
	Limits hsm.Config

	// BetterNode returns a reachable node that is better able to sign and for which holdsKey is true, or
	// nil. It is called only while the key store is too slow. Without it, every request is tried.
	BetterNode func(holdsKey func(*lifecycle.Node) bool) *lifecycle.Node
	// Generating reports whether Store has been generating keys since a time; nil = never.
	Generating func(since time.Time) bool
	// ObserveSignature, if set, receives the time that Store took for each signature.
	ObserveSignature func(time.Duration)
	// Deprecated, if set, receives the requests for JWTs that only an earlier format allows.
	Deprecated *deprecated.Log
}

// Signer signs with this node's instances.
type Signer struct {
	Config
	releaseLocks releaseLocks
	queue        *signqueue.Queue
	recorder     *SignatureRecorder
	verified     atomic.Uint64 // round robin for sampled verification
	testTokens   sync.Map      // testTokenKey to *cachedTestToken

	// Signatures, for metrics. Expired ones were released, and not written in time.
	Released, Withheld, Expired atomic.Uint64
}

// New makes a Signer.
func New(c Config) *Signer {
	if c.Lease == nil {
		panic("signing: a signer without a lease would release for ever")
	}
	if c.Usable == nil {
		c.Usable = func(lifecycle.KeyID, uint64) error { return nil }
	}
	if c.CheckSpace == nil {
		c.CheckSpace = func() error { return nil }
	}
	if c.Sealed == nil {
		c.Sealed = func(lifecycle.KeyID) *lifecycle.Seal { return nil }
	}
	queue := signqueue.New(c.Limits)
	queue.Observe, queue.Generating = c.ObserveSignature, c.Generating
	return &Signer{Config: c, queue: queue, recorder: NewSignatureRecorder(c.Record)}
}

// Request has what every request for a signature needs.
type Request struct {
	Caller     authority.Caller
	ID         string        // UUIDv7, for the audit record
	Key        string        // name
	ReceivedAt time.Duration // reading of Config.Elapsed when the request arrived

	// Renews is the certificate whose key authenticated the request, if it has no other credential.
	Renews *lifecycle.Certificate

	// KIDPrefix is set if the caller requires one key pair, and has checked that this node holds it.
	// The request is then never left to a node with another one.
	KIDPrefix string

	use     state.Use
	version uint64          // to sign with; 0 = the active one
	needs   permission.Verb // that a caller needs for state.BeforeActive; "" = the node itself asks

	revocationData bool // see Structure.RevocationData
}

// Input is one thing to sign: a message, or its digest with the hash's name.
type Input struct {
	Message []byte
	Digest  []byte
	Hash    lifecycle.Hash // with Digest; "" = the key's own
}

// Signature is a released signature. Bytes are ASN.1 DER for ECDSA, and the usual format
// for RSA and Ed25519.
type Signature struct {
	Key      lifecycle.KeyID
	Version  uint64
	KID      string
	Node     lifecycle.NodeID
	Alg      lifecycle.Algorithm
	Bytes    []byte
	Kind     string // "message" or "digest": what the input was
	Hash     lifecycle.Hash
	JWS      []byte // SignJWS only: the compact form with a detached payload
	Position state.Position

	// RecordIndex is the log entry that records a signature of a strict key; 0 = not
	// strict.
	RecordIndex uint64

	// Readings of Config.Elapsed: when the signature was released, and the deadline for
	// writing it to the caller.
	ReleasedAt, Deadline time.Duration
}

// Item is one result of a batch: a signature or the reason there is none.
type Item struct {
	Signature
	Err error
}

// Sign signs each input, in order. The error concerns the whole request. Errors of single
// inputs are in their items.
func (s *Signer) Sign(ctx context.Context, req Request, inputs []Input) ([]Item, error) {
	j, err := s.admit(req)
	if err != nil {
		return nil, err
	}
	return s.sign(ctx, j, "sign", inputs)
}

// CheckMessage returns the error with which Sign would now refuse a message of size bytes, so that
// a node need not receive it. It grants nothing: Sign repeats every check.
func (s *Signer) CheckMessage(req Request, size int64) error {
	j, err := s.admit(req)
	if err != nil {
		return err
	}
	if _, err := j.prepare("sign", Input{Message: []byte{}}); err != nil {
		return err
	}
	return CheckMessageSize(j.alg(), size)
}

// CheckMessageSize refuses a message that is too large for alg to sign or verify.
func CheckMessageSize(alg lifecycle.Algorithm, size int64) error {
	if size <= int64(alg.MaxMessageBytes()) {
		return nil
	}
	hint := "hash it and send the digest"
	if alg.IsMLDSA() {
		hint = "sign a file that contains its checksum instead"
	}
	return authority.Refuse(state.TooLarge, hint, "a message of %d bytes: at most %d are signed directly", size, alg.MaxMessageBytes())
}

// sign signs the inputs of an admitted request. form is "sign" for bytes, "jws" or "jwt".
func (s *Signer) sign(ctx context.Context, j *job, form string, inputs []Input) ([]Item, error) {
	if len(inputs) == 0 || len(inputs) > MaxItems {
		return nil, authority.Refuse(state.Invalid, fmt.Sprintf("send 1 to %d items", MaxItems), "%d items to sign", len(inputs))
	}
	if j.Renews != nil { // its route is anonymous, but it has proved possession of a key
		requesttime.From(ctx).SetAuthenticated()
	}
	fault.Reached(fault.SignAdmitted)
	items, tbs := make([]Item, len(inputs)), make([][]byte, len(inputs))
	intents := make([]audit.Record, 0, len(inputs))
	for i := range inputs {
		items[i].Signature = j.signature(inputs[i])
		if tbs[i], items[i].Err = j.prepare(form, inputs[i]); items[i].Err == nil {
			intents = append(intents, j.record(audit.SignIntent, s.Clock(), tbs[i]))
			j.largest = max(j.largest, len(tbs[i]))
		}
	}
	if len(intents) > 0 {
		if err := s.enqueue(ctx, j, len(intents)); err != nil {
			return nil, err
		}
		defer j.ticket.Close()
		synced, err := s.recordIntents(ctx, j, intents)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", authority.ErrAudit, err)
		}
		ctx, cancel := context.WithTimeout(ctx, j.limit-(s.Elapsed()-j.ReceivedAt))
		defer cancel()
		s.signAll(ctx, j, items, tbs)
		entry, err := s.recordStrict(ctx, j, items, tbs)
		if lost := synced(ctx); lost != nil && err == nil {
			err = fmt.Errorf("%w: %w", authority.ErrAudit, lost)
		}
		s.release(j, items, tbs, entry, err)
	}
	if len(items) == 1 && items[0].Err != nil {
		return nil, items[0].Err
	}
	return items, nil
}

// recordIntents writes the intents into the audit journal. The key is used only after that, and
// nothing is released before synced has returned nil. The intents of a strict key are synced
// while the HSM signs and the log records. Other signatures have nothing to wait for meanwhile,
// so their intents are on the disk before the key is used.
func (s *Signer) recordIntents(ctx context.Context, j *job, intents []audit.Record) (synced func(context.Context) error, err error) {
	if j.right.Key.Policy.Strict {
		return s.Audit.Begin(ctx, intents...)
	}
	_, err = s.Audit.AppendBatch(ctx, intents)
	return func(context.Context) error { return nil }, err
}

func (j *job) signature(in Input) Signature {
	sig := Signature{Key: j.right.Key.ID, Version: j.right.Version.Number, KID: j.right.Instance.KID, Node: j.right.Instance.Node, Alg: j.alg(),
		Deadline: j.ReceivedAt + j.limit, Kind: lifecycle.InputMessage, Hash: j.alg().Hash(), Position: j.position()}
	if in.Digest != nil {
		sig.Kind, sig.Hash = lifecycle.InputDigest, cmp.Or(in.Hash, sig.Hash)
	}
	return sig
}

// prepare checks an input against purpose and policy and returns what the HSM signs. It
// checks the digest's length, because crypto11 would sign any.
func (j *job) prepare(form string, in Input) ([]byte, error) {
	p := j.right.Key.Policy
	if form != "jwt" && !j.right.Key.Purpose.SignsBytes() {
		return nil, authority.Refuse(state.WrongPurpose, "chancery jwt sign "+string(j.right.Key.ID), "%s is a key of purpose %s: it signs tokens whose claims were checked, never bytes a caller chose", j.right.Key.ID, j.right.Key.Purpose)
	}
	switch {
	case (in.Message == nil) == (in.Digest == nil):
		return nil, authority.Refuse(state.Invalid, "", "send either message or digest")
	case in.Digest != nil:
		return j.prepareDigest(in, p)
	case form == "jws" && !p.Allows(lifecycle.InputJWS):
		return nil, authority.Refuse(state.InputRefused, "chancery key policy get "+string(j.right.Key.ID), "the policy of %s does not allow signing a JWS", j.right.Key.ID)
	case form == "sign" && !p.Allows(lifecycle.InputMessage):
		return nil, authority.Refuse(state.InputRefused, "send the digest", "the policy of %s does not allow signing a message", j.right.Key.ID)
	}
	if err := CheckMessageSize(j.alg(), int64(len(in.Message))); err != nil {
		return nil, err
	}
	return hsm.Digest(j.alg(), in.Message), nil
}

func (j *job) prepareDigest(in Input, p lifecycle.Policy) ([]byte, error) {
	want := j.alg().Hash()
	if !p.Allows(lifecycle.InputDigest) || want == lifecycle.NoHash {
		return nil, authority.Refuse(state.InputRefused, "send the message", "%s does not sign digests", j.right.Key.ID)
	}
	want = cmp.Or(in.Hash, want)
	if allowed := p.DigestHashes(j.alg()); !slices.Contains(allowed, want) {
		return nil, authority.Refuse(state.BadDigest, "hash with "+string(allowed[0]), "%s signs digests of %v, not %.20s", j.right.Key.ID, allowed, want)
	}
	if len(in.Digest) != want.Size() {
		return nil, authority.Refuse(state.BadDigest, "hash with "+string(want), "a digest of %d bytes: %s has %d", len(in.Digest), want, want.Size())
	}
	return in.Digest, nil
}

func (j *job) record(kind audit.Kind, at time.Time, tbs []byte) audit.Record {
	sum := tbs
	if j.alg().Hash() == lifecycle.NoHash {
		sum = sha256Of(j.alg(), tbs)
	}
	verb := cmp.Or(j.verb, "key.sign")
	return audit.Record{At: at, Kind: kind, Principal: j.Caller.Principal, Person: string(j.Caller.Person), Verb: verb, Key: string(j.right.Key.ID), Version: j.right.Version.Number,
		KID: j.right.Instance.KID, RequestID: j.ID, Remote: j.Caller.Remote, Allowed: true, Detail: j.Caller.Shown, Digest: hex.EncodeToString(sum), Index: j.position().Index}
}

// sha256Of returns the hash that identifies signed content in the log: the SHA-256 of the
// message, or for a longer digest the SHA-256 of that digest, because only the digest is known.
func sha256Of(alg lifecycle.Algorithm, tbs []byte) []byte {
	if alg.Hash() != lifecycle.NoHash && len(tbs) == sha256.Size {
		return tbs
	}
	sum := sha256.Sum256(tbs)
	return sum[:]
}

// refused records that a request was refused before the key was used.
func (s *Signer) refused(r Request, err error) error {
	rec := audit.Record{At: s.Clock(), Kind: audit.SignRefused, Principal: r.Caller.Principal, Person: string(r.Caller.Person), Verb: "key.sign", Key: r.Key, RequestID: r.ID, Remote: r.Caller.Remote, Detail: err.Error()}
	if recErr := s.Audit.AppendAsync(rec); recErr != nil {
		return errors.Join(err, recErr)
	}
	return err
}

// checkClock refuses content with a date while this node's clock is unreliable. It is called
// after the time was read.
func (s *Signer) checkClock(r Request) error {
	if s.CheckClock == nil {
		return nil
	}
	if err := s.CheckClock(); err != nil {
		return s.refused(r, authority.Refuse(state.ClockUnsure, "set the clock of this node (chancery status shows all of them); another node signs it", "%v: nothing that bears a date is signed here", err))
	}
	return nil
}
