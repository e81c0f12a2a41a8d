//go:build unix

package remote

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"
)

// A frame consists of the length of everything after the first four bytes, its kind, the
// number of its call, and the payload. Numbers are little-endian.
const (
	lengthBytes = 4
	headerBytes = lengthBytes + 1 + 8
)

// maxFrame is the longest frame: the longest ML-DSA message fits, and so does an inventory of
// 100,000 ECDSA keys or 15,000 ML-DSA keys.
const maxFrame = 64 << 20

// readBuffer has room for many answers at the same time, and for the longest EdDSA message.
const readBuffer = 128 << 10

// kind is the kind of a frame.
type kind uint8

// Sent by the node.
const (
	kindOpen     kind = iota + 1 // configuration and PIN; only the first frame
	kindSign                     // see sign.go
	kindSignEach                 // see batch.go
	kindGenerate                 // these and the following: see message.go
	kindFind
	kindInventory
	kindDestroy
	kindProbe
	kindClose
	kindCancel // nobody waits for this call any more
	kindNote
	kindSetNote
	kindTransportKey // these and the following: see custody.go
	kindTransportKeys
	kindDestroyTransportKey
	kindDeal
	kindReceive
	kindLocate
	kindIdentityKeys // this and the following: see identitykey.go
	kindCreateIdentityKey
	kindTimeSignature
)

// Sent by the key store's process.
const (
	kindDone   kind = iota + 65 // the result of a call
	kindFailed                  // the error of a call, see failure.go
	kindState                   // health and algorithms, after a change
	kindLogin                   // the process is about to log in with the PIN
	kindHung                    // the process ends because the library hangs, with the reason
	kindLog                     // a log record
	kindAlive                   // sent regularly, so that a stopped process is noticed
)

// frame is one message. It is a part of the reader's buffer.
type frame struct {
	kind    kind
	call    uint64
	payload []byte // valid until the next frame is read
}

// beginFrame appends a header, and endFrame sets its length after the payload was appended.
func beginFrame(to []byte, k kind, call uint64) []byte {
	to = append(to, 0, 0, 0, 0, byte(k))
	return binary.LittleEndian.AppendUint64(to, call)
}

func endFrame(b []byte, start int) []byte {
	binary.LittleEndian.PutUint32(b[start:], uint32(len(b)-start-lengthBytes))
	return b
}

// errFrame is returned for a stream that is damaged or from another program.
var errFrame = errors.New("a frame that cannot be")

// reader reads frames, many with one system call.
type reader struct {
	from       io.Reader
	buffer     []byte
	start, end int // the part of the buffer that was read and not returned yet
}

func newReader(from io.Reader) *reader {
	return &reader{from: from, buffer: make([]byte, readBuffer)}
}

// next returns the next frame. The error is io.EOF if the stream ended after a complete
// frame.
func (r *reader) next() (frame, error) {
	if err := r.fill(lengthBytes); err != nil {
		return frame{}, err
	}
	size := int(binary.LittleEndian.Uint32(r.buffer[r.start:]))
	if size < headerBytes-lengthBytes || size > maxFrame {
		return frame{}, fmt.Errorf("%w: %d bytes", errFrame, size)
	}
	if err := r.fill(lengthBytes + size); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return frame{}, err
	}
	b := r.buffer[r.start : r.start+lengthBytes+size]
	r.start += len(b)
	return frame{kind: kind(b[lengthBytes]), call: binary.LittleEndian.Uint64(b[lengthBytes+1:]), payload: b[headerBytes:]}, nil
}

// fill reads until there are n bytes after start.
func (r *reader) fill(n int) error {
	for r.end-r.start < n {
		if err := r.room(n); err != nil {
			return err
		}
		runtime.Gosched() // lets the receiver of the last frame run first
		got, err := r.from.Read(r.buffer[r.end:])
		r.end += got
		if err != nil && r.end-r.start < n {
			if errors.Is(err, io.EOF) && r.end > r.start {
				return io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

// room makes place for n bytes after start. For a large frame, the buffer grows with the
// received bytes, so a forged length uses no memory. It never grows beyond that frame, so it is
// empty afterwards and is released.
func (r *reader) room(n int) error {
	if r.start == r.end {
		r.start, r.end = 0, 0
		if len(r.buffer) > readBuffer {
			r.buffer = make([]byte, readBuffer)
		}
	}
	if r.start+n <= len(r.buffer) || r.end < len(r.buffer) && r.start == 0 {
		return nil
	}
	if r.start > 0 {
		r.end = copy(r.buffer, r.buffer[r.start:r.end])
		r.start = 0
		if r.end < len(r.buffer) {
			return nil
		}
	}
	larger := make([]byte, min(8*len(r.buffer), n)) // few steps, because each leaves garbage
	copy(larger, r.buffer[:r.end])
	r.buffer = larger
	return nil
}
