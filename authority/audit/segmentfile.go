package audit

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// segmentFile is an open segment, plain or sealed.
type segmentFile struct {
	name   string
	file   *os.File
	stamp  fileStamp
	sealed *sealedFile // nil for a plain segment
}

// fileStamp changes when a file is written or replaced.
type fileStamp struct{ size, modified int64 }

func stampOf(info fs.FileInfo) fileStamp { return fileStamp{info.Size(), info.ModTime().UnixNano()} }

// ErrPruned is returned to a reader that was overtaken by Prune.
var ErrPruned = errors.New("audit_retention deleted it while the journal was being read: retry")

// openSegment opens a segment, even if it was sealed after it was listed.
func openSegment(dir string, s segment) (*segmentFile, error) {
	if s.plain {
		if f, err := openFile(filepath.Join(dir, s.name)); !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
	}
	f, err := openSealed(filepath.Join(dir, s.name+sealedSuffix))
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	if start, _ := readStart(dir); s.firstSeq < start.FirstSeq {
		return nil, fmt.Errorf("open audit segment %s: %w", s.name, ErrPruned)
	}
	return nil, &BrokenError{File: s.fileName(), Err: errors.New("is missing")}
}

func openFile(path string) (*segmentFile, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open audit segment: %w", err)
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open audit segment: %w", err), file.Close())
	}
	return &segmentFile{name: filepath.Base(path), file: file, stamp: stampOf(info)}, nil
}

func openSealed(path string) (*segmentFile, error) {
	f, err := openFile(path)
	if err != nil {
		return nil, err
	}
	if f.sealed, err = readSealed(f.name, f.file, f.stamp.size); err != nil {
		_ = f.Close() // read only
		return nil, err
	}
	return f, nil
}

func (f *segmentFile) Close() error { return f.file.Close() }

// firstLine reads a segment's header.
func firstLine(dir string, s segment) (header, error) {
	f, err := openSegment(dir, s)
	if err != nil {
		return header{}, err
	}
	defer f.Close() // read only
	if f.sealed != nil {
		return f.sealed.header, nil
	}
	line, err := bufio.NewReader(io.LimitReader(f.file, maxLineBytes)).ReadBytes('\n')
	if err != nil {
		return header{}, &BrokenError{File: s.name, Line: 1, Err: errors.New("is not there: the segment has no header")}
	}
	h, err := parseHeader(line[:len(line)-1])
	if err != nil {
		return h, &BrokenError{File: s.name, Line: 1, Err: err}
	}
	return h, nil
}

// lastLineHash returns the hash in the last line of a segment, without reading the other
// lines.
func lastLineHash(dir string, s segment) (hexHash, error) {
	var h hexHash
	f, err := openSegment(dir, s)
	if err != nil {
		return h, err
	}
	defer f.Close() // read only
	if f.sealed != nil {
		return f.sealed.end().prev, nil
	}
	tail := make([]byte, min(f.stamp.size, int64(len(h)+len("\"}\n"))))
	if _, err := f.file.ReadAt(tail, f.stamp.size-int64(len(tail))); err != nil {
		return h, fmt.Errorf("read audit segment %s: %w", s.name, err)
	}
	hash, ok := bytes.CutSuffix(tail, []byte("\"}\n"))
	if !ok || len(hash) != len(h) {
		return h, &BrokenError{File: s.name, Err: errors.New("does not end in a whole line, and another segment follows")}
	}
	copy(h[:], hash)
	return h, nil
}

// checkLink checks that next continues the chain of s.
func checkLink(dir string, s, next segment) error {
	last, err := lastLineHash(dir, s)
	if err != nil {
		return err
	}
	h, err := firstLine(dir, next)
	if err == nil && h.prev != last {
		return &BrokenError{File: next.fileName(), Line: 1, Seq: next.firstSeq - 1, Err: errLinkBefore}
	}
	return err
}

// missingBefore returns the error for lost segments between record first and s.
func missingBefore(s segment, first uint64) error {
	return &BrokenError{File: s.fileName(), Line: 1, Seq: first - 1,
		Err: fmt.Errorf("%w: records %d to %d are missing, and audit_retention did not delete them", errLinkBefore, first, s.firstSeq-1)}
}
