package api

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// signElsewhere handles a request for a key that this node cannot sign with, or not in time. It
// returns refusal unless another node has responded.
//
// A request for this node's own address is only refused, because that caller chose the node. Any
// other request came through a load balancer. It is relayed if the other node can authenticate it:
// by its token, or by the proof in a renewal. A client certificate cannot be relayed, so its
// holder gets the addresses of the signers, and can reach them through a tunnel. So does the
// caller of an upload, because a relay could not send the message within the age limit.
func (c *call) signElsewhere(refusal error) error {
	if c.signsWith == (keyChoice{}) || c.streamed || !signsElsewhere(refusal) || len(c.r.Header[headerForwarded]) > 0 {
		return refusal
	}
	v := c.Service.View()
	self := v.Node(c.Service.Ledger().NodeID())
	if self == nil || !self.Trusted() || strings.EqualFold(c.r.Host, self.Addrs.API) {
		return refusal
	}
	signers := c.signsWith.otherSigners(v, self.ID)
	if len(signers) == 0 {
		return refusal
	}
	// Some renewals need an identity although their route is open.
	anonymous := c.route.kind == open && c.caller.Principal == ""
	if token, _ := bearer(c.r); c.ForwardTransport != nil && !c.isUpload() && (token != "" || anonymous) {
		_, age := v.Cluster().Settings.SigningTerms()
		if c.relayToAny(signers, time.Duration(age)*time.Millisecond) {
			return nil
		}
	}
	c.w.Header().Set(wire.HeaderSigners, strings.Join(signers, ","))
	c.w.Header().Set("Connection", "close") // the balancer may send a retry to another node
	return refusal
}

// signsElsewhere reports whether another node may sign what this one has refused.
func signsElsewhere(refusal error) bool {
	return errors.Is(refusal, signing.ErrTooSlow) || transport.Failure(refusal).Code == wire.InstanceNotHere
}

// keyChoice is the key that a request signs with.
type keyChoice struct {
	key     lifecycle.KeyID
	kid     string // prefix of the required key pair; "" = any
	unknown bool   // only the signer finds out which key it is
}

// otherSigners returns the API addresses of the other nodes that may sign, in random order.
func (k *keyChoice) otherSigners(v *state.View, self lifecycle.NodeID) (addrs []string) {
	for _, n := range v.Nodes() {
		if n.ID != self && n.Signs() && (k.unknown || k.isHeldBy(v, n)) {
			addrs = append(addrs, n.Addrs.API)
		}
	}
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	return addrs
}

func (k *keyChoice) isHeldBy(v *state.View, n *lifecycle.Node) bool {
	key := v.Key(k.key)
	if key == nil || n.SealedFor(k.key) != nil {
		return false
	}
	i := v.Instance(k.key, key.Active, n.ID)
	return i != nil && i.MaySign(v.Version(k.key, key.Active)) && strings.HasPrefix(i.KID, k.kid)
}

// relayToAny tries the signers until one gives a final response, and reports whether one did. A
// signer that failed last time is tried last.
func (c *call) relayToAny(signers []string, maxAge time.Duration) bool {
	if failed := c.failedSigner.Load(); failed != nil {
		if i := slices.Index(signers, *failed); i >= 0 {
			signers[i], signers[len(signers)-1] = signers[len(signers)-1], signers[i]
		}
	}
	for _, addr := range signers {
		if c.relayWithin(addr, maxAge) {
			return true
		}
		if c.r.Context().Err() != nil {
			return false
		}
		c.failedSigner.Store(&addr)
	}
	return false
}

// relayWithin drops a response that is older than maxAge, as the SDK does, because the key may
// have been revoked since.
func (c *call) relayWithin(addr string, maxAge time.Duration) bool {
	deadline := time.Now().Add(maxAge)
	ctx, cancel := context.WithDeadline(c.r.Context(), deadline)
	defer cancel()
	resp, err := c.sendTo(ctx, addr)
	if err != nil {
		c.Logger.Debug("relay a signing request", "to", addr, "request_id", c.requestID, "err", err)
		return false
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, wire.MaxAnswerBytes))
	if err != nil || resp.StatusCode == http.StatusServiceUnavailable || !time.Now().Before(deadline) {
		return false
	}
	if err := http.NewResponseController(c.w).SetWriteDeadline(deadline); err != nil {
		return false
	}
	c.writeRelayed(resp, body)
	return true
}
