package backup

import (
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestRestoreOfFormat6BackupKeepsReportedSource(t *testing.T) {
	for _, source := range []lifecycle.Source{"cert:0123456789abcdef", "cert:0123456789abcdef@dana", "person:corp/sub/1"} {
		t.Run(string(source), func(t *testing.T) {
			p := pkitest.NewPKIWithFormat(t, command.Format6, 2)
			backup := p.Ledger.View()
			p.Ledger.Must(t, &command.RaiseFormat{Format: command.Format7})
			p.Ledger.Must(t, &command.RevokeSources{Sources: []lifecycle.Source{source}})
			f, _, err := collect(p.Ledger.View(), backup.Position().LogSize, readBytes)
			if err != nil {
				t.Fatal(err)
			}
			e := new(Evidence)
			if err := e.AddRecords(backup, f.records, "file", p.Nodes[0]); err != nil {
				t.Fatal(err)
			}
			if _, v := restoreOn(t, e, backup); v.CompromisedAt(source) == 0 {
				t.Error("the source is not compromised after the restore")
			}
		})
	}
}
