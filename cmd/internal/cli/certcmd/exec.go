package certcmd

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

func execShellFlag() cmdutil.Flag {
	return cmdutil.String("exec-shell", "run `COMMAND` as --exec does, but with sh, so that it may use pipes, variables and &&")
}

// hasExec reports whether --exec or --exec-shell specifies a command.
func hasExec(s *cmdutil.Session) bool { return s.String("exec") != "" || s.String("exec-shell") != "" }

// execWords returns the words of --exec or --exec-shell. It warns about shell syntax in --exec in every
// output format, because the command can succeed without doing what was meant.
func execWords(s *cmdutil.Session) ([]string, error) {
	line := s.String("exec")
	if script := s.String("exec-shell"); script != "" {
		if line != "" {
			return nil, cmdutil.Usagef("--exec cannot be combined with --exec-shell")
		}
		return []string{"sh", "-c", script}, nil
	}
	words, err := splitWords(line)
	if err != nil {
		return nil, cmdutil.Usagef("--exec: %v", err)
	}
	if syntax := shellSyntax(line); syntax != "" {
		s.WarnAlways([]string{fmt.Sprintf(`warning: --exec runs without a shell, so %q has no special meaning; to use a shell, write --exec "sh -c 'COMMAND'", or use --exec-shell`, syntax)})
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
