package cmdutil

import (
	"errors"
	"regexp"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

// PrintTextError prints an error in the text format, and returns the exit code. The lines of advice
// follow the error's hint.
func PrintTextError(t *output.Terminal, err error, advice []string) int {
	e := DescribeError(err)
	m := output.Message{Status: output.Failed, Text: e.Message}
	if gone, ok := errors.AsType[*client.Unavailable](err); ok {
		m.Text = strings.Replace(m.Text, strings.Join(gone.Tried, "; "), mergeAttempts(gone.Tried), 1)
	}
	if e.Exit == ExitPending || e.Code == "wait_timed_out" {
		m.Status = output.Waiting
	}
	if e.Hint != "" {
		m.Details = strings.Split(e.Hint, "\n")
	}
	if strings.HasPrefix(e.Hint, "chancery ") {
		m.Details[0] = "Next: " + m.Details[0]
	}
	uncertain := e.Exit == ExitUnknown || m.Status == output.Waiting
	if (uncertain || e.Exit == ExitUnavailable) && e.omitsRequestID() {
		m.Details = append(m.Details, "Request ID: "+e.RequestID)
	}
	m.Details = append(m.Details, advice...)
	_ = t.PrintMessage(m) // there is nowhere to report a closed stderr
	return e.Exit
}

// ageInText matches a phrase such as "1m2.5s ago", in which the same failure differs between nodes.
var ageInText = regexp.MustCompile(`\b\d[\d.hm]*s ago\b`)

// mergeAttempts lists the failures of several nodes, and each cause only once, with the first node's age.
func mergeAttempts(attempts []string) string {
	var causes []string
	addrs := map[string][]string{}
	for _, attempt := range attempts {
		addr, cause, found := strings.Cut(attempt, ": ")
		if !found {
			return strings.Join(attempts, "; ")
		}
		cause = strings.TrimPrefix(cause, "dial tcp "+addr+": connect: ")
		key := ageInText.ReplaceAllString(cause, "")
		if addrs[key] == nil {
			causes = append(causes, cause)
		}
		addrs[key] = append(addrs[key], addr)
	}
	for i, cause := range causes {
		causes[i] = output.List(addrs[ageInText.ReplaceAllString(cause, "")]) + ": " + cause
	}
	return strings.Join(causes, "; ")
}
