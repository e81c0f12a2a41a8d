package cluster

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/cluster/lease"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Peers calls other nodes. The transport implements it, and makes sure that the node with
// this id answers.
type Peers interface {
	Confirm(ctx context.Context, node lifecycle.NodeID, req ConfirmReq) (ConfirmResp, error)
	ReadIndex(ctx context.Context, node lifecycle.NodeID, req ReadIndexReq) (ReadIndexResp, error)
	Members(ctx context.Context, node lifecycle.NodeID) (map[lifecycle.NodeID]Seed, error)
	// RemovalStatus uses a route that is also open to removed nodes.
	RemovalStatus(ctx context.Context, node lifecycle.NodeID, address string, about lifecycle.NodeID) (RemovalStatus, error)
	Fence(ctx context.Context, node lifecycle.NodeID, req lease.FenceRequest) (lease.FenceAck, error)
}

// ConfirmReq asks a voter whether it knows of a term later than the leader's. With Term 0 it
// requests only the report. That must not count as a confirmation, because the next leader's
// fences wait for one lease from the last confirmation.
type ConfirmReq struct {
	Nonce  string           `json:"nonce"`
	Term   uint64           `json:"term"`
	Leader lifecycle.NodeID `json:"leader"`

	SignMark    *MarkSignatureReq  `json:"sign_mark,omitempty"`     // from Format 5 on
	SignAsVoter *VoterSignatureReq `json:"sign_as_voter,omitempty"` // likewise

	// From Format 9 on, and only with Term 0.
	Network bool                `json:"network,omitempty"` // requests Report.Network
	Relay   *[]lifecycle.NodeID `json:"relay,omitempty"`   // requests the reports of these nodes; a pointer, so that ConfirmReq is comparable
	// Leaderless is set if the sender has finished starting and has no leader. The receiver then checks its link to the sender.
	Leaderless bool `json:"leaderless,omitempty"`
}

// ConfirmResp answers it. Node, Server and Nonce must match the question. A rebuilt node
// has forgotten its terms, so its new incarnation cannot answer for the former voter.
type ConfirmResp struct {
	Nonce  string           `json:"nonce"`
	Term   uint64           `json:"current_term"`
	Node   lifecycle.NodeID `json:"node"`
	Server string           `json:"server"` // <node id>.<incarnation>
	Report Report           `json:"report"`
	// Quiet is how long this voter has confirmed no earlier term, see lease.Voter. 0 = unknown.
	Quiet time.Duration `json:"quiet_ns,omitempty"`

	Mark  MarkSignature  `json:"mark,omitzero"`  // only in response to SignMark
	Voter VoterSignature `json:"voter,omitzero"` // only in response to SignAsVoter

	Relayed []Report `json:"relayed,omitempty"` // only in response to Relay
}

// ReadIndexReq asks the leader which index a reader must have applied to see every write
// that was acknowledged before the request arrived. It can also request a lease.
type ReadIndexReq struct {
	Cluster string         `json:"cluster"`
	Epoch   uint64         `json:"epoch"`
	Nonce   string         `json:"nonce"`
	Report  Report         `json:"report"`
	Lease   *lease.Request `json:"lease,omitempty"`

	// TransferTo is set by a node that cannot verify that the receiver is eligible to lead, and
	// names a voter that it can follow. The response is empty.
	TransferTo lifecycle.NodeID `json:"transfer_to,omitempty"`
}

// ReadIndexResp answers it, together with the leader's reports about all nodes, so that
// each node can show the whole cluster.
type ReadIndexResp struct {
	Nonce   string           `json:"nonce"`
	Term    uint64           `json:"term"`
	Leader  lifecycle.NodeID `json:"leader"`
	Index   uint64           `json:"index"`
	Reports []Report         `json:"reports"`
	Grant   *lease.Grant     `json:"grant,omitempty"`
	Refused string           `json:"refused,omitempty"` // why the requested lease is not granted
}

