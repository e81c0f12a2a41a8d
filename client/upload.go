package client

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strconv"
	"sync"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// continueTimeout is how long an upload waits for "100 Continue", which a proxy may not forward.
const continueTimeout = 3 * time.Second

// uploading sends message as the body of a call.
func uploading(message []byte, format, kid string) Option {
	return func(cl *call) {
		cl.upload = message
		Query(wire.QueryFormat, format)(cl)
		Query(wire.QueryKID, kid)(cl)
	}
}

func checkUploadSize(message []byte) error {
	if len(message) > wire.MaxUploadBytes {
		return wire.Errorf(wire.TooLarge, "the message has %d bytes, but the limit is %d", len(message), wire.MaxUploadBytes).
			WithHint("sign a file that contains its checksum instead")
	}
	return nil
}

// upload is the body of one attempt to send a large message.
//
// A signature must arrive within the deadline, counted from a moment before the node's release
// check. No node can sign before it has the last byte, so the deadline starts when that is sent. To
// keep a slow link's buffers out of the deadline, the last byte waits until the node has reported
// all others. A false report can only make the deadline start sooner.
type upload struct {
	message  []byte
	timer    *time.Timer   // ends the attempt
	stall    time.Duration // the longest time without progress
	deadline time.Duration // for the response after the last byte; 0 = stall

	ctx      context.Context
	sent     int           // only Read uses it
	reported chan struct{} // signals an informational response

	// mu keeps a report from extending the timer after the deadline has started.
	mu        sync.Mutex
	reports   bool // the node reports its progress
	received  int
	completed time.Time // just before the last byte was sent
}

// attach returns req with the upload as its body.
func (u *upload) attach(req *http.Request) *http.Request {
	u.ctx, u.reported = req.Context(), make(chan struct{}, 1)
	req = req.WithContext(httptrace.WithClientTrace(u.ctx, &httptrace.ClientTrace{Got1xxResponse: u.report}))
	req.Body, req.GetBody, req.ContentLength = io.NopCloser(u), nil, int64(len(u.message))
	req.Header.Set("Content-Type", wire.TypeBinary)
	req.Header.Set("Expect", "100-continue")
	req.Header.Set(wire.HeaderProgress, "true")
	return req
}

func (u *upload) report(_ int, header textproto.MIMEHeader) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if n, err := strconv.Atoi(header.Get(wire.HeaderReceived)); err == nil {
		if n > u.received && n < len(u.message) && u.completed.IsZero() {
			u.received = n
			u.timer.Reset(u.stall)
		}
		u.reports = true
	}
	select {
	case u.reported <- struct{}{}:
	default:
	}
	return nil
}

func (u *upload) Read(p []byte) (int, error) {
	last := len(u.message) - 1
	if u.sent == 0 { // the node may refuse the request without the message
		select {
		case <-u.reported:
		case <-time.After(continueTimeout):
		case <-u.ctx.Done():
		}
	}
	switch {
	case u.ctx.Err() != nil:
		return 0, context.Cause(u.ctx)
	case u.sent > last:
		return 0, io.EOF
	case u.sent < last:
		n := copy(p, u.message[u.sent:last])
		u.sent += n
		u.timer.Reset(u.stall)
		return n, nil
	}
	for !u.complete() {
		select {
		case <-u.reported:
		case <-u.ctx.Done():
			return 0, context.Cause(u.ctx)
		}
	}
	n := copy(p, u.message[last:])
	u.sent += n
	return n, nil
}

// complete starts the deadline, unless the last byte must still wait.
func (u *upload) complete() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.reports && u.received < len(u.message)-1 {
		return false
	}
	u.completed = time.Now()
	u.timer.Reset(cmp.Or(u.deadline, u.stall))
	return true
}

// completedAt returns when the last byte was sent, or the zero time if it was not.
func (u *upload) completedAt() time.Time {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.completed
}
