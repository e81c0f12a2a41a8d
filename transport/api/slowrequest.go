package api

import (
	"net/http"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// labelTimer tells the slow request log whether the caller is authenticated.
func (c *call) labelTimer() {
	t := requesttime.From(c.r.Context())
	if c.authenticated || (t.Times().Total() > transport.SlowRequest && c.hasValidCredential()) {
		t.SetAuthenticated()
	}
}

// hasValidCredential authenticates a request that this node forwarded or failed before it
// identified the caller. The state may be outdated, so the result must grant nothing.
func (c *call) hasValidCredential() bool {
	if c.route.anonymous() {
		return false
	}
	cred, err := c.credential()
	if err != nil {
		return false
	}
	_, err = authority.Authenticate(c.Service.View(), cred, c.Clock())
	return err == nil
}

// reportWait keeps the node that forwarded the request from logging a wait as latency.
func (c *call) reportWait() {
	if len(c.r.Header[headerForwarded]) > 0 {
		transport.ReportWait(c.r.Context(), c.w.Header())
	}
}

// roundTrip sends the caller's request to another node, under the same request ID.
func (c *call) roundTrip(req *http.Request) (*http.Response, error) {
	ctx := c.r.Context()
	if len(req.Header[wire.HeaderRequestID]) == 0 { // a login gets its ID only on the leader
		req.Header[wire.HeaderRequestID] = []string{transport.EnsureRequestID(ctx)}
	}
	var maxWait time.Duration
	if c.level != "" && c.level != authority.Committed {
		maxWait = c.hold
	}
	span := requesttime.Begin(ctx, requesttime.OtherNode)
	resp, err := c.ForwardTransport.RoundTrip(req)
	span.End()
	if err != nil {
		transport.NoteRelayed(ctx, nil, maxWait)
		return nil, err
	}
	transport.NoteRelayed(ctx, resp.Header, maxWait)
	return resp, nil
}
