// Package scan finds keys, certificates and tokens in a stream of any size, in bounded memory. It
// looks into archives, git's objects and encodings, and opens neither files nor connections.
//
// All input is hostile. Apart from decryption, which has a time limit, the work is linear in its
// size. A Find contains no private key and no API token, and no Problem quotes the input.
package scan

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Kind is what a Find is.
type Kind string

// The kinds of a Find.
const (
	PrivateKey  Kind = "private_key"
	PublicKey   Kind = "public_key"
	Certificate Kind = "certificate"
	JWT         Kind = "jwt"
	APIToken    Kind = "api_token"
	Unreadable  Kind = "unreadable"  // a private key or keystore that is locked or damaged, or a file that a diff omits
	Unopened    Kind = "unopened"    // a container or an encoding that was not read completely
	Unsupported Kind = "unsupported" // a private key for a protocol that the cluster does not implement
	Submodule   Kind = "submodule"   // a git tree with a .gitmodules file; the caller decides whether that history is missing
)

// Secret reports whether an object of this kind grants access.
func (k Kind) Secret() bool { return k == PrivateKey || k == JWT || k == APIToken }

// Place is a position in a stream.
type Place struct {
	Line   int    `json:"line,omitempty"`   // 0 in a binary file
	Commit string `json:"commit,omitempty"` // in the output of git log
	File   string `json:"file,omitempty"`   // in a diff or an archive; "!" separates nested names

	History bool `json:"history,omitempty"` // in one of git's objects
	InDiff  bool `json:"-"`
}

// Find is an object in a stream.
type Find struct {
	Place
	Kind Kind

	// The public key of a key or certificate, as a SubjectPublicKeyInfo and in SSH wire format. Either
	// is nil if the key has no such form.
	SPKI, SSHKey []byte

	X509, SSHCertificate []byte // a Certificate has one of them
	Token                *Token // of a JWT
	TokenHash            []byte // of an APIToken: see wire.Lookup
	Problem              string // why it is Unreadable, Unopened or Unsupported
	InArchive            bool   // in any container, including compressed data
	Locked               bool   // this PublicKey is the readable half of an encrypted private key
}

func (f *Find) identity() string {
	parts := [][]byte{[]byte(f.Kind), f.SPKI, f.SSHKey, f.X509, f.SSHCertificate, f.TokenHash, []byte(f.Problem)}
	if f.Token != nil {
		parts = append(parts, []byte(f.Token.compact))
	}
	sum := sha256.Sum256(bytes.Join(parts, []byte{0}))
	return string(sum[:])
}

// A window overlaps with its neighbors, so that it contains every object that begins in its middle part.
const (
	windowSize = 6 << 20
	lookbehind = 80 << 10 // a JWT is recognized by its signature, and a JWK by its member kty
	lookahead  = 3 << 19  // a Kubernetes Secret of 1 MiB, in base64
)

// chunkSize is the part of a window that all searches finish before the next, so that only the first of
// them misses the processor's cache.
const chunkSize = 64 << 10

// Scanner scans one stream after another. The zero value is ready to use.
type Scanner struct {
	// Password is tried for encrypted keys and keystores, like the empty password and "changeit".
	Password string
	// History enables reading git's objects. Otherwise, they are Unopened.
	History bool
	// AllKeys also reports the private keys of algorithms that no cluster supports, as Unsupported.
	AllKeys bool
	// Trusted reads a stream as a list of trusted keys: without comments, revoked hosts and git's objects.
	Trusted bool
	// LimitDerivation applies the limits on key derivation in containers to all keys.
	LimitDerivation bool

	buffers [maxDepth + 1]buffers
}

// Scan calls found for each object in r, in order. It may report an object twice. A large git pack can
// be read only if r is also an io.ReaderAt.
func (s *Scanner) Scan(ctx context.Context, r io.Reader, found func(Find) error) error {
	w := &walk{Scanner: s, ctx: ctx, found: found, source: &countingReader{r: r}, seen: map[string]bool{}}
	return w.decode(w.source, layer{})
}

