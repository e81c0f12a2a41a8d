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

func TestRotationListShortensRetiringVersionsOnlyInTables(t *testing.T) {
	rotation := wire.KeyRotation{Key: "release"}
	for version := range uint64(12) {
		rotation.Rotation.Retiring = append(rotation.Rotation.Retiring, wire.Step{Version: version + 1, Phase: "verifying"})
	}
	for format, want := range map[string]string{
		"csv":   `"1 verifying, 2 verifying, 3 verifying, `,
		"excel": `"1 verifying, 2 verifying, 3 verifying, `,
		"wide":  " 2 older, 3 verifying, ",
	} {
		got := clitest.Run(t, clitest.Pages([]wire.KeyRotation{rotation}), "rotation list -o "+format)
		if !strings.Contains(got.Stdout, want) || !strings.Contains(got.Stdout, "11 verifying, 12 verifying") {
			t.Errorf("-o %s: got %+v, want %s", format, got, want)
		}
	}
}