// Report is a node's report about itself. It informs people, and its digests are compared.
// It gives no rights.
type Report struct {
	Node          lifecycle.NodeID `json:"node"`
	Index         uint64           `json:"index"`        // FSM index
	WallMS        int64            `json:"wall_ms"`      // unix milliseconds
	StalenessMS   int64            `json:"staleness_ms"` // -1 = it never was fresh
	OffsetMS      int64            `json:"offset_ms"`    // set by the leader: the node's wall clock minus the leader's
	AgeMS         int64            `json:"age_ms"`       // set by the leader: time since the report
	Mark          ReportMark       `json:"mark"`
	Verified      bool             `json:"verified"` // the whole state file was read and verified
	Version       string           `json:"version"`
	CertExpiresMS int64            `json:"cert_expires_ms"`
	DiskFull      bool             `json:"disk_full,omitempty"` // its reserve is released
	Probation     string           `json:"probation,omitempty"` // why it does not vote; from Format 4 on, like the next fields
	GuardTrouble  string           `json:"guard_trouble,omitempty"`
	BackupTrouble string           `json:"backup_trouble,omitempty"`
	// UnreachableIDPs has the reason by the name of an identity provider; likewise
	UnreachableIDPs map[string]string `json:"unreachable_idps,omitempty"`
	KeyStore        KeyStoreReport    `json:"keystore"`
	Lease           LeaseReport       `json:"lease"`

	// From Format 5 on.
	AuditError  string    `json:"audit_error,omitempty"`
	NoBackupDir bool      `json:"no_backup_dir,omitempty"`
	Conflict    *Conflict `json:"conflict,omitempty"`
	Rollback    string    `json:"rollback,omitempty"`

	AuditDamage           string `json:"audit_damage,omitempty"`
	AuditRetentionBlocked string `json:"audit_retention_blocked,omitempty"`

	ArchiveProblem string `json:"archive_problem,omitempty"`
	ArchiveOverdue int    `json:"archive_overdue,omitempty"`

	DiskFullInMS int64 `json:"disk_full_in_ms,omitempty"` // 0 = no forecast

	RejectedSnapshot *SnapshotRejection `json:"rejected_snapshot,omitempty"`

	// From Format 6 on.
	DiskFree uint64 `json:"disk_free,omitempty"` // bytes; 0 = unknown
	Guard    string `json:"guard,omitempty"`     // whether the node has a rollback guard, or why not

	Saturated bool `json:"saturated,omitempty"` // its key store does not keep up with requests

	// From Format 7 on.
	BackupMS int64 `json:"backup_ms,omitempty"` // unix milliseconds of its newest backup

	// From Format 8 on.
	FailingTasks map[string]string `json:"failing_tasks,omitempty"` // the last error, by what the task does

	// From Format 9 on.
	Disk DiskReport `json:"disk,omitzero"`

	// From Format 10 on. Nodes of the last release reject these fields, so they are empty until then.
	BackupPlace      string `json:"backup_place,omitempty"`      // whether its backups leave its machine
	BackupAsOfMS     int64  `json:"backup_as_of_ms,omitempty"`   // the cluster's clock in its newest stored backup
	AwaitsEncryption bool   `json:"awaits_encryption,omitempty"` // its identity is in plaintext, and it will encrypt it

	Network *NetworkReport `json:"network,omitempty"` // only in response to ConfirmReq.Network
}

// LeaseReport describes a node's right to release signatures, as the node itself measures it.
type LeaseReport struct {
	Usable      bool          `json:"usable"`
	Why         string        `json:"why,omitempty"` // why it is not usable
	ExpiresInMS int64         `json:"expires_in_ms"` // 0 = it has none
	MinIndex    uint64        `json:"min_index"`
	Boot        string        `json:"boot_id"`
	Fenced      uint64        `json:"fenced_index"`
	Clock       lease.Reading `json:"clock"`
}

// ReportMark is a state.Mark with its hashes in base64.
type ReportMark struct {
	Index   uint64 `json:"index"`
	LogSize uint64 `json:"log_size"`
	Root    []byte `json:"root"`
	Digest  []byte `json:"digest"`
}

// KeyStoreReport is the health of a node's partition.
type KeyStoreReport struct {
	Driver  string `json:"driver"`
	OK      bool   `json:"ok"`
	Why     string `json:"why,omitempty"`
	Orphans int    `json:"orphans"`
	Missing int    `json:"missing"`

	Offers []lifecycle.Offer `json:"offers,omitempty"`

	// From Format 9 on.
	SignUS  int64 `json:"sign_us,omitempty"` // microseconds of a recent signature; 0 = unknown
	Slow    bool  `json:"slow,omitempty"`
	Failing bool  `json:"failing,omitempty"` // signatures exceed the age limit of requests
}

func reportMark(m state.Mark) ReportMark {
	return ReportMark{Index: m.Index, LogSize: m.LogSize, Root: m.Root, Digest: m.Digest}
}

// report returns this node's report about itself.
func (n *Node) report() Report {
	v := n.View()
	r := Report{Node: n.ID, Index: v.Position().Index, WallMS: n.Wall().UnixMilli(), StalenessMS: -1, Mark: reportMark(v.Mark())}
	if p := n.freshest.Load(); p != nil {
		r.StalenessMS = (n.Elapsed() - p.begun).Milliseconds()
	}
	select {
	case <-n.fsm.Verified():
		r.Verified = true
	default:
	}
	r.Lease, r.RejectedSnapshot = n.leaseReport(v.Position().Index), n.rejectedSnapshot()
	r.Disk = n.Disk()
	n.Report(&r)
	return r
}
