package api

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.AuditCheck]("audit.check", wire.PathAuditCheck, "Walk along this node's audit chain", (*call).checkAudit).aboutThisNode())
	declare(changing("audit.acknowledge", wire.PathAcknowledgeLoss, "Acknowledge that a node lost audit records", (*call).acknowledgeJournalLoss))
}

func (c *call) checkAudit() (any, error) {
	j, err := c.journal()
	if err != nil {
		return nil, err
	}
	out := wire.AuditCheck{Node: c.Node}
	// A large journal takes longer than the server's write timeout. Only the ResponseWriter of a
	// test has no deadlines.
	control := http.NewResponseController(c.w)
	_ = idle(control)
	if err := c.verifyJournal(j, &out); err != nil {
		out.Why = wire.Text(err.Error())
	}
	_ = control.SetWriteDeadline(time.Now().Add(streamWrites))
	out.OK = out.Why == ""
	return out, c.r.Context().Err()
}

// verifyJournal counts the records into out. A replaced journal has a valid hash chain too, so
// the chain must also match the last record that this node committed to the Raft log.
func (c *call) verifyJournal(j *audit.Journal, out *wire.AuditCheck) error {
	self := c.Service.Ledger().NodeID()
	var committed audit.Head
	if h := c.snap.LedgerHead(self); h != nil {
		committed = audit.Head{Seq: h.Seq, Hash: hex.EncodeToString(h.Hash)}
	}
	differs := false
	r, err := j.Verify(c.r.Context(), func(e *audit.Entry) {
		differs = differs || e.Seq == committed.Seq && e.Hash != committed.Hash
	})
	out.Records, out.HeadSeq, out.Head = r.Records, r.Head.Seq, r.Head.Hash
	out.FirstSeq, out.FirstAt, out.Pruned = r.FirstSeq, wire.AsTime(r.FirstAt), r.Pruned
	if differs {
		return fmt.Errorf("record %d differs from the record that the node reported to the cluster", committed.Seq)
	}
	if err != nil {
		return err
	}
	if err := j.CheckStorage(); err != nil {
		return err
	}
	if out.HeadSeq < committed.Seq {
		return fmt.Errorf("the journal ends at record %d, but the node reported record %d to the cluster", out.HeadSeq, committed.Seq)
	}
	if n := c.snap.Node(self); n != nil {
		if p, lost := health.JournalLoss(c.snap.View, n); lost {
			return fmt.Errorf("%s; %s", p.Message, p.Hint)
		}
	}
	return nil
}

func (c *call) acknowledgeJournalLoss(req authority.Request, in *wire.AcknowledgeJournalLoss) (any, error) {
	r, err := c.Service.AcknowledgeJournalLoss(c.r.Context(), req, c.name(), in.Comment)
	return c.operation(requested{subject: c.name(), comment: in.Comment}, r, err)
}
