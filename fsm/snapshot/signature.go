package snapshot

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	markSignature = 'S'

	maxSignatures     = command.MaxNodes
	maxSignatureBytes = 2 << 10 // a node's signature has about 400
)

// indexHash is the SHA-256 of the rows that the header does not protect against forgery: the meta
// row, and the index tables, whose state.SumHash detects only accidents. Some index rows, such as
// withdrawal records, cannot be derived from other rows, so nodes sign this hash too.
type indexHash struct {
	hash.Hash
	buf []byte
}

func newIndexHash() *indexHash { return &indexHash{Hash: sha256.New()} }

func (h *indexHash) add(t state.Table, key string, row []byte) {
	if t != state.TableMeta && !t.Index() {
		return
	}
	h.buf = append(binary.BigEndian.AppendUint32(h.buf[:0], uint32(len(t))), t...)
	h.buf = append(binary.BigEndian.AppendUint32(h.buf, uint32(len(key))), key...)
	h.buf = binary.BigEndian.AppendUint32(h.buf, uint32(len(row)))
	h.Write(h.buf)
	h.Write(row)
}

// statement returns the text that nodes sign in command.NodeNamespace.
func (h *Header) statement(indexes *indexHash) []byte {
	return fmt.Appendf(nil, "chancery-snapshot/1\ncluster: %s\nepoch: %d\nindex: %d\nlog: %d %x\nstate: %x\nindex-tables: %x\n",
		h.ClusterID, h.Epoch, h.Index, h.LogSize, h.LogRoot, h.Digest, indexes.Sum(nil))
}

// WriteForSigning is like Write, but returns the text that nodes sign. Add their signatures with
// AppendSignatures.
func WriteForSigning(w io.Writer, r state.Reader) (statement []byte, err error) {
	out := newWriter(w)
	out.indexes = newIndexHash()
	h, err := out.state(r)
	if err != nil {
		return nil, err
	}
	return h.statement(out.indexes), nil
}

// AppendSignatures writes signatures after a complete snapshot of format 5 or later.
func AppendSignatures(w io.Writer, signatures [][]byte) error {
	if len(signatures) > maxSignatures {
		return fmt.Errorf("a snapshot can have at most %d signatures, got %d", maxSignatures, len(signatures))
	}
	var b []byte
	for _, s := range signatures {
		if len(s) > maxSignatureBytes {
			return fmt.Errorf("a snapshot signature can have at most %d bytes, got %d", maxSignatureBytes, len(s))
		}
		b = append(binary.BigEndian.AppendUint16(append(b, markSignature), uint16(len(s))), s...)
	}
	if _, err := w.Write(b); err != nil {
		return fmt.Errorf("write snapshot signatures: %w", err)
	}
	return nil
}

// readSignatures reads everything after the trailer.
func (r *Reader) readSignatures() error {
	for {
		mark, err := r.in.ReadByte()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil || mark != markSignature || r.Header.Format < command.Format5 {
			return fmt.Errorf("%w: bytes follow its trailer", ErrDamaged)
		}
		head, err := r.take(2)
		if err != nil {
			return err
		}
		size := int(binary.BigEndian.Uint16(head))
		if size > maxSignatureBytes || len(r.signatures) == maxSignatures {
			return fmt.Errorf("%w: it has more than %d signatures, or one of more than %d bytes", ErrDamaged, maxSignatures, maxSignatureBytes)
		}
		signature, err := r.take(size)
		if err != nil {
			return err
		}
		r.signatures = append(r.signatures, bytes.Clone(signature))
	}
}
