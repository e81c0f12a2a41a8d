package scan

import (
	"bufio"
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/klauspost/compress/zlib"

	"github.com/chancery-project/chancery/cmd/internal/scan/gitrepo"
)

// This file reads git's objects (see gitformat-pack(5)) without git, which would obey the
// repository's configuration. It reads every object, whether or not a branch reaches it.

const (
	maxGitObject    = 16 << 20 // of a delta, its base and its result
	maxBufferedPack = 32 << 20 // of a pack that is not a file of its own
	maxPackCache    = 16 << 20
	maxPackIndex    = 1 << 20 // objects that a delta can refer to by ID
	maxDeltaChain   = 4095    // git's own limit

	// deltaDiscount lets deltas expand more than other data, because each yields a whole file.
	deltaDiscount = 32
)

const (
	errNoHistory   problem = "git's objects are read only with --leaked, and not through links"
	errLargeObject problem = "a changed file is larger than 16 MiB; scan the output of git log -p --all --text"
	errNestedPack  problem = "it is too large or too deeply nested to be read in memory; unpack the repository, and scan its directory"
	errMissingBase problem = "the base of a delta was not found; run git repack -ad, and scan again"
)

var errBadPack = errors.New("damaged pack")

var looseHeader = regexp.MustCompile(`^(?:blob|tree|commit|tag) \d+\x00`)

const maxLooseHeader = 32

func isZlib(head []byte) bool {
	const deflate = 8
	return len(head) >= 2 && head[0]&0x8f == deflate && binary.BigEndian.Uint16(head)%31 == 0
}

func isLooseObject(head []byte) bool {
	if !isZlib(head) {
		return false
	}
	z, err := zlib.NewReader(bytes.NewReader(head))
	if err != nil {
		return false
	}
	header, _ := io.ReadAll(io.LimitReader(z, maxLooseHeader)) // head is only a part
	return looseHeader.Match(header)
}

func (w *walk) readLooseObject(in *bufio.Reader, l layer) error {
	if !w.History {
		return errNoHistory
	}
	z, err := zlib.NewReader(in)
	if err != nil {
		return err
	}
	content := bufio.NewReader(expansion{w, z})
	header, err := content.ReadSlice(0)
	if err != nil {
		return err
	}
	l.History = true
	if hasPrefix(header, "tree ") {
		head, _ := content.Peek(content.Size()) // entries are sorted by name, and the next read fails again
		w.reportSubmodule(head, l)
	}
	return w.decode(content, l.member(""))
}

func (w *walk) reportSubmodule(tree []byte, l layer) {
	if bytes.Contains(tree, []byte(" .gitmodules\x00")) {
		w.report(l, Find{Kind: Submodule})
	}
}

// Reasons for which a repository lacks a part of its history.
const (
	ShallowClone     = "a shallow clone lacks older commits; fetch the full history with git fetch --unshallow --tags, and scan again"
	PartialClone     = "a partial clone lacks some files of its history; scan a full clone, from git clone without --filter"
	HistoryElsewhere = "git history is stored elsewhere, and links are not followed; scan the repository that this refers to"
)

var shallowCommit = regexp.MustCompile(`^(?:[0-9a-f]{40}|[0-9a-f]{64})\n`)

// reportHistoryGap lists a member of an archive that shows that its repository is incomplete.
func (w *walk) reportHistoryGap(in *bufio.Reader, l layer) {
	head, _ := in.Peek(headSize) // the next read fails again
	dir, name := path.Split(l.File[strings.LastIndexByte(l.File, '!')+1:])
	l.History = true
	switch {
	case name == "shallow" && shallowCommit.Match(head):
		w.report(l, Find{Kind: Unopened, Problem: gitrepo.InArchive(ShallowClone)})
	case name == "config" && bytes.Contains(head, []byte("[core]")):
		text, _ := in.Peek(in.Size()) // the next read fails again
		for _, reason := range gitrepo.ConfigGaps(string(text)) {
			w.report(l, Find{Kind: Unopened, Problem: gitrepo.InArchive(reason)})
		}
	case path.Ext(name) == ".promisor" && strings.HasSuffix(dir, "objects/pack/"):
		w.report(l, Find{Kind: Unopened, Problem: PartialClone})
	case name == "alternates" && strings.HasSuffix(dir, "objects/info/"):
		w.report(l, Find{Kind: Unopened, Problem: HistoryElsewhere})
	}
}

