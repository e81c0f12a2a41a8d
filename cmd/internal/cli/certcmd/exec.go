package certcmd

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// execWords returns the words of --exec. It warns about shell syntax in every output format, because
// the command can succeed without doing what was meant.
func execWords(s *cmdutil.Session) ([]string, error) {
	line := s.String("exec")
	words, err := splitWords(line)
	if err != nil {
		return nil, cmdutil.Usagef("--exec: %v", err)
	}
	if syntax := shellSyntax(line); syntax != "" {
		fmt.Fprintf(s.ErrOut, "warning: --exec runs without a shell, so %q has no special meaning; to use a shell, write --exec \"sh -c 'COMMAND'\"\n", syntax)
	}
	return words, nil
}

var (
	quotedText = regexp.MustCompile(`(?s)\\.|'[^']*'|"(?:\\.|[^"\\])*"`)
	operator   = regexp.MustCompile("[&|;<>]+|[$`(*\n]|(?:^|[ \t])[~#]")
	expansion  = regexp.MustCompile("(?:^|[^\\\\])([$`])")
	runsShell  = regexp.MustCompile(`(?:^|[ /])(?:ba|da|a|k|z|s)?sh `)
)

// shellSyntax returns a part of line that a shell would interpret and splitWords does not, or "".
func shellSyntax(line string) string {
	unquoted := quotedText.ReplaceAllStringFunc(strings.TrimSpace(line), func(quoted string) string {
		if m := expansion.FindStringSubmatch(quoted); m != nil && quoted[0] == '"' && !runsShell.MatchString(line) {
			return m[1]
		}
		return "_"
	})
	return strings.Trim(operator.FindString(unquoted), " \t")
}
