package cmdutil

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// checkFlags normalizes the given flags and reports all missing required ones at once.
func checkFlags(c *cli.Context, flags []Flag) error {
	var missing, choices []string
	for _, f := range flags {
		if err := f.normalize(c); err != nil {
			return err
		}
		if f.required && !c.IsSet(f.name) {
			missing = append(missing, f.Alias().Synopsis())
			if f.kind == kindEnum {
				choices = append(choices, fmt.Sprintf("--%s is one of %s", f.name, strings.Join(f.values, ", ")))
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	name := c.Command.HelpName
	return &Error{ErrorInfo: ErrorInfo{
		Code:    "usage",
		Message: name + " requires " + joinWords(missing, "and"),
		Hint:    strings.Join(append(choices, "see "+name+" --help"), "; "),
		Exit:    ExitUsage,
	}}
}

func (f Flag) normalize(c *cli.Context) (err error) {
	if !c.IsSet(f.name) || f.selector {
		return nil
	}
	value := c.String(f.name)
	switch f.kind {
	case kindText:
		value, err = CleanText("--"+f.name, value)
	case kindEnum:
		if value == "" && f.allowEmpty {
			return nil
		}
		value, err = f.canonical(value)
	default:
		return nil
	}
	if err != nil {
		return err
	}
	return c.Set(f.name, value)
}

// canonical returns the documented spelling of an Enum's value.
func (f Flag) canonical(typed string) (string, error) {
	if value, ok := userinput.Word(typed, f.values...); ok {
		return value, nil
	}
	if synonym, ok := userinput.Word(typed, output.SortedKeys(f.synonyms)...); ok {
		return f.synonyms[synonym], nil
	}
	if f.lenient {
		return typed, nil
	}
	return "", InvalidValueError(f.name, typed, f.values)
}

// SameValue reports whether two values of the flag mean the same.
func (f Flag) SameValue(a, b string) bool {
	switch f.kind {
	case kindEnum:
		x, errX := f.canonical(a)
		y, errY := f.canonical(b)
		return a == b || (errX == nil && errY == nil && x == y)
	case kindBool:
		x, errX := strconv.ParseBool(a)
		y, errY := strconv.ParseBool(b)
		return errX == nil && errY == nil && x == y
	}
	return a == b
}

// InvalidValueError reports a value that a flag does not accept.
func InvalidValueError[T ~string](flag string, got T, want []T) error {
	return Usagef("invalid value %q for --%s: choose %s", got, flag, joinWords(Strings(want), "or"))
}

// joinWords formats a list as "a, b and c".
func joinWords(words []string, conjunction string) string {
	last := len(words) - 1
	if last < 1 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:last], ", ") + " " + conjunction + " " + words[last]
}

// Filters returns the query parameters of the flags that were declared with Flag.Query.
func (s *Session) Filters() ([]client.Option, error) {
	var filters []client.Option
	for _, f := range s.flags {
		if f.query == "" {
			continue
		}
		value, err := s.queryValue(f)
		if err != nil {
			return nil, err
		}
		if value != "" {
			filters = append(filters, client.Query(f.query, value))
		}
	}
	return filters, nil
}

func (s *Session) queryValue(f Flag) (_ string, err error) {
	var at wire.Time
	switch {
	case f.kind == kindPastTime:
		at, err = s.PastTime(f.name)
	case f.kind == kindFutureTime:
		at, err = s.FutureTime(f.name)
	case f.kind == kindUint64 && s.Uint64(f.name) == 0:
		return "", nil
	default:
		return s.String(f.name), nil
	}
	return at.String(), err
}
