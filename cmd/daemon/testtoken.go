package daemon

import (
	"context"

	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/peer"
)

const verbTestToken = "sign-test-token"

func serveTestTokens(s *peer.Server, signer *signing.Signer) {
	peer.Handle(s, verbTestToken, func(ctx context.Context, from peer.From, req signing.TestTokenRequest) (signing.TestToken, error) {
		return signer.SignTestToken(ctx, from.Node, req)
	})
}

func (d *Daemon) testTokenCollector() *signing.TestTokenCollector {
	ask := func(ctx context.Context, node lifecycle.NodeID, req signing.TestTokenRequest) (signing.TestToken, error) {
		return peer.Call[signing.TestTokenRequest, signing.TestToken](ctx, d.client, node, verbTestToken, req)
	}
	return &signing.TestTokenCollector{Signer: d.signer, Ask: ask}
}
