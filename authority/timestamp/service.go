package timestamp

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
)

// Anybody is the principal in the audit records of timestamps, because callers have no
// identity.
const Anybody = "anonymous"

// maxAtOnce bounds the timestamps that are made at the same time. Anybody can request them,
// and callers with a right to sign must not have to wait.
const maxAtOnce = 32

// Service makes timestamps.
type Service struct {
	Signer *signing.Signer

	ledger ledger.Ledger
	clock  func() time.Time
	slots  chan struct{}
	known  atomic.Pointer[knownSigner]
}

// knownSigner caches the signer of an instance until the instance or its chain changes.
type knownSigner struct {
	signer
	instance *lifecycle.Instance
	path     [][]byte
}

// New makes a Service.
func New(l ledger.Ledger, signer *signing.Signer, clock func() time.Time) *Service {
	return &Service{Signer: signer, ledger: l, clock: clock, slots: make(chan struct{}, maxAtOnce)}
}

// Request asks for a timestamp.
type Request struct {
	Key        string
	DER        []byte        // TimeStampReq
	Remote     string        // network address, for the audit record
	ReceivedAt time.Duration // reading of the signer's Elapsed when it arrived
}

// Timestamp is a finished TimeStampResp.
type Timestamp struct {
	Body     []byte
	Deadline time.Duration // latest time for writing it, as for a signature
}

// Has reports whether there is a timestamp key with this name.
func (s *Service) Has(key string) bool {
	k := s.ledger.View().Key(lifecycle.KeyID(key))
	return k != nil && k.Purpose == lifecycle.ForTimestamp
}

// Stamp makes a timestamp. If the request is wrong, Rejected can encode the error.
func (s *Service) Stamp(ctx context.Context, r Request) (*Timestamp, error) {
	q, err := parseRequest(r.DER)
	if err != nil {
		return nil, err
	}
	if err := s.acquireSlot(ctx); err != nil {
		return nil, err
	}
	defer func() { <-s.slots }()
	serial, err := uuid.NewV7()
	if err != nil {
		return nil, fmt.Errorf("draw a serial number: %w", err)
	}
	requesttime.From(ctx).SetID(serial.String())
	var by *signer
	var info, signed []byte
	st := signing.Structure{Verb: "timestamp.sign", Purpose: lifecycle.ForTimestamp, Make: func(a signing.Authorization) ([]byte, error) {
		policy, err := choosePolicy(a.Key, q.policy)
		if err != nil {
			return nil, err
		}
		if by, err = s.signerOf(a); err != nil {
			return nil, err
		}
		info = q.info(policy, serial, s.clock())
		signed = attributes(by.alg, info, by.hash)
		return signed, nil
	}}
	sig, err := s.Signer.SignTimestamp(ctx, signing.Request{Caller: authority.Caller{Principal: Anybody, Remote: r.Remote}, ID: serial.String(), Key: r.Key, ReceivedAt: r.ReceivedAt}, st)
	if err != nil {
		return nil, err
	}
	return &Timestamp{Body: encodeGranted(by, q.certs, info, signed, sig.Bytes), Deadline: sig.Deadline}, nil
}

func (s *Service) acquireSlot(ctx context.Context) error {
	defer requesttime.Begin(ctx, requesttime.Queue).End()
	select {
	case s.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for a turn: %w", ctx.Err())
	}
}

// choosePolicy returns the requested policy, or the key's first one if none was requested.
func choosePolicy(k *lifecycle.Key, asked []byte) ([]byte, error) {
	for _, t := range k.Policy.Types {
		oid, err := lifecycle.ObjectIdentifier(t)
		if err == nil && (asked == nil || bytes.Equal(oid, asked)) { // the key's policy was checked
			return oid, nil
		}
	}
	return nil, reject(unacceptedPolicy, "%s makes timestamps under %v only", k.ID, k.Policy.Types)
}

// signerOf describes the instance's certificate, with those above it that a client needs to
// find its root.
func (s *Service) signerOf(a signing.Authorization) (*signer, error) {
	i := a.Instance
	path := issuing.InstancePath(a.View, i)
	if k := s.known.Load(); k != nil && k.instance == i && slices.EqualFunc(k.path, path, bytes.Equal) {
		return &k.signer, nil
	}
	facts, err := lifecycle.ReadCertificate(i.Certificate.DER)
	if err != nil {
		return nil, fmt.Errorf("read the certificate of %s: %w", i.KID, err)
	}
	all := append([][]byte{i.Certificate.DER}, path...)
	slices.SortFunc(all, bytes.Compare) // DER requires this order in a SET OF
	k := &knownSigner{instance: i, path: path,
		signer: signer{alg: a.Key.Alg, hash: sha256.Sum256(i.Certificate.DER), issuer: facts.Issuer, serial: facts.Serial, certs: slices.Concat(all...)}}
	s.known.Store(k)
	return &k.signer, nil
}

// Refuse encodes a refusal whose reason is not the request.
func Refuse(why string) []byte { return encodeRejected(&rejection{systemFailure, why}) }

// RefuseClock encodes the refusal of a node that does not know the correct time.
func RefuseClock(why string) []byte { return encodeRejected(&rejection{timeNotAvailable, why}) }
