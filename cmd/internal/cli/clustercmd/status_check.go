package clustercmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// Exit codes of `status --check`, as Nagios, Icinga and Zabbix define them for plugins.
// exit.go has those of all other commands.
const (
	checkFine     = 0
	checkWarning  = 1
	checkCritical = 2
	checkUnknown  = 3 // no node could be asked
)

// checkTimeout is below the ten seconds after which such a system ends a plugin.
const checkTimeout = 8 * time.Second

var checkNames = [...]string{checkFine: "OK", checkWarning: "WARNING", checkCritical: "CRITICAL", checkUnknown: "UNKNOWN"}

// statusVerdict returns the code of the worst problem and describes it in one line.
func statusVerdict(st *wire.Status) (code int, line string) {
	for _, p := range st.Problems {
		if p.Severity == wire.Critical {
			code = checkCritical
		} else {
			code = max(code, checkWarning)
		}
	}
	line = fmt.Sprintf("%d of %d voters answer", st.Quorum.Reachable, st.Quorum.Voters)
	if len(st.Problems) > 0 {
		line = st.Problems[0].Message
	}
	if more := len(st.Problems) - 1; more > 0 {
		line += fmt.Sprintf(" (and %d more)", more)
	}
	return code, line
}

// checkStatus prints one line with counts for a monitoring system, then the other problems.
// It exits with the code of the worst.
func checkStatus(s *cmdutil.Session) error {
	st, err := readStatus(s)
	if err != nil {
		return err // run prints UNKNOWN
	}
	code, line := statusVerdict(st)
	if s.Format == output.FormatTable || s.Format == output.FormatWide {
		fmt.Fprintf(s.Out, "CHANCERY %s: %s | voters=%d reachable=%d can_lose=%d problems=%d keys=%d overdue=%d\n", checkNames[code], perfSafe(line),
			st.Quorum.Voters, st.Quorum.Reachable, canLose(st), len(st.Problems), st.Keys.Total, st.Keys.Overdue)
		for _, p := range st.Problems {
			fmt.Fprintf(s.Out, "%s: %s\n", strings.ToUpper(p.Severity), perfSafe(p.Message))
			if p.Hint != "" {
				fmt.Fprintf(s.Out, "  next: %s\n", perfSafe(p.Hint))
			}
		}
	} else if err := s.Print(clusterStatusView(st, s.Format)); err != nil {
		return err
	}
	s.Warn(st.Warnings)
	if code == checkFine {
		return nil
	}
	return &cmdutil.SilentError{Exit: code}
}

// canLose returns how many more nodes can fail before the cluster loses its quorum or a key.
func canLose(st *wire.Status) int {
	if st.Redundancy == nil {
		return st.Quorum.CanLose
	}
	return min(st.Quorum.CanLose, st.Redundancy.CanLose)
}

// perfSafe removes the character "|", after which monitoring systems expect numbers.
func perfSafe(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(output.Sanitize(text), "\n", " "), "|", "/")
}

// IsStatusCheck reports whether the command line is `status --check`. Every error of that command,
// also a usage error, must be reported as UNKNOWN.
func IsStatusCheck(args []string) bool {
	return slices.Contains(args, "status") && (slices.Contains(args, "--check") || slices.Contains(args, "--check=true"))
}

// PrintCheckError prints err as a monitoring plugin's UNKNOWN result and returns its exit code.
func PrintCheckError(w io.Writer, err error) int {
	e := cmdutil.DescribeError(err)
	fmt.Fprintf(w, "CHANCERY %s: %s\n", checkNames[checkUnknown], perfSafe(e.Message))
	if e.Hint != "" {
		fmt.Fprintf(w, "  next: %s\n", perfSafe(e.Hint))
	}
	return checkUnknown
}
