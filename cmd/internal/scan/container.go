package scan

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// headSize is the number of bytes by which a container is recognized.
const headSize = 512

// A container is a format that holds other streams.
type container struct {
	name    string
	matches func(head []byte) bool
	// read passes each member to walk.decode. If it succeeds, it has consumed the container.
	read func(w *walk, in *bufio.Reader, l layer) error
}

const gzipMagic = "\x1f\x8b\x08"

var containers []container

func init() { // the readers refer to the table
	containers = []container{
		{"gzip data", magic(gzipMagic), (*walk).readGzip},
		{"zstd data", magic("\x28\xb5\x2f\xfd", "\x50\x2a\x4d\x18"), (*walk).readZstd},
		{"zip archive", magic(zipMember), (*walk).readZip},
		{"git object", isLooseObject, (*walk).readLooseObject},
		{"git pack", magic("PACK\x00\x00\x00\x02", "PACK\x00\x00\x00\x03"), (*walk).readPack},
		{"tar archive", isTar, (*walk).readTar},
		{"xz data", magic("\xfd7zXZ\x00", "\x5d\x00\x00\x80\x00"), unsupported("xz -d")},
		{"bzip2 data", isBzip2, unsupported("bzip2 -d")},
		{"lz4 data", magic("\x04\x22\x4d\x18"), unsupported("lz4 -d")},
		{"lzip data", magic("LZIP\x01"), unsupported("lzip -d")},
		{"compress data", magic("\x1f\x9d\x90"), unsupported("gzip -d")},
		{"split zip archive", magic(zipDescriptor+zipMember, "PK00"+zipMember), unsupported("7z x")},
		{"7z archive", magic("7z\xbc\xaf\x27\x1c"), unsupported("7z x")},
		{"rar archive", magic("Rar!\x1a\x07"), unsupported("unrar x")},
		{"cabinet archive", magic("MSCF\x00\x00\x00\x00"), unsupported("cabextract")},
		{"cpio archive", isCpio, unsupported("cpio -i")},
		{"Debian package", magic("!<arch>\ndeb"), unsupported("dpkg-deb -R")},
		{"RPM package", magic("\xed\xab\xee\xdb"), unsupported("rpm2archive")},
		{"SquashFS image", magic("hsqs"), unsupported("unsquashfs")},
		{"git bundle", magic("# v2 git bundle\n", "# v3 git bundle\n"), unsupported("git clone --mirror")},
	}
}

// containerOf returns nil if head is not the start of a container.
func containerOf(head []byte) *container {
	for i := range containers {
		if containers[i].matches(head) {
			return &containers[i]
		}
	}
	return nil
}

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}

func startsWith(in *bufio.Reader, prefix string) bool {
	head, _ := in.Peek(len(prefix)) // the next read fails again
	return string(head) == prefix
}

func magic(prefixes ...string) func([]byte) bool {
	var first alphabet // a shortcut, because every run of base64 is tested
	for _, p := range prefixes {
		first[p[0]] = true
	}
	return func(head []byte) bool {
		if len(head) == 0 || !first[head[0]] {
			return false
		}
		return slices.ContainsFunc(prefixes, func(p string) bool { return hasPrefix(head, p) })
	}
}

func isBzip2(head []byte) bool {
	return hasPrefix(head, "BZh") && len(head) > 4 && hasPrefix(head[4:], "1AY&SY")
}

func isCpio(head []byte) bool {
	return hasPrefix(head, "\xc7\x71\x00") || (hasPrefix(head, "07070") && bytes.IndexByte(head, 0) > 0)
}

// isTar validates the first header, because the oldest format has no magic number.
func isTar(head []byte) bool {
	if len(head) < headSize || head[0] == 0 || bytes.IndexByte(head, 0) < 0 {
		return false
	}
	if hasPrefix(head[257:], "ustar") {
		return true
	}
	_, err := tar.NewReader(bytes.NewReader(head)).Next()
	return err == nil
}

func unsupported(tool string) func(*walk, *bufio.Reader, layer) error {
	return func(*walk, *bufio.Reader, layer) error {
		return problem("the format is not supported; unpack it with " + tool + ", and scan the result")
	}
}

func (w *walk) readGzip(in *bufio.Reader, l layer) error {
	z, err := gzip.NewReader(in)
	if err != nil {
		return err
	}
	return w.decode(expansion{w, gzipMembers{z, in}}, l.member(""))
}

// gzipMembers joins consecutive gzip members. Unlike gzip.Reader, it leaves other trailing data unread.
type gzipMembers struct {
	z  *gzip.Reader
	in *bufio.Reader
}

func (g gzipMembers) Read(b []byte) (n int, err error) {
	for n == 0 && err == nil {
		g.z.Multistream(false)
		n, err = g.z.Read(b)
		if err == io.EOF && startsWith(g.in, gzipMagic) {
			err = unexpectedEOF(g.z.Reset(g.in))
		}
	}
	return n, err
}

func unexpectedEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// maxZstdWindow is halved for each nested stream, so that all of them need less than twice as much.
const maxZstdWindow = 32 << 20

func (w *walk) readZstd(in *bufio.Reader, l layer) error {
	z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxMemory(maxZstdWindow>>l.zstdDepth))
	if err != nil {
		return err
	}
	defer z.Close()
	l.zstdDepth++
	err = w.decode(expansion{w, z}, l.member(""))
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		return problem("it needs too much memory; unpack it with zstd -d, and scan the result")
	}
	return err
}

func (w *walk) readTar(in *bufio.Reader, l layer) error {
	counted := &countingReader{r: in}
	archive := tar.NewReader(counted)
	var end int64 // of the last member's data
	for {
		header, err := archive.Next()
		if err == io.EOF {
			break
		} else if err != nil && !errors.Is(err, tar.ErrInsecurePath) {
			return err
		}
		member := l.member(header.Name)
		if isSparse(header) && (header.Size > baseExpansion || w.expand(int(header.Size)) != nil) {
			w.skip(member, "sparse file", problem("it is too large; unpack it, and pass it on stdin"))
		} else if err := w.decode(archive, member); err != nil {
			return err
		}
		end = counted.n
	}
	if counted.err != nil { // archive/tar accepts an archive that lacks its end marker
		return checkUnmarkedEnd(end, counted.n, l)
	}
	for startsWith(in, "\x00") { // another archive may follow the padding
		b, _ := in.Peek(in.Buffered())
		_, _ = in.Discard(len(b) - len(bytes.TrimLeft(b, "\x00"))) // it is buffered
	}
	return nil
}

const errNoEndMarker problem = "it has no end marker, so it may be truncated; if it is complete, pass it through gzip to stdin"

// checkUnmarkedEnd accepts a tar archive without the two zero blocks at its end, if something else shows
// that it is complete. dataEnd is the end of its last member's data.
func checkUnmarkedEnd(dataEnd, size int64, l layer) error {
	const block = 512
	padded := (dataEnd + block - 1) / block * block
	switch {
	case dataEnd == 0:
		return io.ErrUnexpectedEOF
	case size == padded && !l.delimited: // an interrupted copy often ends between two members
		return errNoEndMarker
	case size == padded, size == padded+block, size == dataEnd: // umoci also omits the last padding
		return nil
	}
	return io.ErrUnexpectedEOF
}

func isSparse(h *tar.Header) bool {
	for name := range h.PAXRecords {
		if strings.HasPrefix(name, "GNU.sparse.") {
			return true
		}
	}
	return h.Typeflag == tar.TypeGNUSparse
}
