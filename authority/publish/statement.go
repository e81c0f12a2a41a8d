package publish

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/cpu"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var (
	// ErrNoStatusKey is returned when this node has no certificate for its status key,
	// or only an expired one.
	ErrNoStatusKey = errors.New("this node has no valid certificate for its status key")
	// ErrNotDated is returned while this node's clock is not reliable.
	ErrNotDated = errors.New("this node may not date a statement")
	// ErrSigningBusy is returned when too many statements wait to be signed.
	ErrSigningBusy = errors.New("too many statements wait to be signed")
)

// StatusKey is a node's status key with its certificate. It is immutable.
type StatusKey struct {
	Node     lifecycle.NodeID
	Private  *ecdsa.PrivateKey // P-256
	Leaf     []byte            // its certificate, DER
	NotAfter time.Time         // of the leaf
}

// Attestor signs statements about the state with this node's status key. They are compact
// JWS with x5c, so anybody with the cluster's CA bundle can verify them.
//
// The caller decides what may be stated, from the freshness of its View. No lease is
// needed, because a statement has its own date and is valid for seconds. The zero Attestor
// has no key and returns an error.
type Attestor struct {
	CheckClock func() error  // why this node's clock cannot date a statement; nil = it always can
	Signed     atomic.Uint64 // statements made

	now   atomic.Pointer[loadedStatusKey]
	slots chan struct{}
}

// loadedStatusKey is a status key with its x5c header.
type loadedStatusKey struct {
	StatusKey
	x5c string
}

// signWait is how long a statement waits for its turn.
const signWait = 2 * time.Second

// NewAttestor makes an Attestor without a key. It uses at most half of the processors,
// because anybody may ask for statements, and callers need signatures at the same time.
func NewAttestor() *Attestor {
	return &Attestor{slots: make(chan struct{}, cpu.Half())}
}

// Use sets the key and its certificate.
func (a *Attestor) Use(k StatusKey) error {
	if len(k.Leaf) == 0 || k.Private == nil || k.Private.Curve.Params().BitSize != 256 {
		return fmt.Errorf("use a status key: it needs a P-256 key and a certificate")
	}
	// The certificate of the CA instance is omitted, as RFC 7515 section 4.1.6 allows. A
	// verifier must have it anyway, and with it an answer would not fit into the 4 KiB buffer
	// of net/http.
	x5c, err := json.Marshal([][]byte{k.Leaf}) // standard base64
	if err != nil {
		return fmt.Errorf("use a status key: %w", err)
	}
	a.now.Store(&loadedStatusKey{k, string(x5c)})
	return nil
}

// Ready reports whether statements can be signed, until when they can be verified at most,
// and which node signs them.
func (a *Attestor) Ready(now time.Time) (notAfter time.Time, node lifecycle.NodeID, ok bool) {
	if a == nil {
		return time.Time{}, "", false
	}
	k := a.now.Load()
	if k == nil || !now.Before(k.NotAfter) {
		return time.Time{}, "", false
	}
	return k.NotAfter, k.Node, true
}

// Sign makes a compact JWS (RFC 7515) with ES256 over the payload.
func (a *Attestor) Sign(ctx context.Context, typ string, payload []byte, now time.Time) (string, error) {
	if _, _, ok := a.Ready(now); !ok {
		return "", ErrNoStatusKey
	}
	if a.CheckClock != nil {
		if err := a.CheckClock(); err != nil {
			return "", fmt.Errorf("%w: %w", ErrNotDated, err)
		}
	}
	if err := Enter(ctx, a.slots); err != nil {
		return "", err
	}
	defer func() { <-a.slots }()
	k := a.now.Load()
	header := `{"alg":"ES256","typ":"` + typ + `","x5c":` + k.x5c + `}`
	encoding := base64.RawURLEncoding
	out := make([]byte, 0, encoding.EncodedLen(len(header))+encoding.EncodedLen(len(payload))+encoding.EncodedLen(64)+2)
	out = append(encoding.AppendEncode(out, []byte(header)), '.')
	out = encoding.AppendEncode(out, payload)
	digest := sha256.Sum256(out)
	r, s, err := ecdsa.Sign(rand.Reader, k.Private, digest[:])
	if err != nil {
		return "", fmt.Errorf("sign a statement: %w", err)
	}
	var raw [64]byte // r||s, RFC 7518 section 3.4
	r.FillBytes(raw[:32])
	s.FillBytes(raw[32:])
	a.Signed.Add(1)
	return string(encoding.AppendEncode(append(out, '.'), raw[:])), nil
}

// Enter waits for a free slot, which the caller must return.
func Enter(ctx context.Context, slots chan struct{}) error {
	select {
	case slots <- struct{}{}:
		return nil
	default: // no timer is needed
	}
	// Calling ctx.Done would return the request's admission slot, and move the listener's whole queue
	// here, where the timeout is shorter.
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("wait to sign a statement: %w", err)
	}
	select {
	case slots <- struct{}{}:
		return nil
	case <-time.After(signWait):
		return ErrSigningBusy
	}
}