// An objectType is the type of an entry in a pack.
type objectType byte

const (
	gitCommit   objectType = 1
	gitTree     objectType = 2
	gitBlob     objectType = 3
	gitTag      objectType = 4
	offsetDelta objectType = 6
	idDelta     objectType = 7
)

var objectTypeNames = map[objectType]string{gitCommit: "commit", gitTree: "tree", gitBlob: "blob", gitTag: "tag"}

type object struct {
	kind objectType
	data []byte
}

type packEntry struct {
	kind objectType
	size uint64 // after decompression
	base int64  // the offset of a delta's base; 0 if it has not been seen
}

func (e packEntry) isDelta() bool { return e.kind == offsetDelta || e.kind == idDelta }

type pack struct {
	w    *walk
	file *io.SectionReader
	in   *bufio.Reader // of file
	z    io.ReadCloser // of in
	hash hash.Hash     // of object IDs

	offsets   map[[8]byte]int64 // by the start of an object's ID
	cache     map[int64]object  // by offset
	cacheSize int
}

func (w *walk) readPack(in *bufio.Reader, l layer) error {
	if !w.History {
		return errNoHistory
	}
	if l.History { // each enclosing pack would hold a cache
		return errNestedPack
	}
	start := w.source.n
	file, err := w.randomAccess(in, l)
	if err != nil {
		return err
	}
	p := &pack{w: w, file: file, in: bufio.NewReader(file), hash: sha1.New(), offsets: map[[8]byte]int64{}, cache: map[int64]object{}}
	intact := hasChecksum(file, p.hash)
	if !intact && hasChecksum(file, sha256.New()) {
		p.hash, intact = sha256.New(), true
	}
	l.History = true
	w.credit = maxExpansion * (w.source.n - start)
	defer func() {
		w.excess = max(0, w.excess-w.credit)
		w.credit = 0
	}()
	if err := p.scanAll(l); err != nil || intact {
		return err
	}
	return errBadPack
}

// randomAccess consumes in, and returns the same bytes: from the source if it is a file, or else from memory.
func (w *walk) randomAccess(in *bufio.Reader, l layer) (*io.SectionReader, error) {
	if file, ok := w.source.r.(io.ReaderAt); ok && l.depth == 0 {
		size, err := io.Copy(io.Discard, in)
		return io.NewSectionReader(file, w.source.n-size, size), err
	}
	data, err := io.ReadAll(io.LimitReader(in, maxBufferedPack+1))
	if len(data) > maxBufferedPack {
		return nil, errNestedPack
	}
	return io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))), err
}

// hasChecksum reports whether a pack ends with its hash, which is the only sign of its hash function.
func hasChecksum(file *io.SectionReader, h hash.Hash) bool {
	sum := make([]byte, h.Size())
	end := file.Size() - int64(len(sum))
	if _, err := file.ReadAt(sum, end); err != nil {
		return false
	}
	_, err := io.Copy(h, io.NewSectionReader(file, 0, end))
	return err == nil && bytes.Equal(h.Sum(nil), sum)
}

