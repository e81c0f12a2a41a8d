//go:build !clientonly && !windows

package main

import (
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// step is one command of a page.
type step struct {
	line    int
	host    string // from a prompt such as "n1$ "
	command string
	exit    int
	shown   []string // expected output, see prints
	hidden  bool     // from a comment: its output is not compared
}

var (
	shellPrompt = regexp.MustCompile(`^([a-z0-9-]*)\$ `)
	exitComment = regexp.MustCompile(`^<!-- exit (\d+) -->$`)
	hereDoc     = regexp.MustCompile(`<<'?([A-Z]+)'?`)
)

// parseSteps returns the commands of a Markdown page, in order.
//
// In a console block, "$ " starts a command, which continues after a trailing backslash or pipe and
// through a here-document. The other lines are its output. Blocks in other languages are not run.
// If the output starts with a check mark, the command prints what it would on a terminal.
// Three comments control the test:
//
//	<!-- test: COMMAND -->  runs a hidden command, which must succeed; it may span lines
//	<!-- exit N -->         expects exit code N from the last command of the next block
//	<!-- file: NAME -->     writes the next block to a file
func parseSteps(page string) ([]step, error) {
	var (
		steps []step
		exit  int
		file  string
	)
	lines := strings.Split(page, "\n")
	for i := 0; i < len(lines); i++ {
		start, text := i, strings.TrimLeft(lines[i], " ")
		indent := strings.TrimSuffix(lines[i], text)
		// through returns the unindented lines from first to the one that ends with suffix.
		through := func(first int, suffix string) (body []string, err error) {
			for i = first; i < len(lines); i++ {
				line, last := strings.CutSuffix(strings.TrimPrefix(lines[i], indent), suffix)
				if body = append(body, line); last {
					return body, nil
				}
			}
			return nil, fmt.Errorf("line %d: missing closing %s", start+1, suffix)
		}
		switch {
		case exitComment.MatchString(text):
			exit, _ = strconv.Atoi(exitComment.FindStringSubmatch(text)[1]) // digits only
		case strings.HasPrefix(text, "<!-- file: "):
			file = strings.Fields(text)[2]
		case strings.HasPrefix(text, "<!-- test:"):
			body, err := through(i, "-->")
			if err != nil {
				return nil, err
			}
			command := strings.TrimPrefix(strings.Join(body, "\n"), "<!-- test:")
			steps = append(steps, step{line: start + 1, command: strings.TrimSpace(command), hidden: true})
		case strings.HasPrefix(text, "```"):
			body, err := through(i+1, "```")
			if err != nil {
				return nil, err
			}
			switch {
			case file != "":
				command := fmt.Sprintf("cat > %s <<'BLOCK'\n%sBLOCK", file, strings.Join(body, "\n"))
				steps = append(steps, step{line: start + 1, command: command, hidden: true})
			case text == "```console":
				if !shellPrompt.MatchString(body[0]) {
					return nil, fmt.Errorf("line %d: a console block must start with a command", start+1)
				}
				steps = append(steps, consoleSteps(body[:len(body)-1], start+2)...)
				steps[len(steps)-1].exit = exit
			}
			exit, file = 0, ""
		}
	}
	return steps, nil
}

// consoleSteps splits a console block into commands and their output.
func consoleSteps(block []string, firstLine int) (steps []step) {
	delimiter, continued := "", false
	for i, line := range block {
		last := len(steps) - 1
		switch {
		case delimiter != "":
			steps[last].command += "\n" + line
			if line == delimiter {
				delimiter = ""
			}
			continue
		case continued:
			steps[last].command += "\n" + line
		case shellPrompt.MatchString(line):
			host, command, _ := strings.Cut(line, "$ ")
			steps = append(steps, step{line: firstLine + i, host: host, command: command})
		default:
			steps[last].shown = append(steps[last].shown, line)
			continue
		}
		continued = strings.HasSuffix(line, `\`) || strings.HasSuffix(line, "|")
		if m := hereDoc.FindStringSubmatch(line); m != nil {
			delimiter = m[1]
		}
	}
	return steps
}

func TestParseSteps(t *testing.T) {
	got, err := parseSteps(strings.ReplaceAll(`1. Step
   <!-- test: prepare
   more -->
   <!-- exit 5 -->
   ~~~console
   $ cat <<END
   $ text
   END
   n1$ verify \
       --flag
   revoked
   ~~~
<!-- file: a.toml -->
~~~toml
a = 1
~~~
~~~sh
$ not run
~~~`, "~~~", "```"))
	want := []step{
		{line: 2, command: "prepare\nmore", hidden: true},
		{line: 6, command: "cat <<END\n$ text\nEND"},
		{line: 9, host: "n1", command: "verify \\\n    --flag", exit: 5, shown: []string{"revoked"}},
		{line: 14, command: "cat > a.toml <<'BLOCK'\na = 1\nBLOCK", hidden: true},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v\nwant %+v", got, err, want)
	}
	for _, page := range []string{"```console\n$ a\n", "<!-- test: a\n", "```console\noutput\n```"} {
		if _, err := parseSteps(page); err == nil {
			t.Errorf("%q was accepted", page)
		}
	}
}

// prints compares an output with what a page shows of it: "..." inside a line is any
// text, a line of it alone any number of lines. Runs of blanks count as one. A page may
// omit the output altogether.
func prints(out string, shown []string) bool {
	if len(shown) == 0 {
		return true
	}
	var pattern strings.Builder
	pattern.WriteString("^")
	for _, line := range shown {
		if strings.TrimSpace(line) == "..." {
			pattern.WriteString(`(?:.*\n)*?`)
			continue
		}
		var parts []string
		for _, part := range strings.Split(strings.Join(strings.Fields(line), " "), "...") {
			parts = append(parts, regexp.QuoteMeta(part))
		}
		pattern.WriteString(strings.ReplaceAll(strings.Join(parts, ".*"), " .*", ".*") + `\n`)
	}
	pattern.WriteString("$")
	var squeezed []string
	for _, line := range strings.Split(strings.TrimRight(out, "\n"), "\n") {
		squeezed = append(squeezed, strings.Join(strings.Fields(line), " "))
	}
	return regexp.MustCompile(pattern.String()).MatchString(strings.Join(squeezed, "\n") + "\n")
}

func TestPrints(t *testing.T) {
	for _, c := range []struct {
		out   string
		shown []string
		want  bool
	}{
		{"", nil, true},
		{"omitted\n", nil, true},
		{"a:   1\nb: 2\n", []string{"a: 1", "b: 2"}, true},
		{"a: 1\nb: 2\n", []string{"a: 1"}, false},
		{"a: 1\nb: 2\nc: 3\n", []string{"a: 1", "...", "c: 3"}, true},
		{"a: 1\nb: 2\nc: 3\n", []string{"...", "b: ...", "..."}, true},
		{"a: 1\nb: 2\n", []string{"...", "c: ...", "..."}, false},
		{"at 12:01 by x\n", []string{"at ... by x"}, true},
	} {
		if got := prints(c.out, c.shown); got != c.want {
			t.Errorf("%q shown as %q: %t", c.out, c.shown, got)
		}
	}
}
