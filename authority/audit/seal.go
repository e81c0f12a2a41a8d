package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/chancery-project/chancery/authority/background"
)

// SealOptions configure Journal.Seal.
type SealOptions struct {
	// Now returns a time that is not earlier than the true time, even if this node's clock is
	// wrong. Retention periods start then. An error postpones sealing.
	Now func() (time.Time, error)
	// Pause is how long to sleep after each block, so that sealing does not delay signing.
	Pause time.Duration
}

// Seal replaces each closed segment with a compressed file that has a summary.
//
// The original is removed only after the new file has been synced, read back and renamed, so a
// crash or a full disk loses nothing. While both files exist, readers use the original, and Seal
// starts over. A segment with a broken chain stays as it is: Seal continues with the next one,
// and then returns ErrBroken.
func (j *Journal) Seal(ctx context.Context, o SealOptions) error {
	j.maintenance.Lock()
	defer j.maintenance.Unlock()
	list, err := listSegments(j.dir)
	if err != nil || len(list) < 2 {
		return err
	}
	if err := j.recordStart(list[0]); err != nil {
		return err
	}
	var broken error
	for i, s := range list[:len(list)-1] {
		if !s.plain {
			continue
		}
		switch err := j.sealSegment(ctx, s, list[i+1:], o); {
		case errors.Is(err, ErrBroken):
			broken = cmp.Or(broken, err)
		case err != nil:
			return fmt.Errorf("seal audit segment %s: %w", s.name, err)
		}
	}
	return broken
}

func (j *Journal) sealSegment(ctx context.Context, s segment, later []segment, o SealOptions) error {
	// An incomplete copy from a backup must never replace a sealed file.
	if err := checkLink(j.dir, s, later[0]); err != nil {
		return err
	}
	now, err := o.Now()
	if err != nil {
		return err
	}
	sealedAt := min(now.UnixMilli(), firstSealedAt(j.dir, later, now.UnixMilli()))
	plain, err := openSegment(j.dir, s)
	if err != nil {
		return err
	}
	defer plain.Close() // read only
	if known, ok := j.catalog.get(s.firstSeq); ok && known.stamp == plain.stamp && known.damage != nil {
		return known.damage
	}

	path := filepath.Join(j.dir, s.name+sealedSuffix)
	pause := func() error {
		background.Sleep(ctx, o.Pause)
		return ctx.Err()
	}
	if err = j.writeSealed(path+partialSuffix, plain, sealedAt, pause); err == nil {
		err = j.publishSealed(path, plain.name, pause)
	}
	if err != nil {
		j.catalog.noteDamage(s.firstSeq, plain.stamp, err, plain.name)
		_ = os.Remove(path + partialSuffix) // otherwise the next Open removes it
		return err
	}
	return j.disk.remove(filepath.Join(j.dir, s.name))
}

// firstSealedAt returns when the first sealed segment of list was sealed, or else fallback. An
// earlier segment that was restored from a backup inherits that time, so that it does not start
// a new retention period.
func firstSealedAt(dir string, list []segment, fallback int64) int64 {
	i := slices.IndexFunc(list, func(s segment) bool { return !s.plain })
	if i < 0 {
		return fallback
	}
	f, err := openSegment(dir, list[i])
	if err != nil {
		return fallback // CheckSealed reports it
	}
	defer f.Close() // read only
	return f.sealed.SealedAt
}

func (j *Journal) writeSealed(path string, plain *segmentFile, sealedAt int64, pause func() error) error {
	f, err := j.disk.create(path)
	if err != nil {
		return err
	}
	if err = compressSegment(io.NewOffsetWriter(f, 0), plain.file, plain.name, sealedAt, pause); err == nil {
		err = f.Datasync()
	}
	return errors.Join(err, f.Close())
}

