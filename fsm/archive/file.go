package archive

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// The layout of a file. Numbers are big-endian.
//
//	8 bytes        magic
//	4 bytes        length of the manifest
//	               manifest: CBOR array of lifecycle.ArchiveBlock
//	               one zstd frame for each block
//	4 bytes each   offset of each frame, and then of the end of the last frame
//
// The state has the hash of the manifest, and the manifest has the hashes of the uncompressed
// blocks. Nodes therefore agree on a file's content even if their compressors differ.
const (
	magic       = "CHCYARC1"
	headerBytes = len(magic) + 4

	maxManifestBytes = 1 << 20
	maxBlockBytes    = 4 << 20
)

// ErrAltered means that a file's content does not match the hash in the state.
var ErrAltered = errors.New("the file was altered or truncated")

// MaxFileBytes returns a bound on the size of a valid file.
func MaxFileBytes(a *lifecycle.Archive) int64 { return int64(2*a.Bytes) + 2*maxManifestBytes }

// One decoder serves all reads in turn, so that they never occupy more than one processor.
var decoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBlockBytes))
})

func encode(w io.Writer, manifest []lifecycle.ArchiveBlock, blocks [][]byte) error {
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(128<<10))
	if err != nil {
		return err
	}
	defer enc.Close()
	out, encoded := bufio.NewWriter(w), command.Marshal(manifest)
	piece := append(binary.BigEndian.AppendUint32([]byte(magic), uint32(len(encoded))), encoded...)
	var offsets []byte
	for n, size := 0, 0; ; n++ {
		if _, err := out.Write(piece); err != nil {
			return err
		}
		size += len(piece)
		offsets = binary.BigEndian.AppendUint32(offsets, uint32(size))
		if n == len(blocks) {
			break
		}
		piece = enc.EncodeAll(blocks[n], piece[:0])
	}
	if _, err := out.Write(offsets); err != nil {
		return err
	}
	return out.Flush()
}

// file is an open archive file.
type file struct {
	r    io.ReaderAt
	size int64
}

func (f file) read(offset, n int64) ([]byte, error) {
	if offset < 0 || n < 0 || n > 2*maxBlockBytes || offset+n > f.size {
		return nil, ErrAltered
	}
	b := make([]byte, n)
	_, err := f.r.ReadAt(b, offset)
	return b, err
}

func (f file) manifest(hash []byte) (manifest []lifecycle.ArchiveBlock, err error) {
	header, err := f.read(0, int64(headerBytes))
	if err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(header[len(magic):])
	if string(header[:len(magic)]) != magic || size > maxManifestBytes {
		return nil, ErrAltered
	}
	encoded, err := f.read(int64(headerBytes), int64(size))
	if err != nil {
		return nil, err
	}
	if sum := sha256.Sum256(encoded); !bytes.Equal(sum[:], hash) {
		return nil, ErrAltered
	}
	return manifest, command.Unmarshal(encoded, &manifest)
}

func (f file) block(manifest []lifecycle.ArchiveBlock, n int) ([]byte, error) {
	offsets, err := f.read(f.size-4*int64(len(manifest)+1-n), 8)
	if err != nil {
		return nil, err
	}
	start, end := int64(binary.BigEndian.Uint32(offsets)), int64(binary.BigEndian.Uint32(offsets[4:]))
	if n == len(manifest)-1 && end != f.size-4*int64(len(manifest)+1) {
		return nil, ErrAltered
	}
	frame, err := f.read(start, end-start)
	if err != nil {
		return nil, err
	}
	dec, err := decoder()
	if err != nil {
		return nil, err
	}
	block, err := dec.DecodeAll(frame, nil)
	if sum := sha256.Sum256(block); err != nil || !bytes.Equal(sum[:], manifest[n].Hash) {
		return nil, fmt.Errorf("%w (block %d)", ErrAltered, n)
	}
	return block, nil
}

func (f file) verify(hash []byte) error {
	manifest, err := f.manifest(hash)
	for n := 0; err == nil && n < len(manifest); n++ {
		_, err = f.block(manifest, n)
	}
	return err
}
