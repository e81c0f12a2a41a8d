package api

import (
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.LogHead]("log.head", wire.PathLogHead, "Get this node's signature over the log's first events", (*call).signLogHead, wire.QuerySize).aboutThisNode())
}

func (c *call) signLogHead() (any, error) {
	size, err := c.number(wire.QuerySize, 0)
	if err != nil {
		return nil, err
	}
	head, signature, err := c.Service.SignLogHead(c.r.Context(), c.caller, size)
	if err != nil {
		return nil, err
	}
	key, err := sshsig.ClaimedSigner(signature)
	if err != nil {
		return nil, err
	}
	return wire.LogHead{Statement: head.Statement(), Signature: string(signature), PublicKey: key.String()}, nil
}
