package api

import (
	"context"
	"crypto/sha256"
	"time"

	"github.com/chancery-project/chancery/fsm/requesttime"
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
	address := transport.AddressOf(c.r.RemoteAddr)
	if err := c.memberLists.Take(address); err != nil {
		return nil, err
	}
	release, err := c.collecting.acquire(c.r.Context(), address)
	if err != nil {
		return nil, err
	}
	defer release()
	return c.Members.Collect(c.r.Context(), c.query.Get(wire.QueryNonce))
}

const (
	// maxCollecting limits concurrent member lists, each of which holds a connection to every node.
	maxCollecting           = 16
	maxCollectingPerAddress = maxCollecting / 2
	// maxCollectWait is shorter than the time for which the SDK waits for the response.
	maxCollectWait = 2 * time.Second
)

// memberSlots limits concurrent member lists. Requests wait for a slot, because many clients may
// share one address. They first wait for their address's share, so that they do not queue ahead of
// other addresses.
type memberSlots struct {
	all    chan struct{}
	shares [256]chan struct{} // by a hash of the address, so that they need no eviction
}

func newMemberSlots() *memberSlots {
	m := &memberSlots{all: make(chan struct{}, maxCollecting)}
	for i := range m.shares {
		m.shares[i] = make(chan struct{}, maxCollectingPerAddress)
	}
	return m
}

func (m *memberSlots) acquire(ctx context.Context, address string) (release func(), err error) {
	defer requesttime.Begin(ctx, requesttime.Queue).End()
	ctx, cancel := context.WithTimeout(ctx, maxCollectWait)
	defer cancel()
	share := m.shares[sha256.Sum256([]byte(address))[0]]
	select {
	case share <- struct{}{}:
		select {
		case m.all <- struct{}{}:
			return func() { <-m.all; <-share }, nil
		case <-ctx.Done():
			<-share
		}
	case <-ctx.Done():
	}
	return nil, wire.Errorf(wire.Busy, "too many requests for the member list").WithHint("retry in a moment")
}
