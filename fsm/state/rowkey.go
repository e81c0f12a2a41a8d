package state

import (
	"encoding/binary"
	"strconv"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Row keys sort in the order in which rows are read: versions of a key by number, instances
// of a version by node. Names have no byte below '-', so NUL can separate them. Commands name
// hot rows as text, so their keys are UTF-8 and have version numbers in hex. Rows of the log
// have binary numbers.

func number(n uint64) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], n)
	return string(b[:])
}

func parseNumber(s string) uint64 {
	if len(s) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64([]byte(s))
}

// hexNumber returns a fixed number of digits, so that text sorts like numbers.
func hexNumber(n uint64) string {
	const zeros = "0000000000000000"
	s := strconv.FormatUint(n, 16)
	return zeros[len(s):] + s
}

func versionKey(k lifecycle.KeyID, n uint64) string { return string(k) + "\x00" + hexNumber(n) }

func instancePrefix(k lifecycle.KeyID, n uint64) string { return versionKey(k, n) + "\x00" }

func instanceKey(k lifecycle.KeyID, n uint64, node lifecycle.NodeID) string {
	return string(k) + "\x00" + hexNumber(n) + "\x00" + string(node)
}

func operationKey(actor, id string) string { return id + "\x00" + actor }

const clusterKey = "cluster"

// KIDRow names the instance of a kid. For a shared version, Node is any node that has held it.
type KIDRow struct {
	Rev     uint64           `cbor:"1,keyasint"`
	Key     lifecycle.KeyID  `cbor:"2,keyasint"`
	Version uint64           `cbor:"3,keyasint"`
	Node    lifecycle.NodeID `cbor:"4,keyasint"`
}

// NameRow has the principal or token of a hash, a consumer of a key, or a principal of a
// claim.
type NameRow struct {
	Rev  uint64 `cbor:"1,keyasint"`
	Name string `cbor:"2,keyasint"`
}

// rowType makes the rows of a table, and finds their revision: the index of the entry that wrote
// them.
type rowType struct {
	make     func() any
	revision func(row any) *uint64
}

func rowsOf[T any](revision func(*T) *uint64) rowType {
	return rowType{func() any { return new(T) }, func(row any) *uint64 { return revision(row.(*T)) }}
}

