package scan

import (
	"archive/zip"
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"io"
	"math"

	"github.com/klauspost/compress/flate"
)

// Signatures of the records in a zip archive.
const (
	zipMember     = "PK\x03\x04"
	zipDescriptor = "PK\x07\x08"
	zipDirectory  = "PK\x01\x02"
	zipEnd        = "PK\x05\x06"
)

// Flags of a member.
const (
	zipEncrypted     = 1 << 0
	zipHasDescriptor = 1 << 3 // its size and checksum follow its data
)

type zipHeader struct {
	Signature               uint32
	Version, Flags, Method  uint16
	Modified, CRC           uint32
	CompressedSize, Size    uint32
	NameLength, ExtraLength uint16
}

// readZip follows the members' own headers. archive/zip needs random access and holds the whole
// directory in memory, so it could read neither a large nested archive nor a truncated one.
func (w *walk) readZip(in *bufio.Reader, l layer) error {
	compressed := bufio.NewReader(nil)
	inflater := flate.NewReader(compressed)
	for startsWith(in, zipMember) {
		data, err := openZipMember(in)
		if err != nil {
			return err
		}
		member, sum := l.member(data.name), crc32.NewIEEE()
		switch {
		case data.Flags&zipEncrypted != 0:
			err = problem("it is encrypted; unpack it, and scan the result")
		case data.Method == zip.Store:
			err = w.decode(io.TeeReader(data, sum), member)
		case data.Method == zip.Deflate:
			compressed.Reset(data)
			_ = inflater.(flate.Resetter).Reset(compressed, nil) // it never fails
			err = w.decode(io.TeeReader(expansion{w, inflater}, sum), member)
		default:
			err = problem("its compression method is not supported; unpack it, and scan the result")
		}
		if _, err := io.Copy(io.Discard, data); err != nil || w.stopped() != nil {
			return cmp.Or(w.stopped(), err)
		}
		if err == nil && sum.Sum32() != data.CRC {
			err = zip.ErrChecksum
		}
		if err != nil {
			w.skip(member, "zip member", err)
		}
	}
	if err := w.readSigningBlock(in, l); err != nil {
		return err
	}
	if !startsWith(in, zipDirectory) {
		return zip.ErrFormat
	}
	return nil
}

// An APK has its signatures between the last member and the directory: zeros that align the block, its
// size, pairs of an ID and a value that each begin with their length, the size again, and a magic number.
const (
	signingBlockMagic  = "APK Sig Block 42"
	signingBlockFooter = 8 + len(signingBlockMagic)
	signingBlockHead   = 16<<10 + 32 // covers the longest padding, the size and the first pair's length
)

// findSigningBlock reports whether b begins like an APK's signing block. size excludes its own field.
func findSigningBlock(b []byte) (padding int, size int64, ok bool) {
	const minPair, overhead = 4, uint64(8 + signingBlockFooter)
	zeros := len(b) - len(bytes.TrimLeft(b, "\x00"))
	if len(b) < zeros+16 {
		return 0, 0, false
	}
	for padding := zeros; padding >= max(0, zeros-3); padding-- { // the size may begin with zeros too
		size, pair := binary.LittleEndian.Uint64(b[padding:]), binary.LittleEndian.Uint64(b[padding+8:])
		if overhead < size && size <= math.MaxInt32 && minPair <= pair && pair <= size-overhead {
			return padding, int64(size), true
		}
	}
	return 0, 0, false
}

// readSigningBlock scans an APK's signing block, if one is next. Publishers add their own data to it.
func (w *walk) readSigningBlock(in *bufio.Reader, l layer) error {
	head, _ := in.Peek(signingBlockHead) // the next read fails again
	padding, size, ok := findSigningBlock(head)
	if !ok {
		return nil
	}
	_, _ = in.Discard(padding + 8) // it is buffered
	w.readText(bufio.NewReader(io.LimitReader(in, size-int64(signingBlockFooter))), l)
	if !startsWith(in, string(binary.LittleEndian.AppendUint64(nil, uint64(size)))+signingBlockMagic) {
		return zip.ErrFormat
	}
	_, err := in.Discard(signingBlockFooter)
	return err
}

