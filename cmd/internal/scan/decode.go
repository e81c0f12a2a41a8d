package scan

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// A source, and each part of it, may expand to baseExpansion plus maxExpansion times its own size,
// in maxDepth layers.
const (
	maxDepth      = 12
	baseExpansion = 64 << 20
	maxExpansion  = 100
)

// A problem is a reason to skip something, with the remedy. Unlike a library's error, it never
// quotes the input.
type problem string

func (p problem) Error() string { return string(p) }

const (
	errTooDeep problem = "it has more than 12 layers of archives and encodings; unpack it, and scan the result"
	errBomb    problem = "it expands to more than 100 times its size; if you trust it, unpack it, and scan the result"
)

// A layer describes where a stream is within its source.
type layer struct {
	Place
	depth     int
	zstdDepth int  // the number of enclosing zstd streams
	archived  bool // inside any container
	delimited bool // directly inside a container, which reports if the stream is truncated
	// fragment marks what may be only a part of something that is also read whole. That a fragment is
	// unreadable is not reported.
	fragment bool
}

// member returns the layer of a stream inside l. name is empty if it has none.
func (l layer) member(name string) layer {
	const maxName = 256
	if name = userinput.Redact(name); len(name) > maxName { // a truncated token would escape redaction
		name = "..." + strings.ToValidUTF8(name[len(name)-maxName:], "")
	}
	l.File = joinNames(l.File, name)
	l.depth++
	l.delimited = true
	return l
}

// encoded returns the layer of data that the text of l encodes.
func (l layer) encoded() layer {
	l = l.member("")
	l.delimited = false
	return l
}

// at returns l with a position in its own stream. The outermost line number is the one that a user can look up.
func (l layer) at(p Place) layer {
	l.Line, l.Commit = cmp.Or(l.Line, p.Line), cmp.Or(l.Commit, p.Commit)
	l.File = joinNames(l.File, p.File)
	l.InDiff = l.InDiff || p.File != ""
	return l
}

func joinNames(outer, inner string) string {
	if outer == "" || inner == "" {
		return outer + inner
	}
	return outer + "!" + inner
}

// A walk is the scan of one source.
type walk struct {
	*Scanner
	ctx   context.Context
	found func(Find) error
	err   error // from found

	source     *countingReader
	decrypting time.Duration // spent on keys in containers

	expanded int64 // bytes that decoding has produced
	excess   int64 // the part of those that the source bytes up to settled have not made up for
	settled  int64
	credit   int64 // the allowance of the current pack, which is decoded only after all of it was read

	last Place
	seen map[string]bool // the finds at last, which several decodings may reach
}

func (w *walk) stopped() error { return cmp.Or(w.err, context.Cause(w.ctx)) }

// decode scans a stream. It is the only recursive step: containers call it for their members, and text
// calls it for what it encodes. It reports damage within the stream as a find, and returns an error
// only if it could not read r to its end.
func (w *walk) decode(r io.Reader, l layer) error {
	if l.depth > maxDepth {
		return errTooDeep
	}
	counted := &countingReader{r: r}
	in := w.buffers[l.depth].reader(counted)
	if w.History && l.archived {
		w.reportHistoryGap(in, l)
	}
	for w.stopped() == nil {
		head, _ := in.Peek(headSize) // counted retains the error
		if len(head) == 0 {
			return counted.failure()
		}
		c := containerOf(head)
		if c == nil {
			break
		}
		inner := l
		inner.archived = true
		if err := c.read(w, in, inner); err != nil {
			if counted.failure() == nil { // otherwise, the enclosing container is at fault
				w.skip(l, c.name, err)
			}
			break
		}
	}
	w.readText(in, l) // also what follows a container, or its damaged part
	return cmp.Or(w.stopped(), counted.failure())
}

// skip reports that a container or an encoding was not read completely.
func (w *walk) skip(l layer, what string, err error) {
	if w.Trusted && errors.Is(err, errNoHistory) {
		return
	}
	reason, ok := errors.AsType[problem](err)
	if !ok && l.InDiff {
		reason = "it is damaged, too large for a diff, or only partly in the diff; scan the file or the repository"
	} else if !ok {
		reason = "it is truncated or damaged; scan an intact copy"
	}
	w.report(l, Find{Kind: Unopened, Problem: fmt.Sprintf("%s: %s", what, reason)})
}

func (w *walk) report(l layer, f Find) {
	const maxSeen = 256
	if w.stopped() != nil || (l.fragment && f.Problem != "") {
		return
	}
	if l.Place != w.last || len(w.seen) == maxSeen {
		w.last = l.Place
		clear(w.seen)
	}
	if id := f.identity(); !w.seen[id] {
		w.seen[id] = true
		f.Place = l.Place
		f.InArchive = l.archived
		w.err = w.found(f)
	}
}

// expand accounts for n decoded bytes, and fails if the source has expanded too much. The limit on
// excess prevents a bomb from using the allowance of a long stream before it.
func (w *walk) expand(n int) error {
	w.excess = max(0, w.excess-maxExpansion*(w.source.n-w.settled))
	w.settled = w.source.n
	expanded, excess := w.expanded+int64(n), w.excess+int64(n)
	if excess > baseExpansion+w.credit || expanded > baseExpansion+maxExpansion*w.source.n {
		return errBomb
	}
	w.expanded, w.excess = expanded, excess
	return w.stopped()
}

// An expansion is the output of a decompressor, limited by walk.expand.
type expansion struct {
	w *walk
	r io.Reader
}

func (e expansion) Read(b []byte) (int, error) {
	n, err := e.r.Read(b)
	return n, cmp.Or(e.w.expand(n), err)
}

// A countingReader counts bytes, and repeats its first error, which a bufio.Reader returns only once.
type countingReader struct {
	r   io.Reader
	n   int64
	err error
}

func (c *countingReader) Read(b []byte) (n int, _ error) {
	if c.err == nil {
		n, c.err = c.r.Read(b)
		c.n += int64(n)
	}
	return n, c.err
}

func (c *countingReader) failure() error {
	if c.err == io.EOF {
		return nil
	}
	return c.err
}

// buffers are reused by all streams of one depth.
type buffers struct {
	in             *bufio.Reader
	window, narrow []byte // narrow is the window of a diff without its NUL bytes
}

func (b *buffers) reader(r io.Reader) *bufio.Reader {
	if b.in == nil {
		b.in = bufio.NewReaderSize(nil, 32<<10)
	}
	b.in.Reset(r)
	return b.in
}
