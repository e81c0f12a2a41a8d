package api

import (
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(posting("consumer.test-tokens", wire.PathTestTokens, "Get a JWT of the consumer's test identity from each key pair that may sign", (*call).testTokens).
		ofKind(sign, wire.MaxLoginBytes).answers(of[wire.TestTokens]()))
}

func (c *call) testTokens(in *wire.TestTokenRequest) (any, error) {
	if c.TestTokens == nil {
		return nil, wire.Errorf(wire.NotAvailable, "this node does not sign").WithHint("try another node")
	}
	if err := lifecycle.CheckName("key", in.Key); err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	key := lifecycle.KeyID(in.Key)
	if err := c.checkConsumer(c.name(), key); err != nil {
		return nil, err
	}
	c.signsWith.key = key
	collected, err := c.TestTokens.Collect(c.r.Context(), signing.Request{Caller: c.caller, ID: c.requestID, Key: in.Key, ReceivedAt: c.receivedAt})
	if err != nil {
		return nil, err
	}
	if err := transport.BoundRelease(c.w, c.Signer, collected.Deadline); err != nil {
		return nil, err
	}
	c.w.Header().Set("Cache-Control", "no-store")
	out := wire.TestTokens{Key: in.Key}
	for _, t := range collected.Tokens {
		if t.Err != nil {
			out.Missing = append(out.Missing, wire.CanaryNotReady{KID: t.Holder.KID, Node: nodeName(collected.View, t.Holder.Node), Why: t.Err.Error()})
		} else {
			out.Tokens = append(out.Tokens, wire.TestToken{KID: t.Holder.KID, Token: t.Compact})
		}
	}
	return out, nil
}
