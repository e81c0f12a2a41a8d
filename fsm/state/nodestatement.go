package state

import (
	"crypto/sha256"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// StatementBase returns what a node's statement for body is based on in this state, and a reference
// to that row for Header.Reads. ok is false if nodes do not sign the command, or the cluster's format
// has no signatures.
func (r rows) StatementBase(body command.Body) (base lifecycle.StatementBase, ref command.RowRef, ok bool) {
	c := r.Cluster()
	if c == nil || c.Format < command.Format5 {
		return base, ref, false
	}
	id, ok := r.statementRow(body)
	if !ok {
		return base, ref, false
	}
	base.Epoch = c.Epoch
	if row, exists := r.hot.get(id.table, id.key); exists {
		base.Revision, base.Digest = *rowTypes[id.table].revision(row), sha256.Sum256(command.Marshal(row))
	}
	return base, command.RowRef{Table: string(id.table), Key: id.key, Rev: base.Revision}, true
}

// statementRow returns the row whose next change invalidates a node's statement.
func (r rows) statementRow(body command.Body) (rowID, bool) {
	var id rowID
	switch c := body.(type) {
	case *command.UpdateNode:
		id = rowID{TableNodes, string(c.ID)}
	case *command.AnnounceResponder:
		id = rowID{TableNodes, string(c.Node)}
	case *command.BindResponder: // a replay has no effect, because only a later certificate replaces one
		id = rowID{TableNodes, string(c.Node)}
	case *command.BindInstance:
		id = rowID{TableInstances, instanceKey(c.Key, c.Version, c.Node)}
		if old := r.inherited(c); old != nil {
			id.key = instanceKey(c.Key, c.Version, old.Node)
		}
	case *command.ReportCondition:
		id = rowID{TableInstances, instanceKey(c.Key, c.Version, c.Node)}
	case *command.ConfirmErased:
		id = rowID{TableInstances, instanceKey(c.Key, c.Version, c.Node)}
	case *command.BindCACert:
		id = rowID{TableCACerts, instanceKey(c.Issuer, c.Version, r.caNode(c.Issuer, c.Version, c.Node))}
	case *command.AnnounceTransportKey:
		id = rowID{TableTransfers, transferKey(c.TransferRef)}
	case *command.ConfirmCleanup:
		id = rowID{TableTransfers, transferKey(c.TransferRef)}
	case *command.DealKey:
		id = rowID{TableVersions, versionKey(c.Key, c.Version)}
	case *command.RecordIDPKeys:
		id = rowID{TableIDPs, c.Name}
	default:
		return id, false
	}
	return id, true
}

// nodeSignature returns the entry's signature with its base, or nil if it has none. Call it
// before the entry changes the base row.
func (x *tx) nodeSignature(body command.Body) *lifecycle.NodeSignature {
	base, _, ok := x.StatementBase(body)
	if !ok || len(x.head.Signatures) == 0 {
		return nil
	}
	return &lifecycle.NodeSignature{Base: base, Signature: x.head.Signatures[0]}
}
