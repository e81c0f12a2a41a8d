package gitrepo

import (
	"bufio"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// This file finds submodules in the index (see gitformat-index(5)). .gitmodules alone may list removed
// submodules, and may be absent from a sparse checkout.

const (
	maxPath       = 4096
	maxSubmodules = 10_000
)

var errBadIndex = errors.New("the index is damaged, sparse or of an unknown version")

const modulesFile = ".gitmodules"

// HasIndex reports whether a git directory has an index that lists its submodules. A bare repository has none.
func HasIndex(dir string) bool {
	_, ok := readIndexes(dir)
	return ok
}

// Submodules returns the paths of the submodules that git would clone into a checkout. dir is its git directory.
// It omits those that .gitmodules lacks: a nested repository that was committed by mistake has no URL,
// and a shared index retains removed entries.
func Submodules(checkout, dir string) []string {
	paths, _ := readIndexes(dir) // see HasIndex
	tracked := slices.Contains(paths, modulesFile)
	paths = slices.DeleteFunc(paths, func(path string) bool { return path == modulesFile || !filepath.IsLocal(path) })
	text, errRead := readFile(filepath.Join(checkout, modulesFile))
	settings, errParse := parseConfig(text)
	if tracked && (errRead != nil || errParse != nil) {
		return paths
	}
	declared := map[string]bool{}
	for _, s := range settings {
		if s.section == "submodule" && s.key == "path" {
			declared[filepath.Clean(s.value)] = true
		}
	}
	return slices.DeleteFunc(paths, func(path string) bool { return !declared[path] })
}

// readIndexes returns the paths of the submodules and of .gitmodules in the index and the shared indexes.
func readIndexes(dir string) (paths []string, ok bool) {
	shared, _ := fs.Glob(os.DirFS(dir), "sharedindex.*") // the pattern is valid
	for _, name := range append(shared, "index") {
		found, err := readIndex(filepath.Join(dir, name))
		if err != nil || len(paths)+len(found) > maxSubmodules {
			return nil, false
		}
		paths = append(paths, found...)
	}
	return paths, true
}

func readIndex(path string) (submodules []string, err error) {
	f, err := open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	for _, idSize := range []int{sha1.Size, sha256.Size} { // the index does not specify its hash function
		if submodules, err = parseIndex(io.NewSectionReader(f, 0, info.Size()), idSize); err == nil {
			break
		}
	}
	return submodules, err
}

func parseIndex(r io.Reader, idSize int) (submodules []string, _ error) {
	const (
		modeOffset, idOffset = 24, 40
		directory, gitlink   = 0o040000, 0o160000
		extended, lengthMask = 0x4000, 0xfff
	)
	in := bufio.NewReaderSize(r, maxPath)
	var header struct {
		Signature      [4]byte
		Version, Count uint32
	}
	if err := binary.Read(in, binary.BigEndian, &header); err != nil {
		return nil, err
	}
	if string(header.Signature[:]) != "DIRC" || header.Version < 2 || header.Version > 4 {
		return nil, errBadIndex
	}
	compressed := header.Version == 4
	fields := make([]byte, idOffset+idSize+2)
	var path []byte
	for range header.Count {
		if _, err := io.ReadFull(in, fields); err != nil {
			return nil, err
		}
		size, flags := len(fields), binary.BigEndian.Uint16(fields[idOffset+idSize:])
		if flags&extended != 0 {
			size += 2
			_, _ = in.Discard(2) // the next read fails again
		}
		removed := len(path) // from the end of the previous path
		if compressed {
			removed = readOffset(in)
		}
		suffix, err := in.ReadSlice(0)
		if err != nil || removed > len(path) {
			return nil, errBadIndex
		}
		path = append(path[:len(path)-removed], suffix[:len(suffix)-1]...)
		if !compressed {
			_, _ = in.Discard(-(size + len(suffix)) & 7) // the next read fails again
		}
		mode := binary.BigEndian.Uint32(fields[modeOffset:])
		if len(path) > maxPath || min(len(path), lengthMask) != int(flags&lengthMask) || mode == directory || len(submodules) > maxSubmodules {
			return nil, errBadIndex
		}
		if mode == gitlink || string(path) == modulesFile {
			submodules = append(submodules, string(path))
		}
	}
	return submodules, nil
}

// readOffset reads git's variable-length number. It returns more than maxPath if that fails.
func readOffset(in io.ByteReader) int {
	for n := -1; n <= maxPath; {
		c, err := in.ReadByte()
		if err != nil {
			break
		}
		n = (n+1)<<7 | int(c&0x7f)
		if c < 0x80 {
			return n
		}
	}
	return maxPath + 1
}