// publishSealed reads the new file back and gives it its final name. Each line contains the hash
// of the previous one, so matching block hashes prove that every original line can be restored.
func (j *Journal) publishSealed(path, plainName string, pause func() error) error {
	written, err := openSealed(path + partialSuffix)
	if err != nil {
		return err
	}
	defer written.Close() // read only
	f := written.sealed
	f.name = plainName // a hash that does not match is wrong in the original
	var buf blockBuffer
	for i := range f.Blocks {
		if _, err := f.expand(i, &buf); err != nil {
			return err
		}
		if err := pause(); err != nil {
			return err
		}
	}
	if err := j.disk.rename(path+partialSuffix, path); err != nil {
		return err
	}
	j.catalog.put(f.header.firstSeq, catalogEntry{stamp: written.stamp, lastSeq: f.lastSeq(), maxAt: f.maxAt, checked: true})
	return nil
}

// sealedWriter writes a sealed segment.
type sealedWriter struct {
	w        io.Writer
	crc      uint32
	encoder  *zstd.Encoder
	sum      *summarizer
	stripped []byte // lines of the current block
	frame    []byte
}

// compressSegment writes the sealed form of a closed segment. It checks the links between the
// lines, but does not recompute their hashes.
func compressSegment(dst io.Writer, plain io.Reader, name string, sealedAt int64, pause func() error) error {
	in := bufio.NewReaderSize(plain, 4*maxLineBytes)
	line, err := in.ReadSlice('\n')
	if err != nil {
		return fmt.Errorf("read the header: %w", err)
	}
	h, err := parseHeader(line[:len(line)-1])
	if err != nil {
		return &BrokenError{File: name, Line: 1, Err: err}
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(blockBytes), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return err
	}
	w := &sealedWriter{w: dst, encoder: encoder, sum: newSummarizer(line[:len(line)-1]), stripped: make([]byte, 0, blockBytes)}
	var r rawRecord
	for seq, prev := h.firstSeq, h.hash; ; seq++ {
		line, err := in.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF) && len(line) == 0:
			return w.finish(sealedAt)
		case err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull):
			return err
		case len(line) > maxLineBytes || scanLine(line, &r) != nil:
			err = errLineForm
		case r.seq != seq || !bytes.Equal(r.prev, prev[:]):
			err = errLinkLine
		default:
			err = w.add(line, &r)
		}
		if err != nil {
			return &BrokenError{File: name, Line: int(seq-h.firstSeq) + 2, Seq: seq - 1, Err: err}
		}
		copy(prev[:], r.hash)
		if w.sum.current.PlainSize >= blockBytes {
			if err := cmp.Or(w.endBlock(), pause()); err != nil {
				return err
			}
		}
	}
}

func (w *sealedWriter) add(line []byte, r *rawRecord) error {
	w.stripped = strconv.AppendUint(append(w.stripped, `{"seq":`...), r.seq, 10)
	w.stripped = append(append(w.stripped, r.body...), "}\n"...)
	return w.sum.add(line, r)
}

func (w *sealedWriter) endBlock() error {
	if len(w.stripped) == 0 {
		return nil
	}
	w.frame = w.encoder.EncodeAll(w.stripped, w.frame[:0])
	w.stripped = w.stripped[:0]
	if err := w.sum.endBlock(uint32(len(w.frame))); err != nil {
		return err
	}
	w.crc = crc32.Update(w.crc, castagnoli, w.frame)
	_, err := w.w.Write(w.frame)
	return err
}

func (w *sealedWriter) finish(sealedAt int64) error {
	if err := w.endBlock(); err != nil {
		return err
	}
	encoded, err := w.sum.encode(sealedAt)
	if err != nil {
		return err
	}
	_, err = w.w.Write(summaryFrame(w.encoder.EncodeAll(encoded, nil), w.crc))
	return err
}

// summaryFrame returns the end of a sealed file whose blocks have the checksum crc.
func summaryFrame(compressed []byte, crc uint32) []byte {
	out := append(appendSkippable(nil, int64(len(compressed))), compressed...)
	out = binary.LittleEndian.AppendUint32(out, uint32(len(compressed)))
	return binary.LittleEndian.AppendUint32(out, crc32.Update(crc, castagnoli, out))
}
