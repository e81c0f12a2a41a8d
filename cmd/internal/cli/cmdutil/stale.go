package cmdutil

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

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

// causeTimeout limits the request with which the text format explains a change that found no leader.
const causeTimeout = 2 * time.Second

// addCause tells what the cluster lacks if no node could answer a read without a leader. The text
// format does the same for a change, in place of each node's error.
func (s *Session) addCause(err error) error {
	gone, ok := errors.AsType[*client.Unavailable](err)
	if !ok || s.Conn == nil {
		return err
	}
	switch code := wire.CodeOf(gone.Err); {
	case code == wire.IsStale:
		if cause := s.quorumProblem(s.Ctx); cause != "" {
			return &Error{ErrorInfo: ErrorInfo{Message: cause}, Cause: err}
		}
	case code == wire.NotLeader && s.text.stderr != nil:
		ctx, cancel := context.WithTimeout(s.Context.Context, causeTimeout)
		defer cancel()
		if cause := s.quorumProblem(ctx); cause != "" {
			message := strings.Replace(err.Error(), gone.Error(), "cannot complete the request: "+cause, 1)
			return &Error{ErrorInfo: ErrorInfo{Message: message}, Cause: err}
		}
	}
	return err
}

// quorumProblem returns the status message about a missing leader, or "" if there is none.
func (s *Session) quorumProblem(ctx context.Context) string {
	now, err := s.Conn.Status(ctx)
	if err != nil {
		return "" // the nodes that answered before do not answer any more
	}
	for _, p := range slices.Backward(now.Problems) {
		if strings.HasPrefix(p.Code, "no_quorum") || p.Code == "no_leader" {
			return p.Message
		}
	}
	return CutOffMessage(now)
}

// CutOffMessage returns the problem that says that the responding node is cut off from a running
// leader, or "" if there is none.
func CutOffMessage(st *wire.Status) string {
	if st.Leader != "" {
		return ""
	}
	var leader string
	for _, n := range st.Nodes {
		if n.Leader == n.Node {
			leader = n.Node
		}
	}
	for _, p := range st.Problems {
		ends := strings.Split(p.Subject, ",")
		separates := p.Code == "link_down" && slices.Contains(ends, st.AnsweredBy) && slices.Contains(ends, leader)
		if separates || p.Code == "cut_off" {
			return p.Message
		}
	}
	return ""
}
