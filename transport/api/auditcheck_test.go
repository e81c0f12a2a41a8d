package api

import (
	"encoding/hex"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestAuditCheckComparesJournalWithCommittedHash(t *testing.T) {
	n := start(t)
	n.create(createCI)
	before := get[wire.AuditCheck](t, n.ask("auditor", "GET", wire.PathAuditCheck, nil))
	if !before.OK {
		t.Fatalf("got %+v", before)
	}
	other := tokenHash("the record before it was edited")
	n.ledger.Must(t, &command.ReportTally{Node: n.ledger.NodeID(), Seq: before.HeadSeq, Hash: other, At: n.clock.At()})
	if got := get[wire.AuditCheck](t, n.ask("auditor", "GET", wire.PathAuditCheck, nil)); got.OK || !strings.Contains(string(got.Why), "differs") {
		t.Errorf("got %+v", got)
	}

	// A compromised node can report another hash later, so the log must keep this one.
	n.ledger.Must(t, &command.ReportTally{Node: n.ledger.NodeID(), Seq: before.HeadSeq + 1, Hash: tokenHash("later"), At: n.clock.At()})
	log := string(n.ask("auditor", "GET", wire.PathLog, nil).body)
	for _, want := range []string{state.EventSignatureTallied, hex.EncodeToString(other), `"after":"` + strconv.FormatUint(before.HeadSeq, 10) + `"`} {
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %s", want)
		}
	}
}
