package signing

import (
	"context"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Waiting is how many strict requests wait for an entry that is not on its way yet.
func (s *Signer) Waiting() int {
	return s.recorder.groups.Waiting()
}

// Put records one request's signatures.
func (s *Signer) Put(ctx context.Context, g command.SignatureGroup) (uint64, error) {
	return s.recorder.Record(ctx, g)
}

// CanMoveTo reports whether the node from would leave a request for the active version to the node to.
func CanMoveTo(v *state.View, req Request, use state.Use, from, to lifecycle.NodeID) bool {
	req.use = use
	key := v.Key(lifecycle.KeyID(req.Key))
	j := job{Request: req, view: v, right: state.SigningRight{Key: key, Version: v.Version(key.ID, key.Active), Node: v.Node(from)}}
	return j.canMoveTo(v.Node(to), v.Clock())
}
