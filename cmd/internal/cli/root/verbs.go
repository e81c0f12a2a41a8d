package root

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
)

// keyVerbRow describes what a command does to a version. The states come from the transition
// table and the roles from the access rules, so the text always matches the behaviour.
type keyVerbRow struct {
	Verb       string   `json:"verb"`
	From       []string `json:"from"`
	State      string   `json:"state"`
	InJWKS     string   `json:"in_jwks"`
	MaySign    string   `json:"may_sign"`
	Fenced     string   `json:"fenced"` // whether the command waits until no node signs any more
	Reversible string   `json:"reversible"`
	WhoMay     []string `json:"who_may"`
}

// verbRows lists the verbs in the order of a key's life.
func verbRows() []keyVerbRow {
	rows := []keyVerbRow{
		{Verb: "create", State: lifecycle.PreActivation.String() + ", then " + lifecycle.Active.String(), InJWKS: "yes", MaySign: "once active", Fenced: "no", Reversible: "no: names are never reused", WhoMay: whoMay(permission.KeyCreate)},
		{Verb: "replace --emergency", State: lifecycle.PreActivation.String() + ", then immediately " + lifecycle.Active.String() + " (the new version); old versions are revoked", InJWKS: "the new version, immediately", MaySign: "as soon as one node has a key pair", Fenced: "yes, for the old versions", Reversible: "no", WhoMay: whoMay(permission.KeyReplace)},
		{Verb: "rotate", State: lifecycle.PreActivation.String() + " (the new version)", InJWKS: "yes, before it signs", MaySign: "not until it is activated", Fenced: "no", Reversible: "yes: rotation rollback, before it is activated", WhoMay: whoMay(permission.KeyRotate)},
	}
	for _, r := range []struct {
		name       string
		verb       lifecycle.Verb
		jwks       string
		reversible string
		access     permission.Verb
	}{
		{"activate", lifecycle.Activate, "yes; the old version stays", "no: rotate again", permission.KeyActivate},
		{"suspend", lifecycle.Suspend, "yes", "yes: resume", permission.KeySuspend},
		{"resume", lifecycle.Resume, "as before", "yes: suspend", permission.KeyResume},
		{"deactivate", lifecycle.Deactivate, "until the verify window ends", "no: rotate", permission.KeyDeactivate},
		{"revoke, not for a compromise", lifecycle.Retire, "until the verify window ends; no with --distrust", "no: rotate", permission.KeyRevoke},
		{"revoke for a compromise", lifecycle.Compromise, "no, immediately", "no, never", permission.KeyRevoke},
		{"revoke certificateHold", lifecycle.Suspend, "yes", "yes: resume", permission.KeyRevoke},
		{"destroy", lifecycle.Destroy, "no", "with --cancel until it begins", permission.KeyDestroy},
	} {
		from, to := reach(r.verb)
		rows = append(rows, keyVerbRow{Verb: r.name, From: from, State: strings.Join(to, " or "), InJWKS: r.jwks, MaySign: maySign(to), Fenced: fenced(r.verb, from, to), Reversible: r.reversible, WhoMay: whoMay(r.access)})
	}
	return rows
}

// fenced says whether the verb takes the right to sign away from some version. The command
// then waits until every node has stopped.
func fenced(verb lifecycle.Verb, from, to []string) string {
	active := lifecycle.Active.String()
	switch {
	case verb == lifecycle.Activate:
		return "for the previous version, with --wait fenced"
	case slices.Contains(from, active) && !slices.Contains(to, active):
		return "yes"
	}
	return "no"
}

// reach lists the states before and after a verb.
func reach(verb lifecycle.Verb) (from, to []string) {
	for _, s := range lifecycle.States {
		for _, before := range []lifecycle.State{lifecycle.PreActivation, lifecycle.Active, lifecycle.Deactivated} {
			next, ok := lifecycle.Next(s, verb, before)
			if !ok {
				continue
			}
			if !slices.Contains(from, s.String()) {
				from = append(from, s.String())
			}
			if !slices.Contains(to, next.String()) {
				to = append(to, next.String())
			}
		}
	}
	return from, to
}