// readText scans a stream that is not a container, up to its end or its first error.
func (w *walk) readText(r *bufio.Reader, l layer) {
	b := &w.buffers[l.depth]
	head, _ := r.Peek(4) // the next read fails again
	in := &input{r: r, utf16: isUTF16(head), sinceNUL: windowSize}
	b.window = append(b.window[:0], '\n') // so that every line follows a line break
	at := cursor{Place: Place{Line: 1}}
	omitted := false
	for first := true; w.stopped() == nil; first = false {
		b.window = in.fill(w.ctx, b.window)
		text, from, to := b.window, lookbehind, len(b.window)
		if !in.eof {
			to -= lookahead
		}
		f := &finder{ctx: w.ctx, password: w.Password, allKeys: w.AllKeys, limitDerivation: w.LimitDerivation}
		if l.archived {
			f.decrypting = &w.decrypting
		}
		if first {
			from = 1
			f.binary(text[from:])
			at.detect(text)
		}
		if w.Trusted {
			eraseDistrusted(text)
		}
		if in.eof && !at.inDiff && endsWithZip(text) {
			f.add(Find{Kind: Unopened, Problem: "zip archive: it follows other data; unpack it with unzip, and scan the result"})
		}
		narrowed := at.inDiff && in.sinceNUL < len(text)
		if narrowed {
			text, from, to = f.binaryFiles(b, from, to)
		}
		f.start, at.offset, at.counted = from, from, from
		for done := false; !done; from += chunkSize {
			end := min(from+chunkSize, to)
			done = end == to
			if at.inDiff {
				if !narrowed {
					f.hunks(text, from, end, false)
				}
				f.binaryPatches(text, from, end)
				omitted = omitted || f.omittedFile(text, from, end, l)
			}
			f.text(text, from, end)
			for _, c := range f.take(end) {
				if c.offset > 0 {
					w.resolve(c, l.at(at.advance(text, c.offset)))
				} else {
					w.resolve(c, l)
				}
			}
			at.countLines(text, end)
		}
		if in.eof {
			return
		}
		at.advance(text, to)
		b.window = b.window[:copy(b.window, b.window[windowSize-lookahead-lookbehind:])]
	}
}

// resolve reports a find, or scans decoded data.
func (w *walk) resolve(c candidate, l layer) {
	l.fragment = l.fragment || c.fragment
	if c.Find != nil {
		if c.Kind == Unopened && isKeystoreName(l.File) {
			c.Kind = Unreadable
		}
		w.report(l, *c.Find)
		return
	}
	var err error
	if l.depth > 0 { // alternative readings multiply with each layer
		err = w.expand(len(c.data))
	}
	if err == nil {
		err = w.decode(bytes.NewReader(c.data), l.encoded())
	}
	if err != nil {
		w.skip(l, "encoded data", err)
	}
}

// input reads a stream, and reduces UTF-16 to ASCII.
type input struct {
	r          io.Reader
	utf16, eof bool
	sinceNUL   int // at least this many of the last bytes are not NUL
}

// fill appends to b until it is a full window, or the stream ends or fails.
func (in *input) fill(ctx context.Context, b []byte) []byte {
	const smallWindow = 256 << 10 // enough for most nested streams
	for !in.eof && len(b) < windowSize {
		if cap(b) < smallWindow {
			b = append(make([]byte, 0, smallWindow), b...)
		} else if len(b) == cap(b) {
			b = append(make([]byte, 0, windowSize), b...)
		}
		free := b[len(b):min(cap(b), len(b)+smallWindow)]
		n, err := in.r.Read(free)
		if in.utf16 {
			n = len(dropNULs(free[:n]))
		}
		in.sinceNUL = min(in.sinceNUL+n, windowSize)
		if bytes.IndexByte(free[:n], 0) >= 0 {
			in.sinceNUL = 0
		}
		b = b[:len(b)+n]
		in.eof = err != nil || ctx.Err() != nil
	}
	return b
}

func isUTF16(b []byte) bool {
	return len(b) >= 4 && (b[0] == 0xff && b[1] == 0xfe || b[0] == 0xfe && b[1] == 0xff ||
		b[0] != 0 && b[1] == 0 && b[2] != 0 && b[3] == 0 || b[0] == 0 && b[1] != 0 && b[2] == 0 && b[3] != 0)
}

