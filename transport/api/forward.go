package api

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// headerForwarded marks a forwarded request, so that requests do not circulate while the
// leader changes: a node that receives one and does not lead refuses it. It proves nothing
// about the caller.
const headerForwarded = "Chancery-Forwarded"

// forward sends a request to the leader. A bearer token is sent along and checked again
// there. A client certificate cannot be forwarded, so its owner is redirected. notLeader is
// returned if there is no node to forward to.
func (c *call) forward(notLeader error) error {
	leader := c.leader()
	switch {
	case leader == nil:
		return notLeader
	case len(c.r.Header[headerForwarded]) > 0:
		return wire.Errorf(wire.NotLeader, "the request was forwarded here, and this node does not lead: nothing was done").WithHint("try again in a moment")
	}
	token, err := bearer(c.r)
	if err != nil {
		return err
	}
	suspect, connected := c.mayNotReachLeader(), ""
	if suspect {
		connected = c.connectedNodes(wire.NotLeader) // this also starts the search, for a refusal below
	}
	if token == "" && transport.PeerSPKI(c.r) != "" || c.ForwardTransport == nil {
		if connected != "" { // the caller may reach the leader, and needs them only if it does not
			c.w.Header().Set(wire.HeaderConnected, connected)
		}
		return c.redirect(leader)
	}
	if token == "" && c.route.kind != entry {
		return notLeader
	}
	if suspect && !c.reachesLeader(leader) {
		return leaderUnreachable(leader)
	}
	return c.relay(leader)
}

func leaderUnreachable(leader *lifecycle.Node) error {
	return wire.Errorf(wire.NotLeader, "the leader %s cannot be reached from this node", leader.Name).WithHint("try again in a moment, or another node")
}

// leader returns the leading node. It returns nil if no leader is known, or if it is this
// node, which is then not ready yet.
func (c *call) leader() *lifecycle.Node {
	l := c.Service.Ledger().Leadership()
	if l.Self || l.Leader == "" {
		return nil
	}
	n := c.Service.View().Node(l.Leader)
	if n == nil || n.Addrs.API == "" {
		return nil
	}
	return n
}

// cannotCatchUp reports whether the caller has seen a later position than this node, which has been
// without a leader for too long to expect one. Waiting would only keep the caller from other nodes.
func (c *call) cannotCatchUp(f ledger.Freshness) bool {
	l, at := c.Service.Ledger(), c.Service.View().Position()
	sameEpoch := f.MinEpoch == 0 || f.MinEpoch == at.Epoch
	if f.MinIndex <= at.Index || !sameEpoch || l.Leadership().Leader != "" {
		return false
	}
	return c.isStale()
}

// cannotCatchUpError replaces ledger.ErrBehind, whose hint suspects the caller's position.
func cannotCatchUpError() error {
	return wire.Errorf(wire.Behind, "this node has no leader, and lacks changes that the client has already seen: nothing was done").
		WithHint("use a node that reaches a majority of the voters; chancery status shows which nodes this one reaches")
}

// connectedNodes returns the value of wire.HeaderConnected for a refusal, or "". Unlike a relay, a
// referral works for every credential, and leaves no doubt whether a change was carried out.
func (c *call) connectedNodes(code wire.Code) string {
	leaderless := c.Service.Ledger().Leadership().Leader == ""
	cutOff := code == wire.NotLeader || code == wire.IsStale || (code == wire.Behind && leaderless)
	elsewhere := c.route.kind == change || c.route.kind == entry || (c.route.kind == read && !c.route.local)
	if !cutOff || !elsewhere || c.Connected == nil || len(c.r.Header[headerForwarded]) > 0 {
		return ""
	}
	return strings.Join(c.Connected(), ",")
}

func (c *call) redirect(leader *lifecycle.Node) error {
	c.streamed, c.status = true, http.StatusTemporaryRedirect
	h := c.w.Header()
	transport.JSON(h)
	h["Location"] = []string{"https://" + leader.Addrs.API + c.r.URL.RequestURI()}
	if c.requestID != "" {
		h[wire.HeaderRequestID] = []string{c.requestID}
	}
	c.w.WriteHeader(c.status)
	return nil
}

// hopHeaders belong to one connection (RFC 9110 section 7.6.1).
var hopHeaders = []string{"Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}

func (c *call) relay(leader *lifecycle.Node) error {
	ctx, cancel := ledger.UnderLeader(c.r.Context(), c.Service.Ledger(), leader.ID)
	defer cancel()
	resp, err := c.sendTo(ctx, leader.Addrs.API)
	c.leaderLink.record(err)
	if err != nil {
		c.Logger.Warn("forward a request", "node", leader.Name, "request_id", c.requestID, "err", err)
		if c.route.kind == change {
			// The request may have arrived before the connection broke.
			return ledger.ErrIndeterminate
		}
		return leaderUnreachable(leader)
	}
	defer resp.Body.Close() //nolint:errcheck // read to its end, or given up
	body, err := io.ReadAll(io.LimitReader(resp.Body, wire.MaxAnswerBytes))
	if err != nil {
		if c.route.kind == change {
			return ledger.ErrIndeterminate
		}
		return wire.Errorf(wire.NotLeader, "the leader %s broke off its answer", leader.Name)
	}
	c.writeRelayed(resp, body)
	return nil
}

// sendTo sends the caller's request to another node's API address.
func (c *call) sendTo(ctx context.Context, addr string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, c.r.Method, "https://"+addr+c.r.URL.RequestURI(), bytes.NewReader(c.body))
	if err != nil {
		return nil, err
	}
	req.Header = c.r.Header.Clone()
	for _, name := range hopHeaders {
		req.Header.Del(name)
	}
	req.Header.Set("User-Agent", c.r.UserAgent()) // if empty, this suppresses Go's default; see goClientWithoutFormat
	req.Header[headerForwarded] = []string{c.Node}
	if c.isVaultLogin() {
		req.Header.Add(headerForwarded, forwardedVaultLogin)
	}
	req.Header[headerClientAddr] = []string{c.r.RemoteAddr}
	req.Header.Del("X-Forwarded-For") // the leader may count this node among its trusted proxies
	return c.roundTrip(req)
}

// writeRelayed sends another node's response to the caller.
func (c *call) writeRelayed(resp *http.Response, body []byte) {
	c.releaseSlot()
	h := c.w.Header()
	for name, v := range resp.Header {
		if strings.HasPrefix(name, "Chancery-") || name == "Content-Type" || name == "Cache-Control" || name == "Retry-After" || name == "Etag" || name == "Www-Authenticate" {
			h[name] = v
		}
	}
	c.streamed, c.status = true, resp.StatusCode
	c.w.WriteHeader(resp.StatusCode)
	_, _ = c.w.Write(body) // the caller has gone, so nobody can be told
}
