package auditcmd_test

import (
	"encoding/json"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestSignatureReportCompleteness(t *testing.T) {
	uses := make([]wire.SignatureUse, 5)
	for _, tt := range []struct {
		name, flags string
		downAt      int // the index of the first page that lacks n1; -1 = none
		open        uint64
		code, items int
		complete    bool
	}{
		{"all pages", "", -1, 0, 0, 5, true},
		{"first page", "--limit 2", -1, 0, 0, 2, false},
		{"last page", "--cursor 4", -1, 0, 0, 1, false},
		{"all pages of a size", "--all --limit 2", -1, 0, 0, 5, true},
		{"node is down", "", 0, 0, 5, 5, false},
		{"node fails later", "", 4, 0, 5, 5, false},
		{"not required", "--require-complete=false", 0, 0, 0, 5, false},
		{"omitted open uses", "", -1, 1, 5, 5, false},
	} {
		node := inPages(len(uses), 2, func(start, end int, next wire.Text) any {
			r := wire.SignatureReport{Complete: true, Items: uses[start:end], Next: next, Open: tt.open,
				Nodes: []wire.LedgerOfANode{{Node: "n1", State: wire.LedgerComplete}}}
			if start == tt.downAt {
				r.Complete, r.Nodes[0].State = false, wire.LedgerUnreachable
			}
			return r
		})
		got := clitest.Run(t, node, "report signatures ci -o json "+tt.flags)
		var r wire.SignatureReport
		if err := json.Unmarshal([]byte(got.Stdout), &r); err != nil || got.Code != tt.code || len(r.Items) != tt.items || r.Complete != tt.complete {
			t.Errorf("%s: exit code %d, %d items, complete = %t (%v); want %d, %d, %t",
				tt.name, got.Code, len(r.Items), r.Complete, err, tt.code, tt.items, tt.complete)
		}
	}
}