func dropNULs(b []byte) []byte {
	if bytes.IndexByte(b, 0) < 0 { // many times faster
		return b
	}
	return slices.DeleteFunc(b, func(c byte) bool { return c == 0 })
}

// A cursor tracks the place of an offset in the window.
type cursor struct {
	Place
	offset        int // of Commit and File
	counted       int // the offset of Line
	inLog, inDiff bool
}

var (
	commitHeader = regexp.MustCompile(`^\ncommit ([0-9a-f]{7,64})\b`)
	diffHeader   = regexp.MustCompile(`^\ndiff --git [^\n]* ("?[a-z]/[^\r\n]*)`)
)

const (
	commitPrefix, diffPrefix = "\ncommit ", "\ndiff --git "
	detectSize               = 64 << 10
)

// detect decides by the start of a stream whether to track git's headers, which would slow down other input.
func (c *cursor) detect(window []byte) {
	head := window[:min(len(window), detectSize)]
	c.inLog = bytes.HasPrefix(head, []byte(commitPrefix))
	c.inDiff = c.inLog || bytes.Contains(head, []byte(diffPrefix))
}

func (c *cursor) countLines(window []byte, to int) {
	c.Line += bytes.Count(window[c.counted:to], []byte("\n"))
	c.counted = to
}

func (c *cursor) advance(window []byte, to int) Place {
	c.countLines(window, to)
	from, commit := c.offset-1, -1
	if c.inLog {
		if commit = lastOccurrence(window, commitPrefix, from, to); commit >= 0 {
			c.Commit, c.File = field(commitHeader, window[commit:]), ""
		}
	}
	if c.inDiff {
		if diff := lastOccurrence(window, diffPrefix, max(from, commit), to); diff >= 0 {
			c.File = diffPath(field(diffHeader, window[diff:]))
		}
	}
	c.offset = to
	return c.Place
}

// diffPath removes git's quotes and its prefix, such as b/, from the path in a diff header.
func diffPath(text string) string {
	if unquoted, err := strconv.Unquote(text); err == nil {
		text = unquoted
	}
	_, path, _ := strings.Cut(text, "/")
	return path
}

func field(header *regexp.Regexp, text []byte) string {
	const maxHeader = 4096
	if m := header.FindSubmatch(text[:min(len(text), maxHeader)]); m != nil {
		return string(m[1])
	}
	return ""
}

// lastOccurrence returns -1 if there is none. bytes.LastIndex is many times slower.
func lastOccurrence(text []byte, word string, from, to int) int {
	last := -1
	for ; last < 0 && to > from; to -= chunkSize {
		for i := range occurrences(text, word, max(from, to-chunkSize), to) {
			last = i
		}
	}
	return last
}

// A candidate is either a find, or decoded data that has yet to be scanned.
type candidate struct {
	*Find
	data     []byte
	offset   int  // in the window
	fragment bool // see layer
}

// A finder collects the candidates of one window.
type finder struct {
	ctx        context.Context
	password   string
	decrypting *time.Duration // see walk; nil outside containers
	finds      []candidate

	allKeys, limitDerivation bool // see Scanner

	offset   int  // of the object that is being decoded; 0 for a binary file
	fragment bool // whether that object may be one

	start     int    // of the window's first chunk
	pemBlocks []span // decoded, but not yet reached by the search for runs

	// ends has the end of what each decoder has read, which may be in a later chunk.
	ends struct{ jwk, percent, escapedDigits, run, pem, wrapped, joined, unescaped, quoted int }
}

// take removes the candidates up to an offset, and returns them in order.
func (f *finder) take(offset int) []candidate {
	slices.SortStableFunc(f.finds, func(a, b candidate) int { return cmp.Compare(a.offset, b.offset) })
	n := 0
	for n < len(f.finds) && f.finds[n].offset <= offset {
		n++
	}
	taken := f.finds[:n]
	f.finds = f.finds[n:]
	return taken
}

func (f *finder) add(find Find) {
	f.finds = append(f.finds, candidate{Find: &find, offset: f.offset, fragment: f.fragment})
}

func (f *finder) nest(data []byte) {
	f.finds = append(f.finds, candidate{data: data, offset: f.offset, fragment: f.fragment})
}
