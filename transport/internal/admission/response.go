package admission

import (
	"io"
	"net/http"
	"strconv"
)

// downloadBytes is the Content-Length from which a response counts as a download.
const downloadBytes = 256 << 10

// A response returns the request's slot before it writes, because a write waits for the client.
type response struct {
	http.ResponseWriter
	ticket ticket
	class  Class
	head   bool

	started  bool
	download bool
	leave    func() // from Gate.occupy
	err      error  // set if a refusal has replaced the handler's response
}

// Unwrap supports http.ResponseController.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *response) WriteHeader(status int) {
	if w.start() == nil {
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *response) Write(p []byte) (int, error) {
	if err := w.start(); err != nil {
		return 0, err
	}
	return w.ResponseWriter.Write(p)
}

// ReadFrom lets net/http pass files on to Conn.ReadFrom.
func (w *response) ReadFrom(r io.Reader) (int64, error) {
	if err := w.start(); err != nil {
		return 0, err
	}
	return io.Copy(w.ResponseWriter, r)
}

// start queues a download before its status is sent, while it can still be refused.
func (w *response) start() error {
	if w.started {
		return w.err
	}
	w.started = true
	w.ticket.release()
	if !w.isDownload() {
		return nil
	}
	g, conn := w.ticket.gate, w.ticket.conn
	if w.leave = g.occupy(conn, g.maxDownloads); w.leave == nil || g.downloads.acquire(w.ticket.Context) != nil {
		w.err = ErrBusy
		clear(w.Header())
		g.refuse(w.ResponseWriter, w.class)
		return w.err
	}
	g.downloads.release() // each write takes its own slot
	w.download = true
	conn.writes.Store(g.downloads)
	conn.downloads.Add(1)
	return nil
}

// isDownload reports whether the body is large, or the handler has declared its length unknown.
func (w *response) isDownload() bool {
	if w.head {
		return false
	}
	length := w.Header()["Content-Length"]
	if len(length) == 0 {
		return w.Header().Get("Transfer-Encoding") == "chunked"
	}
	n, err := strconv.ParseInt(length[0], 10, 64)
	return err == nil && n >= downloadBytes
}

// finish must be deferred.
func (w *response) finish() {
	w.ticket.release()
	if w.download {
		w.ticket.conn.downloads.Add(-1)
	}
	if w.leave != nil {
		w.leave()
	}
	if w.err != nil {
		// A handler may abort after a failed write, which would discard the refusal.
		if p := recover(); p != nil && p != http.ErrAbortHandler {
			panic(p)
		}
	}
}
