package health

import "github.com/chancery-project/chancery/fsm/lifecycle"

// countsForQuorum reports whether a voter is in contact with the others at present.
func (s Status) countsForQuorum(id lifecycle.NodeID) bool {
	return s.Known.Reachable == nil || s.Known.Reachable[id]
}
