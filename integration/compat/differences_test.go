package main

import (
	"reflect"
	"strings"
	"testing"
)

const exampleEntry = `[[difference]]
passes = ["new"]
script = "live/a.txtar"
line = 3
message = "ended with 5"
kind = "corrected"
reason = "The CRL was invalid."
`

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

func TestParseEntries(t *testing.T) {
	_, err := parseEntries(differencesTOML)
	wantError(t, err, "")
	for _, c := range []struct{ from, to, want string }{
		{"line =", "#", "needs a script and a line"},
		{"message =", "#", "a message"},
		{"reason =", "#", "a reason"},
		{"passes =", "#", "needs passes"},
		{"line =", "lines =", "unknown keys"},
		{"corrected", "deliberate", "kind must be"},
		{"corrected", "newer-file", "only for the pass raised"},
		{"new", "old", "unknown pass"},
	} {
		_, err := parseEntries(strings.Replace(exampleEntry, c.from, c.to, 1))
		wantError(t, err, c.want)
	}
}

func TestScriptResults(t *testing.T) {
	listed, err := parseEntries(exampleEntry)
	wantError(t, err, "")
	const (
		a, b    = "live/a.txtar", "live/b.txtar"
		passed  = `PASS\n`
		failure = `> code 0 x\nFAIL: testdata/live/a.txtar:3: [x] ended with 5, not 0\n`
	)
	result := func(script, log string) string { return `{"Script":"` + script + `","Log":"` + log + `"}` + "\n" }
	for name, c := range map[string]struct {
		pass     pass
		results  string
		required []string
		want     string
	}{
		"listed":         {passNew, result(a, failure) + result(b, passed), []string{a, b}, ""},
		"not selected":   {passNew, result(b, passed), nil, ""},
		"later line":     {passNew, result(a, failure+strings.Replace(failure, ":3:", ":30:", 1)), nil, "unlisted difference: live/a.txtar:30:"},
		"other message":  {passNew, result(a, strings.Replace(failure, "5", "2", 1)), nil, "unlisted"},
		"other script":   {passNew, result(b, failure), nil, "unlisted"},
		"other pass":     {passRaised, result(a, failure), nil, "unlisted"},
		"stale":          {passNew, result(a, passed), nil, "did not occur"},
		"unknown script": {passNew, result(b, passed), []string{b}, "did not occur"},
		"missing script": {passNew, result(a, failure), []string{a, b}, "live/b.txtar did not run"},
		"skipped":        {passNew, result(b, `> skip\n`), nil, "did not finish"},
		"no script":      {passNew, "", nil, "no script ran"},
	} {
		t.Run(name, func(t *testing.T) {
			o, err := parseResults(c.results, c.required)
			if err == nil {
				err = o.check(c.pass, listed)
			}
			wantError(t, err, c.want)
		})
	}
}

func TestAPIDifferences(t *testing.T) {
	got := apiDifferences(`- ./client.Latest: removed
- ./fsm/command.MaxFormat: value changed from 6 to 7
- ./fsm/fsmtest/memnet.New: removed
- package ` + module + `/integration/netlab: removed
- ./authority/attest.New: removed
- ./transport/wire/translate.Revoke: removed
- ./transport/wire.Key.Name: removed
`)
	want := []difference{{message: "./client.Latest: removed"}, {message: "./transport/wire.Key.Name: removed"}}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
	o := outcome{differences: got[:1], complete: true}
	for message, want := range map[string]string{"./client.Latest: removed": "", "removed": "unlisted"} {
		wantError(t, o.check(passAPI, []entry{{Passes: []pass{passAPI}, Message: message}}), want)
	}
}
