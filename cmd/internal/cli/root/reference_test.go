//go:build !clientonly && !windows

package root

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/cli/clustercmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var updateReference = flag.Bool("update-reference", false, "write docs/reference anew")

// referenceDir holds pages that are made from the code: `make reference`.
const referenceDir = "../../../../docs/reference"

// TestReference holds the pages of docs/reference against the code.
func TestReference(t *testing.T) {
	pages := map[string]string{
		"commands.md":      commandsPage(),
		"configuration.md": configurationPage(t),
		"settings.md":      settingsPage(),
		"key-policy.md":    policyPage(t),
		"profiles.md":      profilesPage(t),
		"roles.md":         rolesPage(),
		"errors.md":        errorsPage(),
		"events.md":        eventsPage(t),
		"metrics.md":       metricsPage(t),
		"ports.md":         portsPage(t),
	}
	for name, text := range pages {
		file := filepath.Join(referenceDir, name)
		text = strings.TrimRight(text, "\n") + "\n"
		if *updateReference {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if old, err := os.ReadFile(file); err != nil || string(old) != text {
			t.Errorf("%s is not what the code says (%v): run make reference", file, err)
		}
	}
}

// table writes a table of Markdown.
func markdownTable(b *strings.Builder, head []string, rows [][]string) {
	line := func(cells []string) {
		b.WriteString("|")
		for _, c := range cells {
			b.WriteString(" " + strings.TrimSpace(strings.ReplaceAll(strings.ReplaceAll(c, "|", `\|`), "\n", " ")) + " |")
		}
		b.WriteString("\n")
	}
	line(head)
	b.WriteString("|" + strings.Repeat("---|", len(head)) + "\n")
	for _, r := range rows {
		line(r)
	}
	b.WriteString("\n")
}

// code marks text as typed, "" as nothing.
func inCode(s string) string {
	if s == "" {
		return ""
	}
	return "`" + s + "`"
}

func commandsPage() string {
	var b strings.Builder
	root := newCmdRoot()
	b.WriteString("# Commands\n\n")
	writeParagraph(&b, "Options can appear before or after arguments. `chancery COMMAND --help` prints the same information as this page.")
	writeParagraph(&b, "An empty argument, option value or list item is a usage error, so that an unset variable cannot select a default. "+
		"The exceptions are `--comment`, `--cursor`, `--exec`, `events --from`, `recover --gone`, a token's `--label`, "+
		"a consumer's `--contact`, the free-text `--reason` of `node` commands, and options whose description mentions `''`. An empty environment variable counts as unset. "+
		"To pass a value that is also one of the command's options, use `=`, as in `--comment=--plan`.")
	var index [][]string
	for _, category := range cmdutil.Categories {
		var links []string
		for _, c := range root.Subcommands {
			if c.Category == category {
				links = append(links, fmt.Sprintf("[%s](#%[1]s)", c.Name))
			}
		}
		index = append(index, []string{string(category), strings.Join(links, ", ")})
	}
	markdownTable(&b, []string{"Category", "Commands"}, index)
	b.WriteString("## Global options\n\n")
	flagTable(&b, root.Flags)
	eachCommand(root.Subcommands, func(name string, c *cmdutil.Command) {
		if c.Hidden {
			return
		}
		if name == c.Name {
			fmt.Fprintf(&b, "## %s\n\n", name)
		}
		if name != c.Name || c.Runnable() {
			fmt.Fprintf(&b, "### `%s`\n\n", strings.TrimSpace("chancery "+name+" "+c.Args))
		}
		for _, paragraph := range paragraphs(sentence(c.Summary) + " " + strings.TrimSpace(c.Description)) {
			writeParagraph(&b, helpMarkdown(paragraph))
		}
		flagTable(&b, c.Flags)
		for _, example := range c.Examples {
			writeExample(&b, "    ", example)
		}
		if len(c.Examples) > 0 {
			b.WriteString("\n")
		}
	})
	return b.String()
}

func writeParagraph(b *strings.Builder, text string) {
	writeWrapped(b, "", text)
	b.WriteString("\n")
}

var helpCode = regexp.MustCompile(`'(chancery\s[^']*)'|(--[a-z][a-z0-9=-]*|\$[A-Z_]+)`)

// helpMarkdown formats the commands, flags and variables in help text as code.
func helpMarkdown(text string) string { return helpCode.ReplaceAllString(text, "`$1$2`") }

func flagTable(b *strings.Builder, flags []cmdutil.Flag) {
	var rows [][]string
	for _, f := range visibleFlags(flags) {
		text := helpMarkdown(f.Help())
		for _, term := range f.Terms() {
			text += "<br>" + inCode(term.Name) + ": " + helpMarkdown(term.Text)
		}
		rows = append(rows, []string{inCode(f.Synopsis()), text})
	}
	if len(rows) > 0 {
		markdownTable(b, []string{"Option", "Description"}, rows)
	}
}

func settingsPage() string {
	var b strings.Builder
	writeParagraph(&b, "# Cluster settings")
	writeParagraph(&b, "Cluster settings are replicated and apply to every node. View them with `chancery cluster "+
		"show`, and change them with `chancery cluster set NAME=VALUE`.")
	var rows [][]string
	for _, s := range clustercmd.Settings() {
		rows = append(rows, []string{inCode(s.Name), sentence(helpMarkdown(s.Description)), s.Default})
	}
	markdownTable(&b, []string{"Setting", "Description", "Default"}, rows)
	writeParagraph(&b, "Write durations as `30s`, `5m`, `2h` or `90d`. To set a list of objects, put it in a JSON, "+
		"TOML or YAML file and run `chancery cluster set --file FILE`.")
	return b.String()
}

func policyPage(t *testing.T) string {
	var b strings.Builder
	writeParagraph(&b, "# Key policy")
	writeParagraph(&b, "A key's policy controls when the key rotates and what it may sign. View the policy with `chancery key policy "+
		"get NAME`. Set it by passing `--policy FILE` to `chancery key create` or `chancery key "+
		"policy set`.")
	purposes := []lifecycle.Purpose{lifecycle.ForToken, lifecycle.ForArtifact, lifecycle.ForCode, lifecycle.ForCertificate, lifecycle.ForSSH}
	head, defaults := []string{"Field", "Description"}, []map[string]any{}
	for _, p := range purposes {
		head = append(head, string(p))
		defaults = append(defaults, jsonFields(t, authority.DefaultPolicy(p, lifecycle.ES256)))
	}
	var rows [][]string
	for _, f := range documentedFields[lifecycle.Policy](t) {
		row := []string{inCode(f.name), f.text}
		for _, d := range defaults {
			row = append(row, defaultText(d[f.name]))
		}
		rows = append(rows, row)
	}
	markdownTable(&b, head, rows)
	writeParagraph(&b, "The last five columns show the defaults, which depend on the key's `--purpose`. `assertion` keys have the same "+
		"defaults as `token` keys. Write durations as `24h` or `90d`.")
	return b.String()
}

func profilesPage(t *testing.T) string {
	var b strings.Builder
	writeParagraph(&b, "# Certificate profiles")
	writeParagraph(&b, "A profile defines a certificate's key types, usages and lifetime, and which names each "+
		"principal may request. View one with `chancery profile show NAME`. Create or replace one "+
		"with `chancery profile set NAME --file FILE`.")
	writeParagraph(&b, "## Fields")
	markdownTable(&b, []string{"Field", "Description"}, profileFieldRows(t))
	b.WriteString("## Built-in profiles\n\n")
	var rows [][]string
	for _, name := range pki.Builtins() {
		p := pki.Builtin(name).Terms
		rows = append(rows, []string{inCode(name), strings.Join(p.ExtendedUsage, ", "), p.DefaultValidity.String(), p.MaxValidity.String(), strings.Join(p.Keys, ", ")})
	}
	markdownTable(&b, []string{"Profile", "Extended usage", "Default lifetime", "Maximum lifetime", "Key types"}, rows)
	b.WriteString(profileSections)
	writeUnstoredSection(&b)
	return b.String()
}

func rolesPage() string {
	var b strings.Builder
	writeParagraph(&b, "# Roles and permissions")
	writeParagraph(&b, "A principal (a user or service) can do only what one of its roles allows. "+
		"By default, a role gives access to all keys. To limit a role to keys with matching names, "+
		"add a pattern, as in `signer:ci-*`. To check your own permissions, use `chancery auth "+
		"can-i`.")
	head := []string{"Command", "Permission"}
	for _, r := range lifecycle.Roles {
		head = append(head, string(r))
	}
	var rows [][]string
	for _, v := range access.Table {
		if len(v.Words) == 0 || v.Right == "" {
			continue
		}
		row := []string{inCode(strings.Join(v.Words, "`, `")), inCode(string(v.Right))}
		may := whoMay(v.Right)
		own := whoMay(v.Own)
		for _, r := range lifecycle.Roles {
			switch {
			case slices.Contains(may, string(r)):
				row = append(row, "yes")
			case v.Own != "" && slices.Contains(own, string(r)):
				row = append(row, "own")
			default:
				row = append(row, "")
			}
		}
		rows = append(rows, row)
	}
	markdownTable(&b, head, rows)
	writeParagraph(&b, "*own* means that callers can run the command only on their own tokens, "+
		"certificates or requests. Even if a role permits a change, the change may require [approval](../guides/approvals.md).")
	writeParagraph(&b, "To make a change with `apply`, you also need permission to run the equivalent command, such as `key create` for a new key.")
	b.WriteString("## Roles limited to a key pattern\n\n" +
		"| Action | What you need |\n" +
		"|---|---|\n" +
		"| View issuers, certificates or registered verifiers | You need `cert.read` for issuers and certificates, and `consumer.read` for verifiers. If you have the permission on at least one key, you see them all, whatever your key pattern is. |\n" +
		"| Create a key that gets a certificate from a CA (`key create --issuer`) | You need `key.create` on both the new key and the CA. |\n" +
		"| Create or import a shared key, or convert a key to a shared key | You need `key.custody` on the key. If a CA in the cluster certifies the key, you need `key.custody` on that CA too. |\n" +
		"| Run `key adopt` or `issuer create --object` | You need the `admin` role without a key pattern, because these commands can use any existing key in the HSM. |\n" +
		"| Create an intermediate CA, or change its subject, name constraints, path length or lifetime | You need `issuer.write` on both that CA and its parent. |\n" +
		"| Move a CA to a new parent, or cross-sign a root | You need `issuer.write` on both CAs: the one that signs and the one that gets the new certificate. |\n" +
		"| Issue a [subordinate CA certificate](profiles.md#subordinate-cas) | You need both `key.sign` and `cert.issue_ca` on the issuer. Only admins have `cert.issue_ca`. |\n" +
		"| Enable or change an issuer's ACME challenges | You need `issuer.write` on the issuer, and `token.write` from a role without a key pattern. |\n" +
		"| Set `publish` in the policy of a JWT key whose `issuer` is an `https` URL | Keys whose `issuer` URLs have the same path are published in one JWKS. You need `key.policy` on every key in that JWKS, because their verifiers will trust your key too. |\n")
	return b.String()
}

func errorsPage() string {
	var b strings.Builder
	b.WriteString("# Exit codes and error codes\n\n## Exit codes\n\n")
	var rows [][]string
	for code, meaning := range exitMeanings {
		rows = append(rows, []string{fmt.Sprint(code), meaning})
	}
	markdownTable(&b, []string{"Exit code", "Meaning"}, rows)
	writeParagraph(&b, "`chancery auth can-i` exits with 1 if permission is denied. `chancery status --check` "+
		"follows the Nagios plugin convention:")
	markdownTable(&b, []string{"Exit code", "Meaning"}, [][]string{{"0", "no problems"}, {"1", "warnings"}, {"2", "critical problems"}, {"3", "no node responded, or a usage error"}})
	writeParagraph(&b, "`chancery server` has additional exit codes. Its last log line gives the cause and the next "+
		"step.")
	markdownTable(&b, []string{"Exit code", "Cause", "Restarted by systemd"}, [][]string{
		{fmt.Sprint(fsm.ExitStorage), "The disk failed or stopped responding. If the node's configuration sets `keystore.protect_identity`, the cause can also be an unavailable key store.", "yes"},
		{fmt.Sprint(cmdutil.ExitLocked), "The HSM rejected the PIN. Correct the PIN before you restart the node, because repeated failures can lock the HSM.", "no"},
		{fmt.Sprint(fsm.ExitUntrusted), "The node's data differs from that of the other nodes, the node cannot restore the leader's snapshots, or it was removed from the cluster.", "no"}})
	writeParagraph(&b, "## Error codes")
	writeParagraph(&b, "Every API error has a `code` field. With `-o json`, the command line prints the same field. If an error is retryable, the same "+
		"request may succeed later.")
	rows = nil
	for _, c := range wire.Codes {
		retryable := ""
		if c.Retryable {
			retryable = "yes"
		}
		rows = append(rows, []string{inCode(string(c.Code)), fmt.Sprint(c.Status), fmt.Sprint(cmdutil.DescribeError(wire.Errorf(c.Code, "x")).Exit), retryable, sentence(c.Meaning)})
	}
	markdownTable(&b, []string{"Code", "HTTP status", "Exit code", "Retryable", "Description"}, rows)
	return b.String()
}

// TestApprovalsPage: the page explains each verb that a rule can name, and no other.
func TestApprovalsPage(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/reference/approval-rules.md")
	if err != nil {
		t.Fatal(err)
	}
	var explained []string
	for line := range strings.Lines(string(text)) {
		if cell, ok := strings.CutPrefix(line, "| `"); ok {
			verb, _, _ := strings.Cut(cell, "`")
			explained = append(explained, verb)
		}
	}
	known := cmdutil.Strings(lifecycle.ApprovalVerbs)
	slices.Sort(explained)
	slices.Sort(known)
	if !slices.Equal(explained, known) {
		t.Errorf("explained are %v, and rules can name %v", explained, known)
	}
}
