package cmdutil

import (
	"cmp"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
)

// A Flag declares an option. Create one with String, InputFile, Bool and so on, and refine it with
// the methods that return a Flag. Its usage starts with a lowercase verb and puts the name of
// the value in back quotes: "write the signature to `FILE`".
type Flag struct {
	kind        flagKind
	file        FileKind
	name, usage string
	aliases     []string
	env         []string
	sessionEnv  []string
	value       string        // default of the kinds that are read as a string
	number      int           // default of kindInt
	duration    time.Duration // default of kindDuration
	defaultText string
	required    bool
	hidden      bool
	allowEmpty  bool
	list        listKind
	query       string
	complete    Completer

	values   []string
	meanings map[string]string
	synonyms map[string]string
	lenient  bool

	resemblesArguments bool
	selector           bool
}

type flagKind int

const (
	kindString flagKind = iota
	kindText
	kindEnum
	kindPastTime
	kindFutureTime
	kindStringSlice
	kindBool
	kindInt
	kindUint64
	kindUint64Slice
	kindDuration
)

// String declares a flag whose value is used as typed.
func String(name, usage string) Flag { return Flag{kind: kindString, name: name, usage: usage} }

// Text declares a string flag for prose that is stored and shown later. See CleanText.
func Text(name, usage string) Flag { return Flag{kind: kindText, name: name, usage: usage} }

// Enum declares a string flag with fixed values, which help lists and the shell completes.
// Case, dashes and underscores are ignored: KEY_COMPROMISE is read as keyCompromise.
func Enum[T ~string](name, usage string, values ...T) Flag {
	return Flag{kind: kindEnum, name: name, usage: usage, values: Strings(values)}
}

// PastTime declares a flag for Session.PastTime.
func PastTime(name, usage string) Flag {
	return Flag{kind: kindPastTime, name: name, usage: usage + ", such as 2026-12-18T09:30:00Z or '36h ago'"}
}

// FutureTime declares a flag for Session.FutureTime.
func FutureTime(name, usage string) Flag {
	return Flag{kind: kindFutureTime, name: name, usage: usage + ", such as 2027-06-30, or 30d for 30 days from now"}
}

// StringSlice declares a repeatable string flag.
func StringSlice(name, usage string) Flag {
	return Flag{kind: kindStringSlice, name: name, usage: usage}
}

// Bool declares a flag without a value.
func Bool(name, usage string) Flag { return Flag{kind: kindBool, name: name, usage: usage} }

// Int declares an integer flag. Help omits a default of 0.
func Int(name, usage string, value int) Flag {
	return Flag{kind: kindInt, name: name, usage: usage, number: value}
}

// Uint64 declares an unsigned integer flag.
func Uint64(name, usage string) Flag { return Flag{kind: kindUint64, name: name, usage: usage} }

// Uint64Slice declares a repeatable unsigned integer flag.
func Uint64Slice(name, usage string) Flag {
	return Flag{kind: kindUint64Slice, name: name, usage: usage}
}

// Duration declares a flag for Session.Duration. If the server chooses the default, declare a
// String and read it with Session.Milliseconds.
func Duration(name, usage string, value time.Duration) Flag {
	return Flag{kind: kindDuration, name: name, usage: usage, duration: value}
}

// Alias sets other names for the flag.
func (f Flag) Alias(names ...string) Flag { f.aliases = names; return f }

// Env sets the environment variables that supply the value when the flag is omitted.
func (f Flag) Env(names ...string) Flag { f.env = names; return f }

// SessionEnv documents variables that the Session reads, ranking them against the saved context.
func (f Flag) SessionEnv(names ...string) Flag { f.sessionEnv = names; return f }

// Default sets the value of an omitted String, Text or Enum flag.
func (f Flag) Default(value string) Flag { f.value = value; return f }

// DefaultText describes a default that the command or the server chooses.
func (f Flag) DefaultText(text string) Flag { f.defaultText = text; return f }

// Required makes an omitted or empty flag a usage error.
func (f Flag) Required() Flag { f.required = true; return f }

// Hidden omits the flag from help and completion.
func (f Flag) Hidden() Flag { f.hidden = true; return f }

// Complete sets the source of the flag's shell completions.
func (f Flag) Complete(c Completer) Flag { f.complete = c; return f }

// Query makes Session.Filters send the value as the given query parameter.
func (f Flag) Query(parameter string) Flag { f.query = parameter; return f }

// Explain gives each value of an Enum its own line in help.
func (f Flag) Explain(meanings map[string]string) Flag { f.meanings = meanings; return f }

// Synonyms maps other names to the values of an Enum.
func (f Flag) Synonyms(values map[string]string) Flag { f.synonyms = values; return f }

// Lenient passes unknown values of an Enum on, for the command or the server to validate.
func (f Flag) Lenient() Flag { f.lenient = true; return f }

// ResemblesArguments marks a flag whose values look like the command's arguments. A wildcard after it would
// turn all but the first match into arguments, so it may be followed by an argument only if that is the only one.
func (f Flag) ResemblesArguments() Flag { f.resemblesArguments = true; return f }

// IsLikeArguments reports whether the flag was marked with ResemblesArguments.
func (f Flag) IsLikeArguments() bool { return f.resemblesArguments }

