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

// rehearseEscrow decrypts the escrow copies in a backup, as the ceremony after a restore would, and
// describes the result. k may be nil.
func rehearseEscrow(s *cmdutil.Session, k *kit.Kit, file string) (string, error) {
	if k == nil {
		return "not tested; add --kit, or run chancery ceremony check", nil
	}
	b, err := s.OpenBackup(file)
	if err != nil {
		return "", err
	}
	defer func() { _ = b.Close() }() // read only
	check, err := k.CheckBackup(b)
	switch {
	case err != nil:
		return "", cmdutil.CheckFailedf("%s: %v", file, err)
	case len(check.Failures) > 0:
		return "", cmdutil.CheckFailedf("the kit cannot fully restore %s: %s", file, strings.Join(check.Failures, "; "))
	case len(check.NotEscrowed) > 0:
		return fmt.Sprintf("%d opened; a total loss would destroy %s", len(check.Opened), strings.Join(check.NotEscrowed, ", ")), nil
	}
	return fmt.Sprintf("%d opened", len(check.Opened)), nil
}

// rehearsalView turns the view of a plan into that of a rehearsal, which has no next step.
func rehearsalView(v output.View, escrow string) output.View {
	v.Rows = slices.DeleteFunc(v.Rows, func(row []string) bool { return row[0] == "next" })
	v.AddField("escrow copies", escrow)
	v.AddField("rehearsal", "ok; nothing was changed")
	return v
}
