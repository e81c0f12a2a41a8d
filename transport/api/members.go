package api

import (
	"context"

	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// Members provides what clients need to follow membership changes. See package discovery.
type Members interface {
	Digest() []string
	Collect(ctx context.Context, nonce string) (wire.MemberStatements, error)
}

// memberListRate limits anonymous requests, each of which makes every node sign a statement.
var memberListRate = transport.Rate{PerSecond: 50, Burst: 500}

func init() {
	declare(reading[wire.MemberStatements]("cluster.members", wire.PathMembers, "Get the members' addresses and CAs, signed by each node", (*call).listMembers, wire.QueryNonce).ofKindOpen())
}

func (c *call) listMembers() (any, error) {
	if c.Members == nil {
		return wire.MemberStatements{Statements: []wire.MemberStatement{}}, nil
	}
	if err := c.memberLists.Take(transport.AddressOf(c.r.RemoteAddr)); err != nil {
		return nil, err
	}
	select {
	case c.collecting <- struct{}{}:
		defer func() { <-c.collecting }()
	default:
		return nil, wire.Errorf(wire.Busy, "too many requests for the member list").WithHint("retry in a moment")
	}
	return c.Members.Collect(c.r.Context(), c.query.Get(wire.QueryNonce))
}

// maxCollecting limits concurrent member lists, each of which holds a connection to every node.
const maxCollecting = 16
