package main

import (
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

const differencesFile = "integration/compat/differences.toml"

//go:embed differences.toml
var differencesTOML string

// A difference is a failed line of a script or, if script is empty, an incompatible API change.
type difference struct {
	script  string // relative to cmd/chancery/testdata
	line    int
	message string
	log     string // the script's output before the failure
}

func (d difference) String() string {
	if d.script == "" {
		return d.message
	}
	return fmt.Sprintf("%s:%d: %s", d.script, d.line, d.message)
}

type kind string

const (
	corrected kind = "corrected"
	wording   kind = "wording"
	newerFile kind = "newer-file"
	// nowAccepted is a command line that was a usage error in the release.
	nowAccepted kind = "now-accepted"
	// saferDefault is a deliberate change of a default, for which the upgrade notes have a step.
	saferDefault kind = "safer-default"
)

var kinds = []kind{corrected, saferDefault, wording, newerFile, nowAccepted}

// An entry permits one difference. differences.toml describes the fields.
type entry struct {
	Passes  []pass
	Script  string
	Line    int
	Message string
	Kind    kind
	Reason  string
}

func parseEntries(text string) ([]entry, error) {
	var file struct{ Difference []entry }
	meta, err := toml.Decode(text, &file)
	if err != nil {
		return nil, err
	}
	if keys := meta.Undecoded(); len(keys) > 0 {
		return nil, fmt.Errorf("unknown keys %v", keys)
	}
	for i, e := range file.Difference {
		switch {
		case !slices.Contains(kinds, e.Kind):
			return nil, fmt.Errorf("entry %d: kind must be one of %q", i+1, kinds)
		case e.Kind == newerFile && !slices.Equal(e.Passes, []pass{passRaised}):
			return nil, fmt.Errorf("entry %d: kind %q is only for the pass %s", i+1, newerFile, passRaised)
		case len(e.Passes) == 0 || e.Message == "" || e.Reason == "":
			return nil, fmt.Errorf("entry %d needs passes, a message and a reason", i+1)
		case !slices.Equal(e.Passes, []pass{passAPI}) && (e.Script == "" || e.Line < 1):
			return nil, fmt.Errorf("entry %d needs a script and a line", i+1)
		}
	}
	return file.Difference, nil
}

func (e entry) matches(d difference) bool {
	if e.Script == "" {
		return d.script == "" && d.message == e.Message
	}
	// A script's message can contain ports and key IDs, which differ between runs.
	return d.script == e.Script && d.line == e.Line && strings.Contains(d.message, e.Message)
}

// An outcome is the result of one pass.
type outcome struct {
	scripts     map[string]bool // the scripts that ran
	differences []difference
	complete    bool // the whole pass ran, so an entry for any other script is stale
}

// check reports each difference without an entry, and each entry for p without a difference.
func (o outcome) check(p pass, listed []entry) error {
	listed = slices.DeleteFunc(slices.Clone(listed), func(e entry) bool { return !slices.Contains(e.Passes, p) })
	var errs []error
	for _, d := range o.differences {
		if !slices.ContainsFunc(listed, func(e entry) bool { return e.matches(d) }) {
			errs = append(errs, fmt.Errorf("%sunlisted difference: %s", d.log, d))
		}
	}
	for _, e := range listed {
		if (o.complete || o.scripts[e.Script]) && !slices.ContainsFunc(o.differences, e.matches) {
			errs = append(errs, fmt.Errorf("listed difference did not occur: %s", difference{script: e.Script, line: e.Line, message: e.Message}))
		}
	}
	return errors.Join(errs...)
}
