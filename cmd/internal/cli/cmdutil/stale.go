package cmdutil

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// readPatience is how long a read waits for an election. Without a quorum it can be repeated
// with --stale.
const readPatience = LeaderTimeout

// tellAge tells the user once how old an answer of --stale may be.
func (s *Session) tellAge(_ string, h http.Header) {
	if !s.Bool("stale") || h.Get(wire.HeaderFreshness) != wire.Stale || s.aged.Swap(true) {
		return
	}
	asOf := cmp.Or(h.Get(wire.HeaderAsOf), "an unknown time")
	s.Notef("showing the state of node %s as of %s: later changes may be missing", h.Get(wire.HeaderNode), asOf)
}

// addCause adds to the error of a read that no node could answer without a leader what the
// cluster lacks.
func (s *Session) addCause(err error) error {
	var gone *client.Unavailable
	if !errors.As(err, &gone) || wire.CodeOf(gone.Err) != wire.IsStale || s.Conn == nil {
		return err
	}
	now, asked := s.Conn.Status(s.Ctx)
	if asked != nil {
		return err // the nodes that answered before do not answer any more
	}
	for _, p := range slices.Backward(now.Problems) {
		if strings.HasPrefix(p.Code, "no_quorum") || p.Code == "no_leader" {
			return &Error{ErrorInfo: ErrorInfo{Message: p.Message}, Cause: err}
		}
	}
	return err
}
