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
// Behind a partition, a node takes two seconds to find out which others respond.
const causeTimeout = 4 * time.Second

const (
	staleReadHint  = "retry with --stale to accept outdated results; to see which nodes are down: chancery status"
	noMajorityHint = "a change needs a node that reaches the leader and a majority of the voters: use one in another region with --addr, or run chancery status"
)

// addCause tells what the cluster lacks if no node could answer a read without a leader. The text
// format does the same for a change, in place of each node's error. A command that changes something
// often fails at a read, but the hint for reads does not apply to it.
func (s *Session) addCause(err error, changes bool) error {
	gone, ok := errors.AsType[*client.Unavailable](err)
	if !ok || s.Conn == nil {
		return err
	}
	switch code := wire.CodeOf(gone.Err); {
	case code == wire.IsStale || code == wire.Behind:
		info := ErrorInfo{Message: s.quorumProblem(s.Ctx)}
		leaderless := code == wire.IsStale || info.Message != ""
		hasOwnHint := DescribeError(err).Hint != DescribeError(gone).Hint
		if changes && leaderless && !hasOwnHint {
			info.Hint = noMajorityHint
		}
		if info.Message != "" || info.Hint != "" {
			return &Error{ErrorInfo: info, Cause: err}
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
	now, err := s.Conn.Status(ctx, client.Consistency(wire.Stale)) // the node may lack what this client has seen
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
