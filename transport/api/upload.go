package api

import (
	"cmp"
	"errors"
	"io"
	"mime"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/transport/wire"
)

// upload is the form of a route whose body is a message, which may be too large for JSON.
type upload struct {
	// admit authorizes the caller and checks the size before the body is read. It only saves
	// resources: handle repeats every check that protects a key.
	admit        func(c *call, size int64) error
	handle       func(c *call, message []byte) (any, error)
	hasSignature bool // reads wire.HeaderMessageSignature
}

func (c *call) isUpload() bool {
	if c.route.upload == nil {
		return false
	}
	v := c.r.Header["Content-Type"]
	if len(v) != 1 || v[0] == wire.TypeJSON {
		return false
	}
	media, _, err := mime.ParseMediaType(v[0])
	return err == nil && media == wire.TypeBinary
}

// serveUpload admits an upload, reads it within the node's budget, and handles it.
func (c *call) serveUpload(address string) (any, error) {
	c.route = new(*c.route)
	c.route.query = []string{queryFormat, wire.QueryKID}
	if err := c.parseQuery(); err != nil {
		return nil, err
	}
	if err := c.identifyUploader(address); err != nil {
		return nil, err
	}
	size := c.r.ContentLength
	if size < 0 {
		return nil, wire.Errorf(wire.Malformed, "an upload requires the Content-Length header").WithHint("send a file, not a stream")
	}
	if err := c.route.upload.admit(c, size); err != nil {
		return nil, err
	}
	if !c.uploads.acquire(c.caller.Principal, size) {
		return nil, wire.Errorf(wire.Busy, "this node has no room for another upload by %s", c.caller.Principal).WithHint("retry in a moment, or use another node")
	}
	defer c.uploads.release(c.caller.Principal, size)
	message, err := c.readUpload(size)
	if err != nil {
		return nil, err
	}

	// The upload may have taken minutes, so the request starts again here. Its age may start now
	// only because the credential, the permission, the key and the lease are all checked after this.
	if c.route.kind == sign {
		c.receivedAt = c.Signer.Elapsed()
	}
	if timeout, ok := callerTimeout(c.r); ok {
		c.r = c.r.WithContext(signing.WithCallerTimeout(c.r.Context(), timeout))
	}
	if err := c.identifyUploader(address); err != nil {
		return nil, err
	}
	return c.route.upload.handle(c, message)
}

func (c *call) identifyUploader(address string) error {
	if err := c.identify(address); err != nil {
		return err
	}
	return c.checkUnsignedToken()
}

// readUpload reads the body in steps that each have the listener's time limit for a body. A slow
// link therefore works, but a stalled one soon frees its part of the budget.
//
// The last byte is a step of its own. The SDK withholds it until the node reports the others, so
// that its deadline for the signature does not include the time that they spent in buffers.
func (c *call) readUpload(size int64) ([]byte, error) {
	conn, timeout := http.NewResponseController(c.w), cmp.Or(c.Limits.Server.BodyTimeout, wire.BodyTimeout)
	message := make([]byte, size)
	for read := 0; read < len(message); {
		deadline := time.Now().Add(timeout)
		if err := setDeadlines(conn, deadline, deadline.Add(wire.MaxHold)); err != nil {
			return nil, c.badBody(err)
		}
		c.reportProgress(read)
		step := max(1, min(wire.UploadStepBytes, len(message)-1-read))
		if _, err := io.ReadFull(c.r.Body, message[read:read+step]); err != nil {
			err = c.badBody(err)
			if wire.CodeOf(err) == wire.BodyTimedOut {
				err = wire.Errorf(wire.BodyTimedOut, "the upload stalled after %d of %d bytes: at least %d must arrive every %s", read, size, wire.UploadStepBytes, timeout).
					WithHint("retry over a faster connection")
			}
			return nil, err
		}
		read += step
	}
	if err := setDeadlines(conn, time.Time{}, time.Now().Add(wire.MaxHold)); err != nil {
		return nil, c.badBody(err)
	}
	return message, nil
}

func setDeadlines(conn *http.ResponseController, read, write time.Time) error {
	err := errors.Join(conn.SetReadDeadline(read), conn.SetWriteDeadline(write))
	if errors.Is(err, http.ErrNotSupported) { // only the ResponseWriter of a test has no deadlines
		return nil
	}
	return err
}

// reportProgress sends an informational response if the caller requested them. Some HTTP clients
// would take one for the final response.
func (c *call) reportProgress(read int) {
	if c.r.Header.Get(wire.HeaderProgress) != "true" || !c.r.ProtoAtLeast(1, 1) {
		return
	}
	status := http.StatusProcessing
	if read == 0 {
		status = http.StatusContinue
	}
	c.w.Header().Set(wire.HeaderReceived, strconv.Itoa(read))
	c.w.WriteHeader(status)
	c.w.Header().Del(wire.HeaderReceived)
}

// uploadBudgetBytes has room for two of the largest messages, of which one principal gets one. With
// PKCS#11, each is copied on its way to the device, and the node must stay within a pod's 1 GiB.
const uploadBudgetBytes = 128 << 20

// uploadBudget limits the bytes of the uploads that a node holds in memory. A principal's first upload
// only has to fit. With further ones, it gets at most half of what the others have left.
type uploadBudget struct {
	mu   sync.Mutex
	free int64
	held map[string]int64 // by principal
}

func (b *uploadBudget) acquire(principal string, size int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if held := b.held[principal]; size > b.free || held > 0 && held+size > b.free-size {
		return false
	}
	b.held[principal] += size
	b.free -= size
	return true
}

func (b *uploadBudget) release(principal string, size int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.free += size
	if b.held[principal] -= size; b.held[principal] == 0 {
		delete(b.held, principal)
	}
}
