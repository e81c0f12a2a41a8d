package audit

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// A sealed segment is a Zstandard stream (RFC 8878):
//
//	one frame for each block    its lines, without their prev and hash members
//	one skippable frame         the summary as a compressed frame
//	                            the size of that frame, uint32 little-endian
//	                            CRC-32C of all preceding bytes of the file, likewise
//
// Hashes do not compress, so only the last hash of each block is stored, in the summary. Readers
// recompute the others, which restores the original lines and verifies the block in one step.
const (
	sealedVersion = 1
	sealedSuffix  = ".zst" // follows the name of the plain segment

	skippableMagic = 0x184d2a50
	skippableBytes = 8 // magic and size
	trailerBytes   = 8

	// blockBytes is how many bytes of original lines a search decodes to read one record.
	blockBytes      = 256 << 10
	maxBlockBytes   = blockBytes + maxLineBytes
	maxSummaryBytes = 32 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sealedFile reads a sealed segment.
type sealedFile struct {
	summary
	name    string
	r       io.ReaderAt
	size    int64
	decoder *zstd.Decoder
	encoded []byte // the summary
	header  header
	starts  []blockStart // of each block, and of the one that would follow the last

	minAt, maxAt int64 // of all records, in Unix milliseconds
}

// blockStart locates a block in the file, in the original segment and in the chain.
type blockStart struct {
	offset, plainOffset int64
	seq                 uint64 // of the first record
	prev                hexHash
}

// blockBuffer is reused from one block to the next.
type blockBuffer struct{ frame, stripped, lines []byte }

// readSealed reads the summary of a sealed segment.
func readSealed(name string, r io.ReaderAt, size int64) (*sealedFile, error) {
	f := &sealedFile{name: name, r: r, size: size}
	if size < skippableBytes+trailerBytes {
		return nil, f.damaged("is too short")
	}
	trailer, err := f.read(nil, size-trailerBytes, trailerBytes)
	if err != nil {
		return nil, err
	}
	length := int64(binary.LittleEndian.Uint32(trailer))
	start := size - trailerBytes - length - skippableBytes
	if start < 0 || length > maxSummaryBytes {
		return nil, f.damaged("does not end with a summary")
	}
	frame, err := f.read(nil, start, skippableBytes+length)
	if err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(frame, appendSkippable(nil, length)) {
		return nil, f.damaged("does not end with a summary")
	}
	f.decoder, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxSummaryBytes))
	if err != nil {
		return nil, err
	}
	if f.encoded, err = f.decoder.DecodeAll(frame[skippableBytes:], nil); err != nil {
		return nil, f.damaged("%w: %w", errSummaryForm, err)
	}
	if err := f.unmarshal(f.encoded); err != nil {
		return nil, f.damaged("%w", err)
	}
	if f.header, err = parseHeader(f.Header); err != nil {
		return nil, &BrokenError{File: name, Line: 1, Err: err}
	}
	return f, f.locateBlocks(start)
}

func appendSkippable(dst []byte, summaryBytes int64) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, skippableMagic)
	return binary.LittleEndian.AppendUint32(dst, uint32(summaryBytes+trailerBytes))
}

// locateBlocks checks that the blocks fill the file up to end.
func (f *sealedFile) locateBlocks(end int64) error {
	at := blockStart{plainOffset: int64(len(f.Header)) + 1, seq: f.header.firstSeq, prev: f.header.hash}
	f.starts = append(make([]blockStart, 0, len(f.Blocks)+1), at)
	f.minAt, f.maxAt = math.MaxInt64, math.MinInt64
	for _, b := range f.Blocks {
		if b.Records == 0 || b.Size > maxBlockBytes || b.PlainSize > maxBlockBytes {
			return f.damaged("has a summary with an invalid block")
		}
		at = blockStart{at.offset + int64(b.Size), at.plainOffset + int64(b.PlainSize), at.seq + uint64(b.Records), b.Hash}
		f.starts = append(f.starts, at)
		f.minAt, f.maxAt = min(f.minAt, b.MinAt), max(f.maxAt, b.MaxAt)
	}
	if len(f.Blocks) == 0 || at.offset != end {
		return f.damaged("does not have the size that its summary specifies")
	}
	return nil
}

// end returns the position after the last record.
func (f *sealedFile) end() blockStart { return f.starts[len(f.Blocks)] }

func (f *sealedFile) lastSeq() uint64 { return f.end().seq - 1 }

func (f *sealedFile) damaged(format string, args ...any) error {
	return &BrokenError{File: f.name, Seq: max(f.header.firstSeq, 1) - 1, Err: fmt.Errorf(format, args...)}
}

