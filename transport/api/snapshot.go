package api

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[nothing]("snapshot.save", wire.PathSnapshot, "A signed snapshot of the state, or one of its archive files", (*call).saveSnapshot, wire.QueryArchive).sends(wire.TypeBinary))
}

// saveSnapshot streams a snapshot. If the stream breaks, the reader notices that the hash at
// the end is missing.
func (c *call) saveSnapshot() (any, error) {
	if c.Snapshot == nil {
		return nil, wire.Errorf(wire.NotAvailable, "this node cannot stream a snapshot")
	}
	write := func(w io.Writer) error { return c.Snapshot(c.r.Context(), w) }
	if c.query.Has(wire.QueryArchive) {
		file, err := c.archiveFile(c.query.Get(wire.QueryArchive))
		if err != nil {
			return nil, err
		}
		write = func(w io.Writer) error { return c.CopyArchive(w, file) }
	}
	defer requesttime.Begin(c.r.Context(), requesttime.Excluded).End() // a download
	w := &patientWriter{c: c, control: http.NewResponseController(c.w)}
	waited := time.AfterFunc(headersAfter, w.promise)
	err := write(w)
	waited.Stop()
	began := w.end()
	if err != nil && began {
		c.Logger.Warn("stream a snapshot", "principal", c.caller.Principal, "err", err)
		panic(http.ErrAbortHandler) // the reader must notice that the stream is incomplete
	}
	if err == nil && !w.moved {
		err = fmt.Errorf("stream a snapshot: it is empty")
	}
	return nil, err
}

// archiveFile finds an archive file in the state by its name.
func (c *call) archiveFile(name string) (*lifecycle.Archive, error) {
	files, err := c.snap.Archives()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(files, func(a *lifecycle.Archive) bool { return a.FileName() == name })
	if i < 0 || c.CopyArchive == nil {
		return nil, wire.Errorf(wire.NotFound, "this node has no archive file %q", name)
	}
	return files[i], nil
}

// headersAfter is how long a snapshot may take before its headers are sent. A client that
// receives nothing gives up after 10 s and asks the next node for another snapshot.
const headersAfter = 3 * time.Second

// patientWriter allows a stream to take any time, as long as it makes progress. The headers
// are sent with the first bytes, so that an early error can still be an error object, but no
// later than headersAfter.
type patientWriter struct {
	c       *call
	control *http.ResponseController
	moved   bool // bytes were written

	mu    sync.Mutex // protects c.w and the two fields below; the stream and promise use them
	begun bool
	ended bool
}

// promise sends the headers, unless they were sent.
func (p *patientWriter) promise() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.begun || p.ended {
		return
	}
	p.begin()
	_ = p.control.Flush() // if it fails, the first write fails too
	_ = idle(p.control)
}

// begin must be called with mu held.
func (p *patientWriter) begin() {
	h := p.c.w.Header()
	transport.JSON(h)
	h["Content-Type"] = []string{wire.TypeBinary}
	p.c.stamper.Snapshot(h, p.c.snap)
	p.begun = true
	// Only the ResponseWriter of a test has no deadlines.
	_ = p.control.SetWriteDeadline(time.Now().Add(streamWrites))
	p.c.w.WriteHeader(http.StatusOK)
}

// end reports whether the headers were sent. After it, promise does nothing.
func (p *patientWriter) end() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended = true; p.begun {
		p.c.streamed, p.c.status = true, http.StatusOK
	}
	return p.begun
}

func (p *patientWriter) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.begun {
		p.begin()
	}
	p.moved = true
	_ = p.control.SetWriteDeadline(time.Now().Add(streamWrites)) // as in begin
	n, err := p.c.w.Write(b)
	if err == nil {
		err = idle(p.control)
	}
	return n, err
}
