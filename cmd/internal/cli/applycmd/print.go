package applycmd

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/manifest"
)

// maxInlineValues is the length up to which an old and a new value share a line.
const maxInlineValues = 80

const noChanges = "No changes: the cluster matches the file.\n"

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
	var b strings.Builder
	actions := map[manifest.Action]int{}
	for _, c := range r.plan.Changes {
		b.WriteString(describe(c, manifest.Planned))
		actions[c.Action]++
	}
	fmt.Fprintf(&b, "\nPlan: %d to create, %d to update, %d to delete. Nothing was changed.\n",
		actions[manifest.Create], actions[manifest.Update], actions[manifest.Delete])
	return r.print(b.String())
}

func (r *run) printProgress(c *manifest.Change) error {
	if !r.printsText() {
		return nil
	}
	return r.s.Print(output.View{Text: describe(c, manifest.Applied)})
}

func (r *run) printResult() error {
	applied := 0
	for _, c := range r.plan.Changes {
		if c.Status == manifest.Applied {
			applied++
		}
	}
	return r.print(fmt.Sprintf("\nApplied %d of %s.\n", applied, count(len(r.plan.Changes), "change")))
}

// print prints text for people, or the whole plan in the other formats.
func (r *run) print(text string) error {
	v := output.View{Value: r.plan, Text: text, Header: []string{"OBJECT", "ACTION", "STATUS", "DETAIL"}}
	if len(r.plan.Changes) == 0 {
		v.Text = noChanges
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

func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
