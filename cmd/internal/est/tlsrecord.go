package est

import (
	"fmt"
	"net/http"
)

const (
	maxRecordBytes = 16 << 10 // the plaintext of one TLS record
	smallBodyBytes = 3 << 10  // fits in net/http's 4 KiB write buffer together with the header
)

// singleRecordWriter returns a writer that sends a body of the given size in one TLS record, if it
// fits. Once strongSwan 5.9 has part of a body, it fails instead of waiting for another record.
func (c *call) singleRecordWriter(size int) http.ResponseWriter {
	if size <= smallBodyBytes {
		return c.w
	}
	if size > maxRecordBytes {
		c.warn("strongSwan may fail to read a large EST response",
			fmt.Errorf("its %d bytes exceed one TLS record of %d: see chancery key show %s, and distrust the CA versions that have no valid certificates", size, maxRecordBytes, c.label.issuer))
	}
	return headerFlusher{c.w}
}

// A headerFlusher sends the header by itself. net/http splits a write that overflows a partly filled
// buffer, but passes it on whole if the buffer is empty.
type headerFlusher struct{ http.ResponseWriter }

func (w headerFlusher) WriteHeader(status int) {
	w.ResponseWriter.WriteHeader(status)
	_ = http.NewResponseController(w.ResponseWriter).Flush() // it fails only if the caller has gone
}