func (p *pack) scanAll(l layer) error {
	var header struct{ Signature, Version, Count uint32 }
	if err := binary.Read(p.in, binary.BigEndian, &header); err != nil {
		return err
	}
	var waiting []int64 // deltas that precede their base, as in a fetched pack
	scan := func(offset int64) (next int64, err error) {
		next, err = p.scan(offset, l)
		switch {
		case errors.Is(err, errMissingBase) && len(waiting) < maxPackIndex:
			waiting = append(waiting, offset)
		case errors.Is(err, errLargeObject):
			p.w.skip(l, "git pack", err)
		case err != nil:
			return 0, err
		}
		return next, nil
	}
	offset := p.position()
	for range header.Count {
		var err error
		if offset, err = scan(offset); err != nil {
			return err
		}
	}
	for len(waiting) > 0 {
		retry := waiting
		waiting = nil
		for _, offset := range retry {
			if _, err := scan(offset); err != nil {
				return err
			}
		}
		if len(waiting) == len(retry) {
			return errMissingBase
		}
	}
	return nil
}

// scan scans the object at offset. next is also valid with errMissingBase and errLargeObject.
func (p *pack) scan(offset int64, l layer) (next int64, err error) {
	e, err := p.entryAt(offset)
	if err != nil {
		return 0, err
	}
	if e.size > maxGitObject {
		err := p.scanLarge(e, l.member(fmt.Sprintf("object at offset %d", offset)))
		return p.position(), err
	}
	o := object{kind: e.kind}
	if o.data, err = p.inflate(e); err != nil {
		return 0, err
	}
	next = p.position()
	if e.isDelta() {
		base, err := p.objectAt(e.base)
		if err != nil {
			return next, err
		}
		if o, err = p.patch(base, o.data); err != nil {
			return next, err
		}
	}
	p.store(offset, o)
	p.hash.Reset()
	fmt.Fprintf(p.hash, "%s %d\x00", objectTypeNames[o.kind], len(o.data))
	p.hash.Write(o.data)
	id := p.hash.Sum(nil)
	if len(p.offsets) < maxPackIndex {
		p.offsets[[8]byte(id)] = offset
	}
	if o.kind == gitTree {
		p.w.reportSubmodule(o.data, l)
		return next, nil
	}
	return next, p.w.decode(bytes.NewReader(o.data), l.member(fmt.Sprintf("%s %x", objectTypeNames[o.kind], id)))
}

// scanLarge scans an entry that does not fit into memory. Of a delta, that covers only the inserted bytes.
func (p *pack) scanLarge(e packEntry, l layer) error {
	content, err := p.content()
	if err != nil {
		return err
	}
	if err := p.w.decode(content, l); err != nil || !e.isDelta() {
		return err
	}
	return errLargeObject
}

func (p *pack) position() int64 {
	offset, _ := p.file.Seek(0, io.SeekCurrent) // it cannot fail
	return offset - int64(p.in.Buffered())
}

// entryAt reads the header of an entry, and stops before its content.
func (p *pack) entryAt(offset int64) (e packEntry, err error) {
	const seekCost = 64 // limits the work on chains of empty deltas
	if err := p.w.expand(seekCost); err != nil {
		return e, err
	}
	if offset != p.position() {
		if _, err := p.file.Seek(offset, io.SeekStart); err != nil {
			return e, err
		}
		p.in.Reset(p.file)
	}
	n, err := binary.ReadUvarint(p.in)
	if err != nil {
		return e, err
	}
	e.kind, e.size = objectType(n>>4&7), n>>7<<4|n&15
	switch e.kind {
	case gitCommit, gitTree, gitBlob, gitTag:
		return e, nil
	case idDelta:
		id := make([]byte, p.hash.Size())
		_, err := io.ReadFull(p.in, id)
		e.base = p.offsets[[8]byte(id)]
		return e, err
	case offsetDelta:
		for distance := int64(-1); distance < offset; {
			c, err := p.in.ReadByte()
			distance = (distance+1)<<7 | int64(c&0x7f)
			if c < 0x80 {
				e.base = offset - distance
				return e, err
			}
		}
	}
	return e, errBadPack
}

