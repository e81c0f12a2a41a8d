package operation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestPlanSummaryHasNoJSON(t *testing.T) {
	for effect, want := range map[string]string{
		`names would become {"permitted_dns":["a.test","b.test"]}, now {}`: "names would become (permitted_dns: (a.test, b.test)), now none",
		`extended_usage would be unset, now ["serverAuth"]`:                "extended_usage would be unset, now serverAuth",
		`approvals would become [{"needs":1,"verb":"x y"}], now none`:      `approvals would become (needs: 1, verb: "x y"), now none`,
		`names would become {"cut`:                                         `names would become {"cut`,
	} {
		summary := Summarize("Updated {name}", "c", &wire.Operation{Plan: true, Effects: []string{effect}})
		if got := fmt.Sprint(*summary); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
