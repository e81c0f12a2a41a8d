package servercmd

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/kit"
)

func TestKitRejectsUnsignedBackup(t *testing.T) {
	_, err := kitOrigin(new(cmdutil.Session), new(kit.Kit), backup.Info{})
	if err == nil || cmdutil.DescribeError(err).Exit != cmdutil.ExitCheckFailed || !strings.Contains(err.Error(), "may be forged") {
		t.Errorf("got %v, want a failed check", err)
	}
}
