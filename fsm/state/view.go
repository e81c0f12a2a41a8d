package state

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Cold runs a read of the cold tables in one transaction.
type Cold func(func(Reader) error) error

// View is one published state. Later entries do not change it. Rows are shared, so callers
// must not change them. Reads of the log and of operations use the state file and may fail.
// They return no leaf beyond the View's own log size.
type View struct {
	rows
	root *Root
	cold Cold

	files ArchiveFiles // nil if the View has no archive directory
}

// NewView returns a View of a root.
func NewView(r *Root, cold Cold) *View { return &View{rows: rows{r.hot}, root: r, cold: cold} }

// Position of the state.
func (v *View) Position() Position { return v.root.Meta.Position() }

// Clock returns the newest time of any applied command.
func (v *View) Clock() lifecycle.Instant { return v.root.Meta.Clock }

// Mark returns the newest stored {log size, root, digest}. Confirmed returns the newest one
// that a majority has.
func (v *View) Mark() Mark      { return v.root.Meta.Mark }
func (v *View) Confirmed() Mark { return v.root.Meta.Confirmed }

// Cluster returns the cluster's row, nil before genesis.
func (r rows) Cluster() *lifecycle.Cluster {
	return get[lifecycle.Cluster](r.hot, TableCluster, clusterKey)
}

// Key returns a key by name, nil if there is none.
func (r rows) Key(id lifecycle.KeyID) *lifecycle.Key {
	return get[lifecycle.Key](r.hot, TableKeys, string(id))
}

// EachKey calls fn for every key in name order, starting at from, until fn returns false.
func (v *View) EachKey(from lifecycle.KeyID, fn func(*lifecycle.Key) bool) {
	ascendFrom(v.hot, TableKeys, "", string(from), fn)
}

// Version returns a version of a key, nil if there is none.
func (r rows) Version(id lifecycle.KeyID, n uint64) *lifecycle.Version {
	return get[lifecycle.Version](r.hot, TableVersions, versionKey(id, n))
}

// Versions returns the versions of a key, ordered by number.
func (r rows) Versions(id lifecycle.KeyID) []*lifecycle.Version {
	return list[lifecycle.Version](r.hot, TableVersions, string(id)+"\x00")
}

// Instance returns the instance of a version on a node, nil if there is none.
func (r rows) Instance(id lifecycle.KeyID, n uint64, node lifecycle.NodeID) *lifecycle.Instance {
	return get[lifecycle.Instance](r.hot, TableInstances, instanceKey(id, n, node))
}

// Instances returns the instances of a version, ordered by node.
func (r rows) Instances(id lifecycle.KeyID, n uint64) []*lifecycle.Instance {
	return list[lifecycle.Instance](r.hot, TableInstances, instancePrefix(id, n))
}

// EachInstance calls fn for every instance of every key until fn returns false.
func (v *View) EachInstance(fn func(*lifecycle.Instance) bool) {
	ascend(v.hot, TableInstances, "", fn)
}

// ByKID returns the instances whose kid begins with prefix: one for a complete kid, several
// if the prefix is ambiguous. A shared kid is represented by its most usable copy.
func (v *View) ByKID(prefix string) (out []*lifecycle.Instance) {
	for _, r := range list[KIDRow](v.hot, TableKIDs, prefix) {
		if i := v.representative(r); i != nil {
			out = append(out, i)
		}
	}
	return out
}

// Node returns a node by id, nil if there is none.
func (r rows) Node(id lifecycle.NodeID) *lifecycle.Node {
	return get[lifecycle.Node](r.hot, TableNodes, string(id))
}

// Nodes returns all nodes, ordered by id, including removed ones.
func (v *View) Nodes() []*lifecycle.Node { return list[lifecycle.Node](v.hot, TableNodes, "") }

// NodeByName finds a node by its name, or by an id prefix of at least 8 characters. If
// several have the name, it prefers a member, and then the node that was removed last.
func (v *View) NodeByName(name string) (found *lifecycle.Node) {
	for _, n := range v.Nodes() {
		if n.Name == name || len(name) >= 8 && strings.HasPrefix(string(n.ID), name) {
			if found == nil || found.Status == lifecycle.Removed && (n.Status != lifecycle.Removed || n.RemovedAt > found.RemovedAt) {
				found = n
			}
		}
	}
	return found
}

// Principal returns a principal by name, nil if there is none. It also finds revoked ones.
func (v *View) Principal(name string) *lifecycle.Principal {
	return get[lifecycle.Principal](v.hot, TablePrincipals, name)
}

// Principals returns all principals, ordered by name.
func (v *View) Principals() []*lifecycle.Principal {
	return list[lifecycle.Principal](v.hot, TablePrincipals, "")
}

// PrincipalByCert returns the principal of a client certificate's key, by the hex SHA-256
// of its SPKI.
func (v *View) PrincipalByCert(spkiHash string) *lifecycle.Principal {
	if r := get[NameRow](v.hot, TableCerts, spkiHash); r != nil {
		return v.Principal(r.Name)
	}
	return nil
}

// Token returns a token by id. Tokens returns all, ordered by id.
func (v *View) Token(id string) *lifecycle.Token { return get[lifecycle.Token](v.hot, TableTokens, id) }
func (v *View) Tokens() []*lifecycle.Token       { return list[lifecycle.Token](v.hot, TableTokens, "") }