func (p *pack) content() (_ io.Reader, err error) {
	if p.z == nil {
		p.z, err = zlib.NewReader(p.in)
	} else {
		err = p.z.(zlib.Resetter).Reset(p.in, nil)
	}
	return expansion{p.w, p.z}, err
}

func (p *pack) inflate(e packEntry) ([]byte, error) {
	if e.size > maxGitObject {
		return nil, errLargeObject
	}
	const maxDeflateRatio = 1032
	if int64(e.size) > maxDeflateRatio*p.file.Size() { // keeps tiny packs from allocating large buffers
		return nil, errBadPack
	}
	content, err := p.content()
	if err != nil {
		return nil, err
	}
	data := bytes.NewBuffer(make([]byte, 0, e.size+bytes.MinRead))
	n, err := data.ReadFrom(io.LimitReader(content, int64(e.size)+1))
	if err == nil && uint64(n) != e.size {
		err = errBadPack
	}
	return data.Bytes(), err
}

// objectAt returns the base of a delta, which may be a delta itself.
func (p *pack) objectAt(offset int64) (object, error) {
	var chain []int64
	o, cached := p.cache[offset]
	for !cached {
		if offset == 0 {
			return o, errMissingBase
		}
		if len(chain) > maxDeltaChain {
			return o, errBadPack
		}
		e, err := p.entryAt(offset)
		if err != nil {
			return o, err
		}
		chain = append(chain, offset)
		if !e.isDelta() {
			break
		}
		offset = e.base
		o, cached = p.cache[offset]
	}
	for _, offset := range slices.Backward(chain) {
		e, err := p.entryAt(offset)
		if err != nil {
			return o, err
		}
		data, err := p.inflate(e)
		if err != nil {
			return o, err
		}
		if !e.isDelta() {
			o = object{e.kind, data}
		} else if o, err = p.patch(o, data); err != nil {
			return o, err
		}
		p.store(offset, o)
	}
	return o, nil
}

// store caches an object. Git writes deltas next to their base, so it is enough to clear a full cache.
func (p *pack) store(offset int64, o object) {
	const overhead = 64
	size := cap(o.data) + overhead
	if p.cacheSize+size > maxPackCache {
		clear(p.cache)
		p.cacheSize = 0
	}
	p.cache[offset] = o
	p.cacheSize += size
}

// patch applies a delta, whose instructions either copy from the base or insert bytes.
func (p *pack) patch(base object, delta []byte) (object, error) {
	in := bytes.NewBuffer(delta)
	baseSize, errBase := binary.ReadUvarint(in)
	size, errSize := binary.ReadUvarint(in)
	if errBase != nil || errSize != nil || baseSize != uint64(len(base.data)) {
		return object{}, errBadPack
	}
	if size > maxGitObject {
		return object{}, errLargeObject
	}
	if err := p.w.expand(int(size / deltaDiscount)); err != nil {
		return object{}, err
	}
	data := make([]byte, 0, size)
	for in.Len() > 0 {
		part := nextDeltaPart(in, base.data)
		if len(part) == 0 || len(part) > cap(data)-len(data) {
			return object{}, errBadPack
		}
		data = append(data, part...)
	}
	if len(data) < cap(data) {
		return object{}, errBadPack
	}
	return object{base.kind, data}, nil
}

// nextDeltaPart executes one instruction. It returns nothing if the instruction is invalid.
func nextDeltaPart(in *bytes.Buffer, base []byte) []byte {
	op := in.Next(1)[0]
	if op < 0x80 {
		return in.Next(int(op))
	}
	var operands [8]byte // op has a bit for each byte that is present
	for i := range 7 {
		if op&(1<<i) != 0 && copy(operands[i:], in.Next(1)) == 0 {
			return nil
		}
	}
	start, length := uint64(binary.LittleEndian.Uint32(operands[:])), uint64(binary.LittleEndian.Uint32(operands[4:]))
	if length == 0 {
		length = 1 << 16
	}
	if start+length > uint64(len(base)) {
		return nil
	}
	return base[start : start+length]
}
