package provision

import (
	"cmp"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// An HSM may be unable to sign while it makes a key pair, which takes seconds for RSA. If
// all nodes made the key pairs of a new version at once, nobody could sign. So the nodes
// take turns: the one that joined first makes its key pairs, and the others wait and sign.
// The first key pair is ready as early as without turns. The order follows from the
// replicated state. A node that does not answer, or has reported why it cannot make a key
// pair, is skipped. One that answers but makes no progress delays the others for a limited
// time.
const (
	slowPair           = time.Second      // a caller may wait as long for a signature when the HSM is busy
	turnPatience       = generateTimeout  // wait for each node ahead, since the last progress of any of them
	urgentTurnPatience = 15 * time.Second // the same for an emergency replacement
	turnEvery          = time.Second      // between two checks; changes of the log cause further ones
)

// keyKind is what the time to make a key pair depends on.
type keyKind struct {
	alg  lifecycle.Algorithm
	bits int
}

// isSlow reports whether this key store cannot sign for long while it makes a key pair.
// Until it has made one, RSA counts as slow.
func (r *Reconciler) isSlow(k *lifecycle.Key) bool {
	if r.Store.Driver() == hsm.DriverSoft {
		return false // it can sign at the same time
	}
	took, known := r.took[keyKind{k.Alg, k.Bits}]
	if !known {
		return k.Alg.IsRSA()
	}
	return took >= r.slowPair
}

// noteDuration remembers the longest time to make a key pair of a kind.
func (r *Reconciler) noteDuration(k *lifecycle.Key, took time.Duration) {
	kind := keyKind{k.Alg, k.Bits}
	r.took[kind] = max(r.took[kind], took)
}

// waitsForOthers reports whether another node has to make its key pairs first.
func (r *Reconciler) waitsForOthers(view *state.View, h holding) bool {
	self := view.Node(h.i.Node)
	if !r.isSlow(h.k) || !self.Signs() {
		return false
	}
	busy, moved := r.nodesAhead(view, self, h.v)
	patience := turnPatience
	if h.v.Emergency {
		patience = urgentTurnPatience
	}
	end := moved.Add(lifecycle.Milliseconds((time.Duration(busy) * patience).Milliseconds()))
	return busy > 0 && lifecycle.Instant(r.Clock().UnixMilli()) < end
}

// nodesAhead counts the nodes that come before this one and have key pairs to make. moved
// is the time of their last progress. If v is an emergency replacement, only its own key pairs count.
func (r *Reconciler) nodesAhead(view *state.View, self *lifecycle.Node, v *lifecycle.Version) (busy int, moved lifecycle.Instant) {
	before := map[lifecycle.NodeID]bool{} // true = it has key pairs to make
	for _, n := range view.Nodes() {
		if n.Signs() && joinedBefore(n, self) && r.Reachable(n.ID) {
			before[n.ID] = false
		}
	}
	if len(before) == 0 {
		return 0, 0
	}
	view.EachInstance(func(i *lifecycle.Instance) bool {
		if _, counts := before[i.Node]; !counts {
			return true
		}
		if v.Emergency && (i.Key != v.Key || i.Version != v.Number) {
			return true
		}
		moved = max(moved, i.ReadyAt)
		if i.Condition == lifecycle.Pending && i.Detail == "" && (holding{i, view.Version(i.Key, i.Version), view.Key(i.Key).ForVersion(i.Version)}).toMake() {
			before[i.Node], moved = true, max(moved, i.IntentAt)
		}
		return true
	})
	for _, has := range before {
		if has {
			busy++
		}
	}
	return busy, moved
}

// transportKeysAhead returns how many transport keys the version's other holders must generate
// before t's, or 0 if one of them has none and can sign meanwhile. All nodes order the transfers
// alike, so one holder stays free even if several keys are created at once.
func (r *Reconciler) transportKeysAhead(view *state.View, t *lifecycle.Transfer) (ahead int) {
	all := slices.SortedStableFunc(slices.Values(view.Transfers()), func(a, b *lifecycle.Transfer) int { return cmp.Compare(a.Opened.At, b.Opened.At) })
	pending := map[lifecycle.NodeID]int{}
	for _, o := range all {
		if o.ID == t.ID {
			break
		}
		if o.Open() && o.TransportKey == nil {
			pending[o.Node]++
		}
	}
	for _, o := range view.OpenTransfers(t.Key, t.Version) {
		if o.Node == t.Node || !r.Reachable(o.Node) {
			continue
		}
		if pending[o.Node] == 0 {
			return 0
		}
		ahead += pending[o.Node]
	}
	return ahead
}

func joinedBefore(a, b *lifecycle.Node) bool {
	if a.Joined.Index != b.Joined.Index {
		return a.Joined.Index < b.Joined.Index
	}
	return a.ID < b.ID
}
