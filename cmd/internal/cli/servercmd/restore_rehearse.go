//go:build !clientonly && !windows

package servercmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/kit"
)

// rehearsal is what restore --rehearse adds to a plan.
type rehearsal struct {
	Kit *kit.BackupCheck `json:"kit"` // nil without --kit
}

// rehearseEscrow decrypts the escrow copies in a backup, as the ceremony after a restore would. It fails
// if the restore would lose a key that verifiers pin. k may be nil.
func rehearseEscrow(s *cmdutil.Session, k *kit.Kit, file string) (*rehearsal, error) {
	b, err := s.OpenBackup(file)
	if err != nil {
		return nil, err
	}
	defer func() { _ = b.Close() }() // read only
	if k == nil {
		lost, err := kit.LostKeys(b)
		switch {
		case err != nil:
			return nil, cmdutil.CheckFailedf("%s: %v", file, err)
		case len(lost) > 0:
			return nil, cmdutil.CheckFailedf("%s cannot restore every key: %s", file, strings.Join(lost, "; "))
		}
		return new(rehearsal), nil
	}
	check, err := k.CheckBackup(b)
	switch {
	case err != nil:
		return nil, cmdutil.CheckFailedf("%s: %v", file, err)
	case len(check.Failures) > len(check.SeparateEscrow):
		return nil, cmdutil.CheckFailedf("the kit cannot fully restore %s: %s", file, strings.Join(check.Failures, "; "))
	}
	return &rehearsal{check}, nil
}

// view turns the view of a plan into that of a rehearsal, which has no next step.
func (r *rehearsal) view(v output.View) output.View {
	v.Rows = slices.DeleteFunc(v.Rows, func(row []string) bool { return row[0] == "next" })
	if r.Kit == nil {
		v.AddField("escrow copies", "not tested; add --kit, or run chancery ceremony check")
	} else {
		v.AddField("escrow copies", fmt.Sprintf("%d opened", len(r.Kit.Opened)))
		v.AddField("without escrow", strings.Join(r.Kit.NotEscrowed, ", "))
		v.AddField("needs another escrow key", strings.Join(r.Kit.SeparateEscrow, ", "))
	}
	v.AddField("rehearsal", "ok; nothing was changed")
	return v
}