func maySign(states []string) string {
	switch {
	case len(states) == 1 && states[0] == lifecycle.Active.String():
		return "yes"
	case slices.Contains(states, lifecycle.Active.String()):
		return "as before"
	}
	return "no"
}

// whoMay returns the roles that may use a verb. It asks the access rules about a principal of
// each role.
func whoMay(verb permission.Verb) []string {
	var out []string
	for _, r := range lifecycle.Roles {
		p := &lifecycle.Principal{Grants: []lifecycle.Grant{{Role: r, Keys: "*"}}}
		if access.Decide(p, verb, "key").Allowed {
			out = append(out, string(r))
		}
	}
	return out
}

func newCmdHelp() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "help",
		Category: cmdutil.CategoryOther,
		Summary:  "show help for a command or topic",
		Subcommands: []*cmdutil.Command{
			newCmdHelpAll(),
			newCmdHelpExamples(),
			newCmdHelpVerbs(),
			newCmdHelpExitCodes(),
			newCmdHelpRoles(),
		},
	}
}

func newCmdHelpVerbs() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "verbs",
		Summary:  "explain how each lifecycle command affects a key",
		Examples: []string{"chancery help verbs"},
		Run:      runHelpVerbs,
	}
}

func runHelpVerbs(s *cmdutil.Session) error {
	rows := verbRows()
	v := output.View{Value: rows, Header: []string{"VERB", "RESULTING STATE", "IN THE JWKS?", "MAY SIGN?", "FENCED?", "REVERSIBLE?", "WHO MAY", "FROM"}, Columns: 7}
	for _, r := range rows {
		v.AddRow(r.Verb, r.Verb, r.State, r.InJWKS, r.MaySign, r.Fenced, r.Reversible, strings.Join(r.WhoMay, ", "), output.OrDash(strings.Join(r.From, ", ")))
	}
	if s.Format == output.FormatTable {
		v.Text = verbsPage(rows)
	}
	return s.Print(v)
}

// verbsPage prints a block for each command, because the table is too wide for a terminal.
func verbsPage(rows []keyVerbRow) string {
	b := helpBuilder{width: helpWidth}
	b.WriteString("These commands change the state of a key version. For a table, add -o wide.\n")
	for _, r := range rows {
		fmt.Fprintf(&b, "\nkey %s\n", r.Verb)
		writeTerms(&b, helpIndent, []cmdutil.Term{
			{Name: "from state:", Text: output.OrDash(strings.Join(r.From, ", "))},
			{Name: "to state:", Text: r.State},
			{Name: "in the JWKS:", Text: r.InJWKS},
			{Name: "can sign:", Text: r.MaySign},
			{Name: "waits for signing to stop:", Text: r.Fenced},
			{Name: "reversible:", Text: r.Reversible},
			{Name: "roles:", Text: strings.Join(r.WhoMay, ", ")},
		})
	}
	return b.String()
}

func newCmdHelpExitCodes() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "exit-codes",
		Summary:  "explain the exit codes",
		Examples: []string{"chancery help exit-codes"},
		Run:      runHelpExitCodes,
	}
}

func runHelpExitCodes(s *cmdutil.Session) error {
	v := output.View{Header: []string{"CODE", "MEANING"}}
	codes := map[string]string{}
	for code, meaning := range exitMeanings {
		v.AddRow(fmt.Sprint(code), fmt.Sprint(code), meaning)
		codes[fmt.Sprint(code)] = meaning
	}
	v.Value = codes
	return s.Print(v)
}

// exitMeanings explains the exit codes, by code.
var exitMeanings = [...]string{
	cmdutil.ExitOK:          "success",
	cmdutil.ExitRefused:     "the request was rejected or the input is invalid",
	cmdutil.ExitUsage:       "usage error, such as an unknown flag or a missing argument",
	cmdutil.ExitUnavailable: "the cluster is unavailable, or the command timed out; the operation may still complete",
	cmdutil.ExitUnknown:     "the outcome is unknown; retry safely with the printed --request-id",
	cmdutil.ExitCheckFailed: "a verification or status check failed",
	cmdutil.ExitPending:     "the change is waiting for approval",
}
