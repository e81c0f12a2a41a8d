package clustercmd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestRunStatusCheck: a monitoring system reads the exit code and the first line.
func TestRunStatusCheck(t *testing.T) {
	warning := wire.Problem{Severity: wire.Warning, Message: "n2 does not answer | since 12:00", Hint: "start it"}
	critical := wire.Problem{Severity: wire.Critical, Message: "the key store of n1 does not work"}
	for _, c := range []struct {
		problems []wire.Problem
		refuse   bool
		line     string
		code     int
		want     string
	}{
		{nil, false, "status --check", 0, "CHANCERY OK: 3 of 3 voters answer | voters=3 "},
		{[]wire.Problem{warning}, false, "status --check", 1, "CHANCERY WARNING: n2 does not answer / since 12:00 | voters=3 "},
		{[]wire.Problem{critical, warning}, false, "status --check", 2, "CHANCERY CRITICAL: the key store of n1 does not work (and 1 more) | "},
		{[]wire.Problem{critical}, false, "status --check -o json", 2, `"severity": "critical"`},
		{nil, true, "status --check", 3, "CHANCERY UNKNOWN: no"},
		{nil, false, "status --check --wacth", 3, "CHANCERY UNKNOWN: unknown flag --wacth"},
		{nil, false, "status --check --watch", 3, "CHANCERY UNKNOWN: "},
		{[]wire.Problem{critical}, false, "status", 0, "CRITICAL: the key store"},
	} {
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) {
			if c.refuse {
				w.WriteHeader(http.StatusForbidden)
				clitest.Respond(w, wire.Errorf(wire.Denied, "no"))
				return
			}
			clitest.Respond(w, wire.Status{Cluster: "prod", Quorum: wire.Quorum{Voters: 3, Reachable: 3, CanLose: 1}, Problems: c.problems})
		}, c.line)
		if got.Code != c.code || !strings.Contains(got.Stdout, c.want) || got.Stderr != "" {
			t.Errorf("%s with %d problems: %+v, want %d %q", c.line, len(c.problems), got, c.code, c.want)
		}
	}
}

func TestStatusPrintsEachGroupOnce(t *testing.T) {
	const group = "3 copies of shared keys are missing on n4: a, b, c"
	st := wire.Status{Problems: []wire.Problem{{Severity: wire.Critical, Code: "disk_full", Message: "the disk of n1 is full"}}}
	for _, key := range []string{"a", "b", "c"} {
		st.Problems = append(st.Problems, wire.Problem{Severity: wire.Warning, Code: "holder_missing", Subject: key, Message: "n4 has no copy of " + key, Hint: "share " + key, Group: group})
	}
	for line, want := range map[string]string{
		"status":         "CRITICAL: the disk of n1 is full [disk_full]\nWARNING: " + group + " [holder_missing]\n  next: for a: share a\nto list all 4 problems: chancery status -o wide\n",
		"status -o wide": "WARNING: n4 has no copy of c [holder_missing]\n  next: share c\n\n",
		"status --check": "WARNING: n4 has no copy of c\n",
	} {
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) { clitest.Respond(w, st) }, line)
		if !strings.Contains(got.Stdout, want) {
			t.Errorf("%s printed\n%s\nwant\n%s", line, got.Stdout, want)
		}
	}
}

func TestStatusPrintsFormatRaise(t *testing.T) {
	for want, raise := range map[string]wire.FormatRaise{
		"the format rises to 6 at 20": {At: 1_800_000_000_000},
		"set hold_format: n2, n3":     {WaitsFor: []string{"n2", "n3"}},
		"distribute the bundle":       {At: 1_800_000_000_000, Warning: "distribute the bundle"},
	} {
		node := func(w http.ResponseWriter, _ *http.Request) {
			clitest.Respond(w, wire.Status{Format: wire.FormatStatus{Current: 5, CanRaiseTo: 6}, FormatRaise: &raise})
		}
		if got := clitest.Run(t, node, "status"); !strings.Contains(got.Stdout, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
		if got := clitest.Run(t, node, "status --check"); got.Code != 0 {
			t.Errorf("status --check: %+v", got)
		}
	}
}
