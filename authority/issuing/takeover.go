package issuing

import (
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// takeoverDelay is how long a node leaves a task to each node that ranks before it.
const takeoverDelay = 5 * time.Second

// certifier is certifierOfVersion for the parent's active version.
func certifier(v *state.View, parent lifecycle.KeyID, subject *lifecycle.Instance, self lifecycle.NodeID, now lifecycle.Instant) (*lifecycle.CACert, int) {
	return certifierOfVersion(v, parent, activeVersion(v, parent), subject, self, now)
}

// certifierOfVersion returns the CA certificate with which self may certify subject, and self's rank
// among the nodes that may. It returns nil if self must not.
func certifierOfVersion(v *state.View, parent lifecycle.KeyID, version uint64, subject *lifecycle.Instance, self lifecycle.NodeID, now lifecycle.Instant) (*lifecycle.CACert, int) {
	ca := signingParentOfVersion(v, parent, version, subject.Node, now)
	if ca == nil {
		return nil, 0
	}
	nodes := []lifecycle.NodeID{ca.Node}
	switch {
	case ca.Shared():
		nodes = v.CASigners(ca)
	case v.Version(subject.Key, subject.Version).Shared != nil: // it must not wait for one node of its parent
		nodes = nil
		for _, i := range v.Holders(parent, ca.Version) {
			if signingParentOfVersion(v, parent, version, i.Node, now).Node == i.Node {
				nodes = append(nodes, i.Node)
			}
		}
	}
	rank := slices.Index(nodes, self)
	if rank < 0 {
		return nil, 0
	}
	return v.CACert(parent, ca.Version, self), rank
}

// taskID identifies a Task across passes.
type taskID struct {
	kind, parentKID, subjectKID string
	node                        lifecycle.NodeID
	former                      string // Task.Former
}

func (t *Task) id() taskID {
	id := taskID{kind: t.Kind, former: string(t.Former)}
	if t.Parent != nil {
		id.parentKID = t.Parent.KID
	}
	if t.Instance != nil {
		id.subjectKID = t.Instance.KID
	}
	if t.Node != nil {
		id.node = t.Node.ID
	}
	return id
}

// takeover delays the tasks that another node should do first.
type takeover struct {
	since map[taskID]time.Duration // when each open task was first seen
}

// ready returns the tasks whose delay has passed, and the time until the next one's does.
func (o *takeover) ready(tasks []Task, elapsed time.Duration) (ready []Task, next time.Duration) {
	open := make(map[taskID]time.Duration, len(tasks))
	next = maxRest
	for _, t := range tasks {
		since, seen := o.since[t.id()]
		if !seen {
			since = elapsed
		}
		open[t.id()] = since
		if wait := since + time.Duration(t.Rank)*takeoverDelay - elapsed; wait > 0 {
			next = min(next, wait)
		} else {
			ready = append(ready, t)
		}
	}
	o.since = open
	return ready, next
}