// TokenBySecret returns the token whose secret has this SHA-256.
func (v *View) TokenBySecret(hash [32]byte) *lifecycle.Token {
	if r := get[NameRow](v.hot, TableSecrets, hex.EncodeToString(hash[:])); r != nil {
		return v.Token(r.Name)
	}
	return nil
}

// Proposal returns a proposal by id, nil if there is none. It also finds ended ones.
func (r rows) Proposal(id string) *lifecycle.Proposal {
	if p := get[lifecycle.Proposal](r.hot, TableProposals, proposalWaits+id); p != nil {
		return p
	}
	return get[lifecycle.Proposal](r.hot, TableProposals, proposalEnded+id)
}

// Proposals returns the proposals that wait for approvals or for their execution, ordered
// by id.
func (v *View) Proposals() []*lifecycle.Proposal {
	return list[lifecycle.Proposal](v.hot, TableProposals, proposalWaits)
}

// EndedProposals calls fn for ended proposals, ordered by id and starting at an id, until
// fn returns false. There may be very many.
func (v *View) EndedProposals(from string, fn func(*lifecycle.Proposal) bool) {
	ascendFrom(v.hot, TableProposals, proposalEnded, from, fn)
}

// RuleFor returns the rule that requires approvals for the command, nil if there is none.
func (v *View) RuleFor(body command.Body) *lifecycle.ApprovalRule {
	return v.tx().ruleFor(body)
}

// ApprovalCount returns how many of a proposal's approvals are valid now. An approver may
// have been revoked or may have changed the key.
func (v *View) ApprovalCount(p *lifecycle.Proposal) int { return v.tx().approvalCount(p) }

// tx returns a transaction for reading. Its writes are discarded.
func (v *View) tx() *tx {
	return &tx{hotTx: hotTx{rows: rows{v.hot}}, clock: v.root.Meta.Clock, index: v.root.Meta.Index, head: &command.Header{}}
}

// JoinToken returns a join token by id, nil if there is none.
func (v *View) JoinToken(id string) *lifecycle.JoinToken {
	return get[lifecycle.JoinToken](v.hot, TableJoinTokens, id)
}

// Operation returns a request by principal and id, nil if it is not remembered.
func (v *View) Operation(actor, id string) (op *Operation, err error) {
	err = v.cold(func(r Reader) error {
		b := r.Get(TableOperations, operationKey(actor, id))
		if b == nil {
			return nil
		}
		op = new(Operation)
		if err := command.Unmarshal(b, op); err != nil {
			return err
		}
		op.Outcome.restoreDetails(r.Get(TableOperationDetails, operationKey(actor, id)))
		return nil
	})
	return op, err
}

// Operations calls fn for remembered requests, oldest first, from id on.
func (v *View) Operations(from string, fn func(*Operation) bool) error {
	return v.cold(func(r Reader) (err error) {
		r.Ascend(TableOperations, from, func(key string, b []byte) bool {
			op := new(Operation)
			if err = command.Unmarshal(b, op); err != nil {
				return false
			}
			op.Outcome.restoreDetails(r.Get(TableOperationDetails, key))
			return fn(op)
		})
		return err
	})
}

// Leaves calls fn for the leaves from number first up to the View's log size, until fn
// returns false. Like LeafAfter and Hashes, it reads archive files if it has to.
func (v *View) Leaves(first uint64, fn func(n uint64, leaf *Leaf, raw []byte) bool) error {
	size := v.Position().LogSize
	return v.history(func(h *history) error {
		var malformed error
		err := h.events(first, func(n uint64, b []byte) bool {
			if n >= size {
				return false
			}
			leaf, err := ParseLeaf(b)
			if err != nil {
				malformed = fmt.Errorf("read leaf %d: %w", n, err)
				return false
			}
			return fn(n, leaf, append([]byte(nil), b...))
		})
		return cmp.Or(err, malformed)
	})
}

// EachLeafOf calls fn for the leaves of one log entry.
func (v *View) EachLeafOf(index uint64, fn func(*Leaf)) error {
	if index == 0 {
		return nil
	}
	first, err := v.LeafAfter(index - 1)
	if err != nil {
		return err
	}
	return v.Leaves(first, func(_ uint64, l *Leaf, _ []byte) bool {
		if l.Index != index {
			return false
		}
		fn(l)
		return true
	})
}

// LeafAfter returns the number of the first leaf whose entry index is greater than index.
// It uses bisection, because indexes only increase along the log.
func (v *View) LeafAfter(index uint64) (n uint64, err error) {
	err = v.history(func(h *history) (err error) {
		n, err = h.eventAfter(index, v.Position().LogSize)
		return err
	})
	return n, err
}

// Hashes reads stored hashes of the lifecycle log (tlog numbering), for proofs
// and tiles.
func (v *View) Hashes() tlog.HashReader {
	return tlog.HashReaderFunc(func(indexes []int64) (out []tlog.Hash, err error) {
		err = v.history(func(h *history) (err error) {
			out, err = h.ReadHashes(indexes)
			return err
		})
		return out, err
	})
}