// Names returns the flag's name, followed by its aliases.
func (f Flag) Names() []string { return append([]string{f.name}, f.aliases...) }

// TakesValue reports whether a value follows the flag.
func (f Flag) TakesValue() bool { return f.kind != kindBool }

// IsHidden reports whether help and completion omit the flag.
func (f Flag) IsHidden() bool { return f.hidden }

// IsRepeatable reports whether the flag collects several values.
func (f Flag) IsRepeatable() bool {
	return f.selector || f.kind == kindStringSlice || f.kind == kindUint64Slice
}

// IsRequired reports whether the flag must be given.
func (f Flag) IsRequired() bool { return f.required }

// Values returns the values of an Enum.
func (f Flag) Values() []string { return f.values }

// Completions returns the values that a shell offers for the flag.
func (f Flag) Completions() []string {
	if f.complete != nil {
		return f.complete()
	}
	return f.values
}

// Synopsis returns the flag as it is typed, such as "--file, -f FILE".
func (f Flag) Synopsis() string {
	names := f.Names()
	for i, name := range names {
		names[i] = strings.Repeat("-", min(len(name), 2)) + name
	}
	text := strings.Join(names, ", ")
	if f.TakesValue() {
		_, rest, _ := strings.Cut(f.usage, "`")
		placeholder, _, _ := strings.Cut(rest, "`")
		text += " " + cmp.Or(placeholder, "VALUE")
	}
	return text
}

// PipedSynopsis is like Synopsis, but marks a repeatable flag with "value ...". Programs that
// parse help rely on the mark, because global options are listed without their description.
func (f Flag) PipedSynopsis() string {
	text := f.Synopsis()
	if !f.IsRepeatable() {
		return text
	}
	return text[:strings.LastIndex(text, " ")+1] + "value ..."
}

// Help returns Usage followed by Defaults.
func (f Flag) Help() string { return strings.TrimSpace(f.Usage() + " " + f.Defaults()) }

// Usage returns the flag's description, with its values and any default that is described in words.
func (f Flag) Usage() string {
	text := strings.ReplaceAll(f.usage, "`", "")
	if f.kind == kindEnum && f.meanings == nil {
		text += ": " + strings.Join(f.values, ", ")
	}
	if f.required {
		text += " (required)"
	}
	if f.IsRepeatable() {
		text += " (repeatable)"
	}
	if f.defaultText != "" && f.literalDefault() == "" {
		text += " (default: " + f.defaultText + ")"
	}
	return text
}

// Defaults returns the flag's literal default and its environment variables, or "".
func (f Flag) Defaults() string {
	var parts []string
	if value := f.literalDefault(); value != "" {
		parts = append(parts, "(default: "+value+")")
	}
	if env := slices.Concat(f.env, f.sessionEnv); len(env) > 0 {
		parts = append(parts, "[$"+strings.Join(env, ", $")+"]")
	}
	return strings.Join(parts, " ")
}

// Terms returns the values that Explain described, which Help leaves out.
func (f Flag) Terms() []Term {
	if f.meanings == nil {
		return nil
	}
	terms := make([]Term, len(f.values))
	for i, value := range f.values {
		terms[i] = Term{value, f.meanings[value]}
	}
	return terms
}

func (f Flag) literalDefault() string {
	switch {
	case f.value != "":
		return strconv.Quote(f.value)
	case f.number != 0:
		return strconv.Itoa(f.number)
	case f.duration != 0:
		return f.duration.String()
	case strings.IndexAny(f.defaultText, "0123456789") == 0 && !strings.Contains(f.defaultText, " "):
		return f.defaultText // a number or a duration
	}
	return ""
}

func (f Flag) build() cli.Flag {
	// An empty variable counts as unset. urfave/cli would let it replace the default.
	f.env = slices.DeleteFunc(slices.Clone(f.env), func(name string) bool { return os.Getenv(name) == "" })
	if f.selector {
		return &cli.GenericFlag{Name: f.name, Aliases: f.aliases, EnvVars: f.env, Value: &selectorValue{flag: f}}
	}
	switch f.kind {
	case kindStringSlice:
		return &cli.StringSliceFlag{Name: f.name, Aliases: f.aliases, EnvVars: f.env}
	case kindBool:
		return &cli.BoolFlag{Name: f.name, Aliases: f.aliases, EnvVars: f.env}
	case kindInt:
		return &cli.IntFlag{Name: f.name, Aliases: f.aliases, EnvVars: f.env, Value: f.number}
	case kindUint64:
		return &cli.Uint64Flag{Name: f.name, Aliases: f.aliases, EnvVars: f.env}
	case kindUint64Slice:
		return &cli.Uint64SliceFlag{Name: f.name, Aliases: f.aliases, EnvVars: f.env}
	case kindDuration:
		d := duration(f.duration)
		return &cli.GenericFlag{Name: f.name, Aliases: f.aliases, EnvVars: f.env, Value: &d}
	default:
		return &cli.StringFlag{Name: f.name, Aliases: f.aliases, EnvVars: f.env, Value: f.value}
	}
}

// FindFlag returns the first flag with the given name or alias, or nil.
func FindFlag(flags []Flag, name string) *Flag {
	for i, f := range flags {
		if f.name == name || slices.Contains(f.aliases, name) {
			return &flags[i]
		}
	}
	return nil
}
