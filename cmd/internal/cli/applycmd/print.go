package applycmd

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/manifest"
)

// maxInlineValues is the length up to which an old and a new value share a line.
const maxInlineValues = 80

const noChanges = "No changes: the cluster matches the file."

var symbols = map[manifest.Action]string{manifest.Create: "+", manifest.Update: "~", manifest.Delete: "-"}

func (r *run) printsText() bool {
	return r.s.Format == output.FormatTable || r.s.Format == output.FormatWide
}

// describe formats a change with its fields, and with its status unless that is as expected.
func describe(c *manifest.Change, expected manifest.Status) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s %s\n", symbols[c.Action], c.Action, c.Object())
	for _, f := range c.Fields {
		switch before, after := f.Values(); {
		case c.Action == manifest.Create:
			fmt.Fprintf(&b, "    %s = %s\n", f.Field, after)
		case len(before)+len(after) > maxInlineValues:
			fmt.Fprintf(&b, "    %s:\n      old: %s\n      new: %s\n", f.Field, before, after)
		default:
			fmt.Fprintf(&b, "    %s: %s -> %s\n", f.Field, before, after)
		}
	}
	if c.Status != expected {
		fmt.Fprintf(&b, "  %s\n", strings.TrimSuffix(statusText(c.Status)+": "+c.Detail, ": "))
	}
	return b.String()
}

func statusText(s manifest.Status) string { return strings.ReplaceAll(string(s), "_", " ") }

func (r *run) printPlan() error {
	actions := map[manifest.Action]int{}
	for _, c := range r.plan.Changes {
		if err := r.printChange(c, manifest.Planned); err != nil {
			return err
		}
		actions[c.Action]++
	}
	sentence := fmt.Sprintf("Plan: %d to create, %d to update, %d to delete. Nothing was changed.",
		actions[manifest.Create], actions[manifest.Update], actions[manifest.Delete])
	return r.print(sentence, &output.Summary{Sentence: sentence})
}

func (r *run) printChange(c *manifest.Change, expected manifest.Status) error {
	if !r.printsText() {
		return nil
	}
	return r.s.Print(output.View{Text: describe(c, expected)})
}

func (r *run) printResult() error {
	statuses := map[manifest.Status]int{}
	for _, c := range r.plan.Changes {
		statuses[c.Status]++
	}
	all := output.Count(len(r.plan.Changes), "change")
	applied := fmt.Sprintf("%d of %s", statuses[manifest.Applied], all)
	summary := r.s.Summary(applied)
	switch {
	case statuses[manifest.Applied] == len(r.plan.Changes):
		summary = r.s.Summary(all)
	case statuses[manifest.Pending] > 0:
		summary.Status = output.Waiting
	default:
		summary.Status = output.Warning
	}
	return r.print("Applied "+applied+".", summary)
}

// print prints the last line or the summary for people, or the whole plan in the other formats.
func (r *run) print(lastLine string, summary *output.Summary) error {
	v := output.View{Value: r.plan, Text: "\n" + lastLine + "\n", Summary: summary, Header: []string{"OBJECT", "ACTION", "STATUS", "DETAIL"}}
	if len(r.plan.Changes) == 0 {
		v.Text, v.Summary = noChanges+"\n", &output.Summary{Status: output.Done, Sentence: noChanges}
	}
	for _, c := range r.plan.Changes {
		v.AddRow(c.Object(), c.Object(), string(c.Action), string(c.Status), c.Detail)
	}
	err := r.s.Print(v)
	for _, w := range r.plan.Warnings {
		r.s.Notef("warning: %s", w)
	}
	return err
}
