package health

import (
	"fmt"
	"strings"
)

// Codes of problems with a node's Raft log.
const (
	EntriesLost      Code = "entries_lost"
	DiskRolledBack   Code = "disk_rolled_back"
	SnapshotRejected Code = "snapshot_rejected"
)

// LostEntries describes entries that one node has applied and the leader lacks.
type LostEntries struct {
	Count       int      // withdrawals known to be among them
	Withdrawals []string // the first few
	Reapplied   bool
}

func (l *LostEntries) problem(node string) EvidenceProblem {
	p := EvidenceProblem{Node: node, Problem: Problem{Code: EntriesLost, Critical: true,
		Message: fmt.Sprintf("the cluster has lost committed changes that %s still has, so %[1]s has stopped replicating", node),
		Hint:    fmt.Sprintf("list the lost revocations with chancery node reapply %s --plan, then run that command without --plan", node)}}
	switch {
	case l.Reapplied:
		p.Message += "; the revocations among those changes were reapplied"
		p.Hint = fmt.Sprintf("stop %s, run chancery node rebuild there, and start it again", node)
	case l.Count > 0:
		p.Confidential = "lost: " + strings.Join(l.Withdrawals, "; ")
		if more := l.Count - len(l.Withdrawals); more > 0 {
			p.Confidential += fmt.Sprintf("; and %d more", more)
		}
	}
	return p
}

func (s Storage) historyProblems(node string) (problems []EvidenceProblem) {
	if s.Lost != nil {
		problems = append(problems, s.Lost.problem(node))
	}
	if s.Rollback != "" {
		problems = append(problems, EvidenceProblem{Node: node, Problem: Problem{Code: DiskRolledBack,
			Message: fmt.Sprintf("the disk of %s was rolled back, so its audit records and local seals may be incomplete: %s", node, s.Rollback),
			Hint:    fmt.Sprintf("find the cause, then delete the file rollback-detected in the data_dir of %s", node)}})
	}
	if s.UnsignedSnapshot != "" {
		problems = append(problems, EvidenceProblem{Node: node, Problem: Problem{Code: SnapshotRejected,
			Message: fmt.Sprintf("%s cannot catch up: %s", node, s.UnsignedSnapshot),
			Hint:    fmt.Sprintf("start those voters; if they have been replaced, join the node again: chancery node token --adopt %s", node)}})
	}
	return problems
}
