package audit

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
)

// SegmentReader reads the lines of a segment, whether it is sealed or not.
type SegmentReader struct{ f *segmentFile }

// OpenSegment opens a segment by a name from SegmentNames.
func OpenSegment(dir, name string) (*SegmentReader, error) {
	f, err := openSegment(dir, segment{name: name, plain: true})
	if err != nil {
		return nil, err
	}
	return &SegmentReader{f}, nil
}

// ReadAt reads the segment as it was written.
func (r *SegmentReader) ReadAt(p []byte, offset int64) (int, error) {
	if r.f.sealed != nil {
		return r.f.sealed.ReadAt(p, offset)
	}
	return r.f.file.ReadAt(p, offset)
}

// Sealed returns the original size of a sealed segment and the hash of its last record. ok is
// false if the segment is not sealed.
func (r *SegmentReader) Sealed() (size int64, lastHash string, ok bool) {
	if r.f.sealed == nil {
		return 0, "", false
	}
	end := r.f.sealed.end()
	return end.plainOffset, string(end.prev[:]), true
}

// Copy writes the file of a sealed segment, which Unseal reads, or else the whole lines of a plain
// one. It verifies a sealed file first, so that damage does not replace a good backup.
func (r *SegmentReader) Copy(w io.Writer) error {
	if r.f.sealed == nil {
		return copyLines(w, io.NewSectionReader(r.f.file, 0, r.f.stamp.size), r.f.name)
	}
	stored, err := r.f.sealed.read(nil, 0, r.f.stamp.size)
	if err != nil {
		return err
	}
	if _, err := readVerified(r.f.name, stored); err != nil {
		return err
	}
	_, err = w.Write(stored)
	return err
}

// Close closes the file.
func (r *SegmentReader) Close() error { return r.f.Close() }

func readVerified(name string, stored []byte) (*sealedFile, error) {
	f, err := readSealed(name, bytes.NewReader(stored), int64(len(stored)))
	if err != nil {
		return nil, err
	}
	return f, f.verify(nil)
}

// Unseal verifies the file of a sealed segment, and returns the segment as it was written. name
// is used in errors.
func Unseal(name string, sealed io.Reader) (io.Reader, error) {
	stored, err := io.ReadAll(io.LimitReader(sealed, maxSegmentBytes))
	if err != nil {
		return nil, fmt.Errorf("read audit segment %s: %w", name, err)
	}
	f, err := readVerified(name, stored)
	if err != nil {
		return nil, err
	}
	return f.lines(), nil
}

// lines returns the original segment. The buffer keeps small reads from expanding a block again.
func (f *sealedFile) lines() io.Reader {
	r := bufio.NewReaderSize(io.NewSectionReader(f, 0, f.end().plainOffset), 16*blockBytes)
	return struct{ io.Reader }{r} // WriteTo would bypass the buffer
}