// brokenAt returns the error for an invalid record.
func (f *sealedFile) brokenAt(seq uint64, why error) error {
	return &BrokenError{File: f.name, Line: int(seq-f.header.firstSeq) + 2, Seq: seq - 1, Err: why}
}

func (f *sealedFile) read(dst []byte, offset, size int64) ([]byte, error) {
	dst = slices.Grow(dst[:0], int(size))[:size]
	switch n, err := f.r.ReadAt(dst, offset); {
	case n == len(dst):
		return dst, nil
	case errors.Is(err, io.EOF):
		return nil, f.damaged("was truncated")
	default:
		return nil, fmt.Errorf("read audit segment %s: %w", f.name, err)
	}
}

// expand returns the original lines of block i, after it has verified their hash chain. They are
// valid until buf is used again.
func (f *sealedFile) expand(i int, buf *blockBuffer) (lines []byte, err error) {
	b, start := &f.Blocks[i], f.starts[i]
	if buf.frame, err = f.read(buf.frame, start.offset, int64(b.Size)); err != nil {
		return nil, err
	}
	if buf.stripped, err = f.decoder.DecodeAll(buf.frame, buf.stripped[:0]); err != nil {
		return nil, f.brokenAt(start.seq, fmt.Errorf("starts a block that cannot be decompressed: %w", err))
	}
	lines, seq, hash := buf.lines[:0], start.seq, start.prev
	for line := range bytes.Lines(buf.stripped) {
		c := cursor{rest: line}
		c.literal(`{"seq":`)
		number := c.number()
		body, ok := bytes.CutSuffix(c.rest, []byte("}\n"))
		if c.failed || !ok || number != seq || len(lines)+len(line) > int(b.PlainSize) {
			return nil, f.brokenAt(seq, errLineForm)
		}
		lines, hash = appendLine(lines, seq, &hash, body)
		seq++
	}
	buf.lines = lines
	if hash != b.Hash || seq != f.starts[i+1].seq || len(lines) != int(b.PlainSize) {
		return nil, f.brokenAt(start.seq, errors.New("starts a block that does not match its hash"))
	}
	return lines, nil
}

// groups returns the groups that the filter selects.
func (f *sealedFile) groups(filter *Filter) ([]group, error) {
	groups, err := unmarshalGroups(f.Groups, filter)
	if err != nil {
		return nil, f.damaged("%w", err)
	}
	return groups, nil
}

// verifyChecksum detects accidental damage anywhere in the file without decompressing it.
func (f *sealedFile) verifyChecksum() error {
	sum := crc32.New(castagnoli)
	if _, err := io.Copy(sum, io.NewSectionReader(f.r, 0, f.size-crc32.Size)); err != nil {
		return fmt.Errorf("read audit segment %s: %w", f.name, err)
	}
	stored, err := f.read(nil, f.size-crc32.Size, crc32.Size)
	if err == nil && binary.LittleEndian.Uint32(stored) != sum.Sum32() {
		return f.damaged("does not match its checksum")
	}
	return err
}

// verify checks the checksum, the hash chain, and that the summary describes the records. It
// calls visit, unless that is nil, with each line and its sequence number.
func (f *sealedFile) verify(visit func(seq uint64, line []byte) error) error {
	if err := f.verifyChecksum(); err != nil {
		return err
	}
	var buf blockBuffer
	var r rawRecord
	actual := newSummarizer(f.Header)
	for i := range f.Blocks {
		lines, err := f.expand(i, &buf)
		if err != nil {
			return err
		}
		seq := f.starts[i].seq
		for line := range bytes.Lines(lines) {
			if err = scanLine(line, &r); err == nil {
				err = actual.add(line, &r)
			}
			if err != nil {
				return f.brokenAt(seq, err)
			}
			if visit != nil {
				if err := visit(seq, line); err != nil {
					return err
				}
			}
			seq++
		}
		if err := actual.endBlock(f.Blocks[i].Size); err != nil {
			return f.brokenAt(f.starts[i].seq, err)
		}
	}
	encoded, err := actual.encode(f.SealedAt)
	if err == nil && !bytes.Equal(encoded, f.encoded) {
		return f.damaged("has a summary that does not match its records")
	}
	return err
}

// ReadAt reads the original, uncompressed segment.
func (f *sealedFile) ReadAt(p []byte, offset int64) (n int, err error) {
	if offset <= int64(len(f.Header)) {
		n = copy(p, append(slices.Clip(f.Header), '\n')[offset:])
	}
	var buf blockBuffer
	for i := 0; i < len(f.Blocks) && n < len(p); i++ {
		if at := offset + int64(n); at < f.starts[i+1].plainOffset {
			lines, err := f.expand(i, &buf)
			if err != nil {
				return n, err
			}
			n += copy(p[n:], lines[at-f.starts[i].plainOffset:])
		}
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}
