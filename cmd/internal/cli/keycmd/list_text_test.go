package keycmd_test

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestNarrowListNamesTheOmittedColumns(t *testing.T) {
	t.Setenv("COLUMNS", "45")
	keys := []wire.KeySummary{{Name: "release", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, State: lifecycle.Active, Owner: "ops@example.com"}}
	got := clitest.Run(t, clitest.Pages(keys), "key list -o text")
	if !strings.HasSuffix(got.Stdout, "ops@example.com\nAdd -o wide to see ALG and INSTANCES.\n") {
		t.Errorf("got %+v", got)
	}
}
