//go:build !clientonly && !windows

package root

import (
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

// codeList formats a comma-separated list as code. format, if not nil, is applied to each entry.
func codeList(list string, format func(string) string) string {
	entries := splitList(list)
	for i, entry := range entries {
		if format != nil {
			entry = format(entry)
		}
		entries[i] = inCode(entry)
	}
	return strings.Join(entries, ", ")
}

func withDashes(flag string) string { return strings.Repeat("-", min(len(flag), 2)) + flag }

func writeAliases(b *strings.Builder) {
	translations := func(table []translation, format func(string) string) (rows [][]string) {
		for _, t := range table {
			rows = append(rows, []string{codeList(t.from, format), codeList(t.to, nil)})
		}
		return rows
	}
	b.WriteString("## Aliases\n\n")
	writeParagraph(b, "An alias has the meaning, permissions and output of its main name. "+
		"Commands that revoke, remove or destroy have none, so `user revoke` is an error that suggests `principal revoke`.")

	b.WriteString("### Command aliases\n\n")
	writeParagraph(b, "A group of commands can be singular or plural, and can follow its verb: `keys list` and `list keys` mean `key list`. "+
		"So do the plural alone, and `get keys`.")
	markdownTable(b, []string{"Alias", "Group"}, translations(nounAliases, nil))
	markdownTable(b, []string{"Alias", "Verb, whichever the group has"}, translations(verbAliases, nil))
	markdownTable(b, []string{"Alias", "Command"}, translations(commandAliases, nil))

	b.WriteString("### Option aliases\n\n")
	writeParagraph(b, "An option's alias follows the command, and applies only if the command has no option of that name. "+
		"`--san` means `--dns`, `--ip`, `--uri` or `--email`, according to its value.")
	var rows [][]string
	for _, alias := range flagAliases {
		only := inCode(alias.command)
		if alias.except != "" {
			only = "commands other than " + inCode(alias.except)
		}
		rows = append(rows, []string{codeList(alias.from, withDashes), codeList(alias.to, withDashes), only})
	}
	markdownTable(b, []string{"Alias", "Option, whichever the command has", "Only for"}, rows)
	writeParagraph(b, "These options can supply a command's first argument, as in `sign --key ci`. "+
		"An option named after the group supplies NAME, as in `issuer show --issuer corp`.")
	markdownTable(b, []string{"Option", "Argument"}, translations(argumentAliases, withDashes))
	writeParagraph(b, "These commands also take an option's value as an argument, as in `sign ci app.tar`.")
	rows = nil
	for _, name := range output.SortedKeys(longForms) {
		rows = append(rows, []string{inCode(name), codeList(strings.ReplaceAll(longForms[name], " ", ", "), nil)})
	}
	markdownTable(b, []string{"Command", "Arguments, in order"}, rows)

	b.WriteString("### Commands with aliases\n\n")
	writeParagraph(b, "Aliases apply only to these commands, and not together with any of "+codeList(strings.Join(removingFlags, ", "), withDashes)+":")
	writeParagraph(b, codeList(strings.Join(commandsWithAliases, ", "), nil)+".")
}
