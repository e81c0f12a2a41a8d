package public

import (
	"io"
	"mime"
	"net/http"
	"strings"

	"github.com/chancery-project/chancery/authority/timestamp"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

var timestampReply = []string{wire.TypeTimestampReply}

// serveTimestamp answers POST /tsa/NAME. What is wrong with the HTTP request is an HTTP
// error. Any other refusal is a TimeStampResp that says why, because that is what clients
// understand; with 503 if another node may sign, so that a proxy asks it.
func (p *Public) serveTimestamp(w http.ResponseWriter, r *http.Request) {
	p.serve(w, r, wire.PathTimestamp, p.timestamps, (*call).answerTimestamp)
}

func (c *call) answerTimestamp() error {
	received := c.Timestamps.Signer.Elapsed()
	if c.r.Method != http.MethodPost {
		c.w.Header()["Allow"] = []string{http.MethodPost}
		return wire.Errorf(wire.MethodNotAllowed, "%s takes POST", c.r.URL.Path)
	}
	if err := transport.CheckHeader(c.r); err != nil {
		return err
	}
	if err := c.addresses.Take(transport.AddressOf(c.r.RemoteAddr)); err != nil {
		return err
	}
	name, err := keyName(c.r)
	if err != nil {
		return err
	}
	if !c.Timestamps.Has(string(name)) {
		return wire.Errorf(wire.NotFound, "there is no timestamp key %q", string(name))
	}
	media, _, err := mime.ParseMediaType(c.r.Header.Get("Content-Type"))
	if err != nil || !strings.EqualFold(media, wire.TypeTimestampQuery) {
		return wire.Errorf(wire.UnsupportedMedia, "%s takes Content-Type: %s", c.r.URL.Path, wire.TypeTimestampQuery)
	}
	if c.r.ContentLength > timestamp.MaxRequestBytes {
		return wire.Errorf(wire.TooLarge, "%d bytes, at most %d are read", c.r.ContentLength, timestamp.MaxRequestBytes)
	}
	der, err := io.ReadAll(io.LimitReader(c.r.Body, timestamp.MaxRequestBytes+1))
	if err != nil {
		return transport.Failure(err)
	}
	if err := c.TimestampQuota.Take(c.r.RemoteAddr); err != nil {
		return err
	}
	ts, err := c.Timestamps.Stamp(c.r.Context(), timestamp.Request{Key: string(name), DER: der, Remote: c.r.RemoteAddr, ReceivedAt: received})
	if err != nil {
		return c.refuseTimestamp(err)
	}
	if err := transport.BoundRelease(c.w, c.Timestamps.Signer, ts.Deadline); err != nil {
		return err
	}
	c.writeTimestamp(ts.Body)
	return nil
}

// refuseTimestamp tells a client of the protocol why it gets none.
func (c *call) refuseTimestamp(err error) error {
	if body := timestamp.Rejected(err); body != nil {
		c.writeTimestamp(body)
		return nil
	}
	e := transport.Failure(err)
	if e.Code == wire.Internal {
		return err
	}
	body := timestamp.Refuse(e.Message)
	if e.Code == wire.ClockUnsure {
		body = timestamp.RefuseClock(e.Message)
	}
	if e.Retryable {
		c.status = http.StatusServiceUnavailable
		c.w.Header()["Retry-After"] = []string{"1"}
	}
	c.writeTimestamp(body)
	return nil
}

func (c *call) writeTimestamp(body []byte) {
	h := c.w.Header()
	h["Content-Type"], h["Cache-Control"] = timestampReply, noStore
	c.w.WriteHeader(c.status)
	// A failed write is the asker's: it went away.
	_, _ = c.w.Write(body)
}