// zipData reads the compressed data of a member. CRC is valid once it has returned io.EOF.
type zipData struct {
	zipHeader
	name       string
	in         *bufio.Reader
	read, size uint64 // size is unknownSize until the descriptor is found
}

const unknownSize = math.MaxUint64

func openZipMember(in *bufio.Reader) (*zipData, error) {
	d := &zipData{in: in}
	if err := binary.Read(in, binary.LittleEndian, &d.zipHeader); err != nil {
		return nil, err
	}
	fields := make([]byte, int(d.NameLength)+int(d.ExtraLength))
	if _, err := io.ReadFull(in, fields); err != nil {
		return nil, err
	}
	d.name, d.size = string(fields[:d.NameLength]), uint64(d.CompressedSize)
	if d.Flags&zipHasDescriptor != 0 {
		d.size = unknownSize
	} else if d.CompressedSize == math.MaxUint32 {
		d.size = zip64Size(fields[d.NameLength:])
	}
	return d, nil
}

// zip64Size returns the compressed size in a member's extra fields.
func zip64Size(extra []byte) uint64 {
	const zip64Tag, zip64Length = 1, 20
	for len(extra) >= zip64Length {
		if binary.LittleEndian.Uint16(extra) == zip64Tag {
			return binary.LittleEndian.Uint64(extra[12:])
		}
		extra = extra[min(len(extra), 4+int(binary.LittleEndian.Uint16(extra[2:]))):]
	}
	return unknownSize
}

func (d *zipData) Read(b []byte) (int, error) {
	available := d.size - d.read
	if d.size == unknownSize {
		n, err := d.beforeDescriptor(len(b))
		if err != nil {
			return 0, unexpectedEOF(err)
		}
		available = uint64(n)
	}
	if d.read == d.size {
		return 0, io.EOF
	}
	n, err := d.in.Read(b[:min(uint64(len(b)), available)])
	d.read += uint64(n)
	return n, unexpectedEOF(err)
}

// beforeDescriptor returns how many of the next limit bytes are certainly data. If the descriptor is
// next, it consumes it.
func (d *zipData) beforeDescriptor(limit int) (int, error) {
	const needed = longDescriptor + len(zipMember)
	if _, err := d.in.Peek(needed); err != nil {
		return 0, err
	}
	b, _ := d.in.Peek(d.in.Buffered())
	limit = min(limit, len(b)-needed+1)
	for i := range occurrences(b, zipDescriptor, 0, limit) {
		if binary.LittleEndian.Uint32(b[i+8:]) != uint32(d.read+uint64(i)) { // a descriptor states the size
			continue
		}
		if i > 0 {
			return i, nil
		}
		b, _ = d.in.Peek(shortDescriptor + signingBlockHead) // the next read fails again
		length, ok := descriptorLength(b)
		if !ok {
			return 1, nil
		}
		d.CRC, d.size = binary.LittleEndian.Uint32(b[4:]), d.read
		_, err := d.in.Discard(length)
		return 0, err
	}
	return limit, nil
}

// The lengths of descriptors with 32-bit and 64-bit sizes.
const shortDescriptor, longDescriptor = 16, 24

// descriptorLength returns the length of the descriptor at the start of b. ok is false if it is only
// data with the same signature: another record or an APK's signing block follows a member's descriptor.
func descriptorLength(b []byte) (length int, ok bool) {
	for _, length := range []int{shortDescriptor, longDescriptor} {
		if hasPrefix(b[length:], zipMember) || hasPrefix(b[length:], zipDirectory) {
			return length, true
		}
	}
	_, _, ok = findSigningBlock(b[shortDescriptor:])
	return shortDescriptor, ok
}

// endsWithZip reports whether an archive is appended to other data, as in an executable JAR file.
func endsWithZip(data []byte) bool {
	const endLength = 22
	return len(data) > endLength && hasPrefix(data[len(data)-endLength:], zipEnd) && bytes.Contains(data, []byte(zipMember))
}
