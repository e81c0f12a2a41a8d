package backup

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// statement is what a node says about the withdrawals in a range of the lifecycle log.
type statement struct {
	Version int              `json:"version"`
	Cluster string           `json:"cluster"`
	Epoch   uint64           `json:"epoch"`
	Node    lifecycle.NodeID `json:"node"`
	From    uint64           `json:"from"`  // first leaf that was looked at
	To      uint64           `json:"to"`    // the leaf after the last one
	Index   uint64           `json:"index"` // entry of the state that was looked at

	Records []lifecycle.Withdrawal `json:"records,omitempty"`

	// Version 1 has these instead of Records; see legacyRecords.
	Leaves       []string      `json:"leaves,omitempty"`
	Certificates []Certificate `json:"certificates,omitempty"`
}

const statementVersion = 2

// signed is the content of a file of withdrawals.
type signed struct {
	Statement string `json:"statement"` // JSON, as it was signed
	SPKI      []byte `json:"spki"`      // DER; its SHA-256 is the id of the node
	Signature []byte `json:"signature"` // ECDSA with SHA-256, ASN.1
}

// signedPrefix separates these signatures from all others by the same key.
const signedPrefix = "chancery-withdrawals/1\n"

func signStatement(key crypto.Signer, s statement) ([]byte, error) {
	text, err := json.Marshal(s)
	if err != nil {
		return nil, fmt.Errorf("encode withdrawals: %w", err)
	}
	out := signed{Statement: string(text)}
	if out.SPKI, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
		return nil, fmt.Errorf("encode the node's public key: %w", err)
	}
	sum := sha256.Sum256([]byte(signedPrefix + out.Statement))
	if out.Signature, err = key.Sign(rand.Reader, sum[:], crypto.SHA256); err != nil {
		return nil, fmt.Errorf("sign withdrawals: %w", err)
	}
	return json.Marshal(out)
}

var (
	errForged = errors.New("its signature does not verify: somebody has made or altered it")
	errFormat = errors.New("it is not written as Chancery writes withdrawals")
)

// maxWithdrawalsBytes is the longest file of withdrawals that is read.
const maxWithdrawalsBytes = 64 << 20

// readStatement reads a statement and verifies that the node which it names has signed it.
func readStatement(r io.Reader) (s statement, err error) {
	b, err := io.ReadAll(io.LimitReader(r, maxWithdrawalsBytes+1))
	if err != nil {
		return s, err
	}
	var file signed
	if len(b) > maxWithdrawalsBytes || json.Unmarshal(b, &file) != nil {
		return s, errFormat
	}
	public, err := x509.ParsePKIXPublicKey(file.SPKI)
	if err != nil {
		return s, errFormat
	}
	key, is := public.(*ecdsa.PublicKey)
	sum := sha256.Sum256([]byte(signedPrefix + file.Statement))
	if !is || !ecdsa.VerifyASN1(key, sum[:], file.Signature) {
		return s, errForged
	}
	if err := json.Unmarshal([]byte(file.Statement), &s); err != nil || s.Version < 1 || s.Version > statementVersion {
		return s, fmt.Errorf("%w, or a newer version has written it", errFormat)
	}
	if id := sha256.Sum256(file.SPKI); hex.EncodeToString(id[:]) != string(s.Node) {
		return s, errForged
	}
	if s.Version == 1 {
		s.Records, err = legacyRecords(s)
	}
	return s, err
}

// found has the records of a range of the log.
type found struct {
	records []lifecycle.Withdrawal
	size    int // of their CBOR encoding, in bytes
}

// collect returns the records of whole entries, starting at a leaf number, until their size
// reaches limit. next is the first leaf that they do not cover.
func collect(v *state.View, from uint64, limit int) (f found, next uint64, err error) {
	if from >= v.Position().LogSize {
		return f, from, nil
	}
	var last uint64
	if err := v.Leaves(from, func(_ uint64, l *state.Leaf, _ []byte) bool { last = l.Index - 1; return false }); err != nil {
		return f, from, err
	}
	full := false
	err = v.Withdrawals(last, func(index uint64, w *lifecycle.Withdrawal) bool {
		if full = f.size >= limit && index != last; !full {
			f.records, f.size, last = append(f.records, *w), f.size+len(command.Marshal(w)), index
		}
		return !full
	})
	if next = v.Position().LogSize; err == nil && full {
		next, err = v.LeafAfter(last)
	}
	if err != nil {
		return found{}, from, err
	}
	return f, next, nil
}
