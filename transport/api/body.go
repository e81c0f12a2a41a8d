package api

import (
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// readBody reads the whole body within the route's limits.
func (c *call) readBody() error {
	if c.route.limit == 0 {
		if c.r.ContentLength > 0 {
			return wire.Errorf(wire.Malformed, "%s %s takes no body", c.r.Method, c.r.URL.Path)
		}
		return nil
	}
	if c.r.ContentLength > c.route.limit {
		return c.tooLarge()
	}
	if c.r.ContentLength == 0 {
		return nil
	}
	charset, err := jsonContent(c.r)
	if err != nil {
		return err
	}
	b, err := readUpTo(c.r.Body, c.r.ContentLength, c.route.limit)
	switch {
	case err != nil:
		return c.badBody(err)
	case int64(len(b)) > c.route.limit:
		return c.tooLarge()
	}
	// The listener's time limit for the body ends here, because the request may be held
	// longer. Only the ResponseWriter of a test has no deadlines.
	if err := http.NewResponseController(c.w).SetReadDeadline(time.Time{}); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return c.badBody(err)
	}
	c.body, err = unicodeText(b, charset)
	return err
}

// badBody returns the error for a body that ended early or came too slowly.
func (c *call) badBody(err error) error {
	if e := transport.Failure(err); e.Code != wire.Internal {
		return e
	}
	return wire.Errorf(wire.Malformed, "the body broke off")
}

const largeMessageHint = "hash it and send the digest; for ML-DSA, send the message as " + wire.TypeBinary

func (c *call) tooLarge() error {
	e := wire.Errorf(wire.TooLarge, "the body has more than %d bytes", c.route.limit)
	if c.route.upload != nil {
		return e.WithHint(largeMessageHint)
	}
	if c.route.kind == sign {
		return e.WithHint("hash it and send the digest")
	}
	return e
}

func readUpTo(r io.Reader, size, limit int64) ([]byte, error) {
	if size < 0 {
		return io.ReadAll(io.LimitReader(r, limit+1))
	}
	b := make([]byte, size)
	_, err := io.ReadFull(r, b)
	return b, err
}

// jsonContent checks the media type and returns its charset in lower case, "" without one.
func jsonContent(r *http.Request) (charset string, err error) {
	v := r.Header["Content-Type"]
	if len(v) == 1 {
		if v[0] == wire.TypeJSON {
			return "", nil
		}
		if t, more, err := mime.ParseMediaType(v[0]); err == nil && t == wire.TypeJSON {
			return strings.ToLower(more["charset"]), nil
		}
	}
	e := wire.Errorf(wire.UnsupportedMedia, "the body must be %s, not %.60q", wire.TypeJSON, v)
	return "", e.WithHint("send the header Content-Type: %s", wire.TypeJSON)
}

// decode reads the body into v. It is strict, except for text that people wrote.
func (c *call) decode(v any) error {
	if err := wire.DecodeBytes(c.body, c.route.limit, v); err != nil {
		return err
	}
	if err := checkEmptyFields(c.body, v); err != nil {
		return err
	}
	if c.route.kind != sign { // signing is the most frequent request, and has no such text
		tidy(v)
	}
	return nil
}
