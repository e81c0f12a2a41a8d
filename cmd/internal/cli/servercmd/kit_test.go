package servercmd

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/kit"
)

func TestKitRejectsUnverifiedContents(t *testing.T) {
	_, _, err := kitOrigin(new(cmdutil.Session), new(kit.Kit), backup.Info{Format: 99, ChecksumsOnly: true})
	if err == nil || cmdutil.DescribeError(err).Exit != cmdutil.ExitCheckFailed || !strings.Contains(err.Error(), "format 99") {
		t.Errorf("got %v, want a failed check that names the format", err)
	}
}
