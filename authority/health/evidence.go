package health

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Codes of problems with audit journals and backups.
const (
	AuditJournalFailed Code = "audit_journal_failed"
	AuditRecordsLost   Code = "audit_records_lost"
	NoBackupNode       Code = "no_backup_node"

	AuditJournalDamaged   Code = "audit_journal_damaged"
	AuditRetentionBlocked Code = "audit_retention_blocked"

	ArchiveFileUnavailable      Code = "archive_file_unavailable"
	CertificateRetentionBlocked Code = "certificate_retention_blocked"
)

// EvidenceCodes lists the codes that EvidenceProblems and RejectedEntries return.
var EvidenceCodes = []Code{AuditJournalFailed, AuditRecordsLost, NoBackupNode, EntriesLost, DiskRolledBack, AuditJournalDamaged, AuditRetentionBlocked,
	ArchiveFileUnavailable, CertificateRetentionBlocked, SnapshotRejected, UnsignedChangeRejected}

// Storage is what a running node reports about its logs and backups. The zero value
// raises no problem.
type Storage struct {
	AuditError  string
	NoBackupDir bool
	BackupPlace BackupPlace
	BackupAsOf  lifecycle.Instant // the cluster's clock in its newest backup at that place; 0 = none
	Lost        *LostEntries
	Rollback    string // describes a detected rollback of the data directory

	UnsignedSnapshot string // why the node rejected the signatures of the leader's snapshot

	AuditDamage           string // describes a missing or altered segment
	AuditRetentionBlocked string // why audit_retention cannot delete records

	ArchiveProblem string // describes missing, altered or recently repaired archive files
	ArchiveOverdue int    // files that certificate_retention should have deleted
}

// EvidenceProblem is a loss of audit records, or a failure to keep audit records or backups.
type EvidenceProblem struct {
	Problem
	Node string // empty if the problem affects the whole cluster

	Confidential string // continues Message for callers who may read the event log
}

// EvidenceProblems checks the members of v. running has the reports of the nodes that respond.
func EvidenceProblems(v *state.View, running map[lifecycle.NodeID]Storage) []EvidenceProblem {
	var problems []EvidenceProblem
	responding, writers, overdue := 0, 0, 0
	for _, n := range v.Nodes() {
		if n.Status == lifecycle.Removed {
			continue
		}
		if p, lost := JournalLoss(v, n); lost {
			problems = append(problems, EvidenceProblem{Problem: p, Node: n.Name})
		}
		storage, ok := running[n.ID]
		if !ok {
			continue
		}
		problems = append(problems, storage.historyProblems(n.Name)...)
		problems = append(problems, storage.journalProblems(n.Name)...)
		if storage.ArchiveProblem != "" {
			problems = append(problems, EvidenceProblem{Node: n.Name, Problem: Problem{Code: ArchiveFileUnavailable,
				Message: fmt.Sprintf("on %s, %s", n.Name, storage.ArchiveProblem),
				Hint:    "check the node's disk. If no node has a valid copy, restore the file into one node's archive directory: chancery backup decrypt"}})
		}
		overdue = max(overdue, storage.ArchiveOverdue)
		responding++
		if !storage.NoBackupDir {
			writers++
		}
		if storage.AuditError != "" {
			problems = append(problems, EvidenceProblem{Node: n.Name, Problem: Problem{Code: AuditJournalFailed, Critical: true,
				Message: fmt.Sprintf("%s is not storing audit records: %s", n.Name, storage.AuditError),
				Hint:    fmt.Sprintf("fix the cause, then run on %s: systemctl restart chancery", n.Name)}})
		}
	}
	if overdue > 0 {
		problems = append(problems, EvidenceProblem{Problem: Problem{Code: CertificateRetentionBlocked,
			Message: fmt.Sprintf("%d archive files are past certificate_retention, but are kept because no node has backed them up", overdue),
			Hint:    "enable or fix backups, or keep all certificates: chancery cluster set certificate_retention=forever"}})
	}
	if c := v.Cluster(); c != nil && c.Settings.Backup != nil && responding > 0 && writers == 0 {
		problems = append(problems, EvidenceProblem{Problem: Problem{Code: NoBackupNode,
			Message: "backups are enabled but are not being written, because no running node has a backup directory",
			Hint:    "on at least two nodes, set dir under [backup] in chancery.toml and restart the node"}})
	}
	return problems
}

func (s Storage) journalProblems(node string) (problems []EvidenceProblem) {
	if s.AuditDamage != "" {
		problems = append(problems, EvidenceProblem{Node: node, Problem: Problem{Code: AuditJournalDamaged,
			Message: fmt.Sprintf("a file of the audit journal of %s is missing or altered: %s", node, s.AuditDamage),
			Hint:    "find the cause, then restore the segment into the node's audit directory: chancery backup decrypt"}})
	}
	if s.AuditRetentionBlocked != "" {
		problems = append(problems, EvidenceProblem{Node: node, Problem: Problem{Code: AuditRetentionBlocked,
			Message: fmt.Sprintf("audit_retention is set, but %s cannot delete audit records: %s", node, s.AuditRetentionBlocked),
			Hint:    "fix the cause, or keep all records: chancery cluster set audit_retention=forever"}})
	}
	return problems
}

// JournalLoss returns the latest loss of n's audit records, unless an admin has acknowledged it.
func JournalLoss(v *state.View, n *lifecycle.Node) (p Problem, lost bool) {
	b := v.LedgerHead(n.ID).UnacknowledgedBreak()
	if b == nil {
		return Problem{}, false
	}
	return Problem{Code: AuditRecordsLost,
		Message: fmt.Sprintf("%s lost audit records: its journal was deleted, truncated or replaced between %s and %s", n.Name, b.KnownAt, b.At),
		Hint:    fmt.Sprintf("find the cause, then run: chancery audit acknowledge %s --comment TEXT", n.Name)}, true
}
