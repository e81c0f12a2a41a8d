// Package scan finds keys, certificates and tokens in a stream of any size, in constant memory. It
// opens neither files nor connections.
//
// All input is hostile. Apart from decryption, which has a time limit, the work is linear in its
// size. A Find contains no private key and no API token, and no Problem quotes the input.
package scan

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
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
	Unreadable  Kind = "unreadable" // a private key or keystore that is locked or damaged, or a file that a diff omits
)

// Secret reports whether an object of this kind grants access.
func (k Kind) Secret() bool { return k == PrivateKey || k == JWT || k == APIToken }

// Place is a position in a stream.
type Place struct {
	Line   int    `json:"line,omitempty"`   // 0 in a binary file
	Commit string `json:"commit,omitempty"` // in the output of git log
	File   string `json:"file,omitempty"`   // in a diff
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
	Problem              string // why it is Unreadable

	offset int // in the window
}

// A window overlaps with its neighbors, so that it contains every object that begins in its middle part.
const (
	windowSize = 6 << 20
	lookbehind = 80 << 10 // a JWT is recognized by its signature, and a JWK by its member kty
	lookahead  = 3 << 19  // a Kubernetes Secret of 1 MiB, in base64
)

// Scanner scans one stream after another. The zero value is ready to use.
type Scanner struct {
	// Password is tried for encrypted keys and keystores, like the empty password and "changeit".
	Password string

	buffer []byte
}

// Scan calls found for each object in r, in order. It may report an object twice.
func (s *Scanner) Scan(ctx context.Context, r io.Reader, found func(Find) error) error {
	if s.buffer == nil {
		s.buffer = make([]byte, windowSize)
	}
	in := &input{r: r}
	window, from := append(s.buffer[:0], '\n'), 1 // so that every line follows a line break
	at := cursor{Place: Place{Line: 1}, offset: from}
	omitted := false
	for first := true; ; first = false {
		var err error
		if window, err = in.fill(ctx, window); err != nil {
			return err
		}
		f := &finder{ctx: ctx, password: s.Password}
		if first {
			f.binary(window[from:])
			if at.detect(window); at.inDiff { // any of its files may be in UTF-16
				in.utf16 = true
				if window, err = in.fill(ctx, dropNULs(window)); err != nil {
					return err
				}
			}
		}
		to := len(window)
		if !in.eof {
			to -= lookahead
		}
		f.text(window, from, to)
		if at.inDiff && !omitted {
			omitted = f.omittedFile(window, from, to)
		}
		if err := context.Cause(ctx); err != nil {
			return err
		}
		slices.SortStableFunc(f.finds, func(a, b Find) int { return cmp.Compare(a.offset, b.offset) })
		for _, find := range f.finds {
			if find.offset > 0 {
				find.Place = at.advance(window, find.offset)
			}
			if err := found(find); err != nil {
				return err
			}
		}
		if in.eof {
			return nil
		}
		at.advance(window, to)
		window, from, at.offset = window[:copy(window, window[to-lookbehind:])], lookbehind, lookbehind
	}
}

// input reads a stream, and reduces UTF-16 to ASCII.
type input struct {
	r                   io.Reader
	started, utf16, eof bool
}

// fill appends to b until it is full or the stream ends.
func (in *input) fill(ctx context.Context, b []byte) ([]byte, error) {
	for !in.eof && len(b) < cap(b) {
		var n int
		var err error
		free := b[len(b):cap(b)]
		if in.started {
			n, err = in.r.Read(free)
		} else {
			for n < 4 && err == nil { // io.ReadAtLeast would hide a truncated stream
				var more int
				more, err = in.r.Read(free[n:])
				n += more
			}
			in.started, in.utf16 = true, isUTF16(free[:n])
		}
		if in.utf16 {
			n = len(dropNULs(free[:n]))
		}
		b = b[:len(b)+n]
		if in.eof = errors.Is(err, io.EOF); in.eof {
			err = nil
		}
		if err := cmp.Or(err, context.Cause(ctx)); err != nil {
			return nil, err
		}
	}
	return b, nil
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
	offset        int
	inLog, inDiff bool
}

var (
	commitHeader = regexp.MustCompile(`^\ncommit ([0-9a-f]{7,64})\b`)
	diffHeader   = regexp.MustCompile(`^\ndiff --git [^\n]* ("?[a-z]/[^\r\n]*)`)
)

const (
	commitPrefix, diffPrefix = "\ncommit ", "\ndiff --git "
	headerStep               = 64 << 10
)

// detect decides by the start of a stream whether to track git's headers, which would slow down other input.
func (c *cursor) detect(window []byte) {
	head := window[:min(len(window), headerStep)]
	c.inLog = bytes.HasPrefix(head, []byte(commitPrefix))
	c.inDiff = c.inLog || bytes.Contains(head, []byte(diffPrefix))
}

func (c *cursor) advance(window []byte, to int) Place {
	c.Line += bytes.Count(window[c.offset:to], []byte("\n"))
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
	for ; last < 0 && to > from; to -= headerStep {
		for i := range occurrences(text, word, max(from, to-headerStep), to) {
			last = i
		}
	}
	return last
}

// A finder collects the finds of one window.
type finder struct {
	ctx      context.Context
	password string
	finds    []Find
	offset   int  // of the object that is being decoded; 0 for a binary file
	nested   bool // inside a layer of base64
}

func (f *finder) add(find Find) {
	find.offset = f.offset
	f.finds = append(f.finds, find)
}

// omittedFile reports the first file of a diff whose content git has left out, and whether there is one.
func (f *finder) omittedFile(text []byte, from, to int) bool {
	for i := range occurrences(text, "Binary files ", from, to) {
		if text[i-1] == '\n' {
			f.moveTo(i)
			f.add(Find{Kind: Unreadable, Problem: "git omits the content of this and other binary or UTF-16 files; pass --text to git"})
			return true
		}
	}
	return false
}

func (f *finder) moveTo(offset int) {
	if !f.nested {
		f.offset = offset
	}
}