// rowTypes has the tables whose rows are structs; the others hold bytes.
var rowTypes = map[Table]rowType{
	TableCluster:        rowsOf(func(r *lifecycle.Cluster) *uint64 { return &r.Rev }),
	TableNodes:          rowsOf(func(r *lifecycle.Node) *uint64 { return &r.Rev }),
	TableKeys:           rowsOf(func(r *lifecycle.Key) *uint64 { return &r.Rev }),
	TableVersions:       rowsOf(func(r *lifecycle.Version) *uint64 { return &r.Rev }),
	TableInstances:      rowsOf(func(r *lifecycle.Instance) *uint64 { return &r.Rev }),
	TableKIDs:           rowsOf(func(r *KIDRow) *uint64 { return &r.Rev }),
	TableImportedKIDs:   rowsOf(func(r *KIDRow) *uint64 { return &r.Rev }),
	TableTransfers:      rowsOf(func(r *lifecycle.Transfer) *uint64 { return &r.Rev }),
	TableTransportKeys:  rowsOf(func(r *lifecycle.ReusableTransportKey) *uint64 { return &r.Rev }),
	TablePrincipals:     rowsOf(func(r *lifecycle.Principal) *uint64 { return &r.Rev }),
	TableCerts:          rowsOf(func(r *NameRow) *uint64 { return &r.Rev }),
	TableSecrets:        rowsOf(func(r *NameRow) *uint64 { return &r.Rev }),
	TableDependents:     rowsOf(func(r *NameRow) *uint64 { return &r.Rev }),
	TableIdentities:     rowsOf(func(r *NameRow) *uint64 { return &r.Rev }),
	TableTokens:         rowsOf(func(r *lifecycle.Token) *uint64 { return &r.Rev }),
	TableIDPs:           rowsOf(func(r *lifecycle.IDP) *uint64 { return &r.Rev }),
	TableJoinTokens:     rowsOf(func(r *lifecycle.JoinToken) *uint64 { return &r.Rev }),
	TableFences:         rowsOf(func(r *lifecycle.Fence) *uint64 { return &r.Rev }),
	TableProposals:      rowsOf(func(r *lifecycle.Proposal) *uint64 { return &r.Rev }),
	TableConsumers:      rowsOf(func(r *lifecycle.Consumer) *uint64 { return &r.Rev }),
	TableConfirmations:  rowsOf(func(r *lifecycle.Confirmation) *uint64 { return &r.Rev }),
	TableDeliveries:     rowsOf(func(r *lifecycle.Delivery) *uint64 { return &r.Rev }),
	TableSigningHistory: rowsOf(func(r *lifecycle.SigningHistory) *uint64 { return &r.Rev }),
	TableIssuers:        rowsOf(func(r *lifecycle.Issuer) *uint64 { return &r.Rev }),
	TableCACerts:        rowsOf(func(r *lifecycle.CACert) *uint64 { return &r.Rev }),
	TableProfiles:       rowsOf(func(r *lifecycle.Profile) *uint64 { return &r.Rev }),
	TableCRLs:           rowsOf(func(r *lifecycle.CRLState) *uint64 { return &r.Rev }),
	TableResponders:     rowsOf(func(r *lifecycle.Responder) *uint64 { return &r.Rev }),
	TableTallies:        rowsOf(func(r *lifecycle.CertTally) *uint64 { return &r.Rev }),
	TableSigned:         rowsOf(func(r *lifecycle.Tally) *uint64 { return &r.Rev }),
	TableLedgers:        rowsOf(func(r *lifecycle.LedgerHead) *uint64 { return &r.Rev }),
	TableRevokedSources: rowsOf(func(r *lifecycle.RevokedSource) *uint64 { return &r.Rev }),
	TablePersonNames:    rowsOf(func(r *lifecycle.PersonName) *uint64 { return &r.Rev }),
	TableParentCRLs:     rowsOf(func(r *lifecycle.ParentCRL) *uint64 { return &r.Rev }),
	TableTestSeries:     rowsOf(func(r *lifecycle.TestSeries) *uint64 { return &r.Rev }),
	TableVaultLogins:    rowsOf(func(r *lifecycle.VaultLogin) *uint64 { return &r.Rev }),
	TableOperations:     rowsOf(func(r *Operation) *uint64 { return &r.Rev }),
}

// References to the rows that a plan was based on.

func RefKey(k *lifecycle.Key) command.RowRef {
	return command.RowRef{Table: string(TableKeys), Key: string(k.ID), Rev: k.Rev}
}

func RefVersion(v *lifecycle.Version) command.RowRef {
	return command.RowRef{Table: string(TableVersions), Key: versionKey(v.Key, v.Number), Rev: v.Rev}
}

func RefInstance(i *lifecycle.Instance) command.RowRef {
	return command.RowRef{Table: string(TableInstances), Key: instanceKey(i.Key, i.Version, i.Node), Rev: i.Rev}
}

func RefNode(n *lifecycle.Node) command.RowRef {
	return command.RowRef{Table: string(TableNodes), Key: string(n.ID), Rev: n.Rev}
}

func RefPrincipal(p *lifecycle.Principal) command.RowRef {
	return command.RowRef{Table: string(TablePrincipals), Key: p.Name, Rev: p.Rev}
}

func RefCluster(c *lifecycle.Cluster) command.RowRef {
	return command.RowRef{Table: string(TableCluster), Key: clusterKey, Rev: c.Rev}
}

func RefToken(t *lifecycle.Token) command.RowRef {
	return command.RowRef{Table: string(TableTokens), Key: t.ID, Rev: t.Rev}
}

func RefConsumer(c *lifecycle.Consumer) command.RowRef {
	return command.RowRef{Table: string(TableConsumers), Key: c.Name, Rev: c.Rev}
}

func RefIssuer(i *lifecycle.Issuer) command.RowRef {
	return command.RowRef{Table: string(TableIssuers), Key: string(i.Name), Rev: i.Rev}
}
