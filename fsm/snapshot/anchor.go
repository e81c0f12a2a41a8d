package snapshot

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
)

// signersNeeded is enough to include one correct node if at most one is compromised.
const signersNeeded = 2

// Errors of Reader.Authenticate. A newer snapshot may resolve either.
var (
	// ErrOutdated is returned for a snapshot that is older than the anchor.
	ErrOutdated = errors.New("the snapshot is older than the membership and settings that this node knows")
	// ErrUnsigned is returned if too few of the anchor's voters signed a snapshot.
	ErrUnsigned = errors.New("too few of the voters that this node knows have signed the snapshot")
)

// An Anchor is a node's trust anchor for snapshots under signed_changes=required. It comes from the
// node's state, from its join token, or from the state that it had before a rebuild.
type Anchor struct {
	Cluster string `json:"cluster"`
	Epoch   uint64 `json:"epoch"`

	// Index is the last change of the settings or of a node. An older snapshot could bring back
	// signed_changes=optional, or a time when one voter could sign alone.
	Index uint64 `json:"index"`

	// Voters includes quarantined voters. A leader can quarantine any node without a signature, and
	// must not become the only voter that way.
	Voters []lifecycle.NodeID `json:"voters"`

	// Admins has the SPKI hashes of the keys that can authorize a new epoch.
	Admins []string `json:"admins,omitempty"`
}

// AnchorOf returns the anchor for a state, or nil if the state does not require signatures.
func AnchorOf(v *state.View) *Anchor {
	c := v.Cluster()
	if c == nil || !c.Settings.RequiresSignatures() {
		return nil
	}
	a := &Anchor{Cluster: c.ID, Epoch: c.Epoch, Index: c.Rev, Voters: voters(v), Admins: adminKeys(v)}
	for _, n := range v.Nodes() {
		a.Index = max(a.Index, n.Rev)
	}
	return a
}

func voters(v *state.View) (ids []lifecycle.NodeID) {
	for _, n := range v.Nodes() {
		if n.Voter && n.Status != lifecycle.Removed {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

func adminKeys(v *state.View) (hashes []string) {
	for _, p := range v.Principals() {
		if p.RevokedAt != 0 || !slices.Contains(p.Grants, lifecycle.Grant{Role: lifecycle.Admin, Keys: "*"}) {
			continue
		}
		hashes = append(hashes, p.Certs...)
		for _, line := range p.SSHKeys {
			if key, err := sshsig.ParseAuthorizedKey(line); err == nil && key.SPKIHash() != "" {
				hashes = append(hashes, key.SPKIHash())
			}
		}
	}
	return hashes
}

// EnoughSigners reports whether every node that knows the voters of v accepts a snapshot that
// signers have signed.
func EnoughSigners(v *state.View, signers []lifecycle.NodeID) bool {
	all := voters(v)
	needed := min(signersNeeded, len(all))
	return len(slices.DeleteFunc(all, func(id lifecycle.NodeID) bool { return !slices.Contains(signers, id) })) >= needed
}

// Equal reports whether two anchors, which may be nil, are the same.
func (a *Anchor) Equal(b *Anchor) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Cluster == b.Cluster && a.Epoch == b.Epoch && a.Index == b.Index && slices.Equal(a.Voters, b.Voters) && slices.Equal(a.Admins, b.Admins)
}

// Authenticate reads all rows like RowsContinuing, and then verifies that the snapshot's content is
// what the anchor's voters signed. self is the receiving node, v its state, and index the last log
// entry that the snapshot is said to cover.
func (r *Reader) Authenticate(a *Anchor, self lifecycle.NodeID, v *state.View, index uint64) error {
	headerErr := a.checkHeader(&r.Header, index)
	if headerErr != nil && v.Cluster() == nil { // there is no history that the rows could contradict
		return headerErr
	}
	indexes := newIndexHash()
	err := r.RowsContinuing(v, index, func(t state.Table, key string, row []byte) error {
		indexes.add(t, key, row)
		return nil
	})
	if err != nil {
		return err
	}
	if headerErr != nil {
		return headerErr
	}
	signers, statement := map[lifecycle.NodeID]bool{}, r.Header.statement(indexes)
	for _, signature := range r.signatures {
		if key, err := sshsig.Signer(command.NodeNamespace, statement, signature); err == nil && key.SPKIHash() != "" {
			signers[lifecycle.NodeID(key.SPKIHash())] = true
		}
	}
	if r.Header.Epoch > a.Epoch && signers[a.survivor(r.Header.Epoch, r.cluster.Recovery)] {
		return nil
	}
	return a.checkSigners(self, signers)
}

func (a *Anchor) checkHeader(h *Header, index uint64) error {
	switch {
	case h.ClusterID != a.Cluster:
		return fmt.Errorf("%w: it is from cluster %q", ErrUnsigned, h.ClusterID)
	case h.Epoch < a.Epoch || h.Epoch == a.Epoch && h.Index < a.Index:
		return fmt.Errorf("%w: it ends at entry %d of epoch %d, and must include entry %d of epoch %d", ErrOutdated, h.Index, h.Epoch, a.Index, a.Epoch)
	case h.Index != index: // Raft would skip the entries in between
		return fmt.Errorf("%w: it ends at entry %d, and was sent for entry %d", ErrUnsigned, h.Index, index)
	}
	return nil
}

// checkSigners requires the signatures of two voters, or of the only voter other than self.
func (a *Anchor) checkSigners(self lifecycle.NodeID, signers map[lifecycle.NodeID]bool) error {
	var missing []string
	signed, others := 0, 0
	for _, id := range a.Voters {
		if signers[id] {
			signed++
		}
		if id != self {
			others++
			if !signers[id] {
				missing = append(missing, id.Short())
			}
		}
	}
	if signed >= signersNeeded || others == 1 && len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: no valid signature from %s", ErrUnsigned, strings.Join(missing, ", "))
}

// survivor returns the node that one of the anchor's admins authorized to begin an epoch alone, or
// "" if there is none. The record is public, so it proves nothing without that node's signature.
func (a *Anchor) survivor(number uint64, r *lifecycle.Recovery) lifecycle.NodeID {
	if r == nil || !strings.HasPrefix(r.Statement, command.EpochStatementPrefix(a.Cluster, number)) {
		return ""
	}
	key, err := sshsig.Signer(command.EpochNamespace, []byte(r.Statement), r.Signature)
	if err != nil || !slices.Contains(a.Admins, key.SPKIHash()) {
		return ""
	}
	_, rest, _ := strings.Cut(r.Statement, "\nnode: ")
	id, _, _ := strings.Cut(rest, "\n")
	return lifecycle.NodeID(id)
}
