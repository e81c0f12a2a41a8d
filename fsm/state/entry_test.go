package state_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

var updateReference = flag.Bool("update-reference", false, "rewrite docs/reference/authorization.md")

func TestDeclarationsAreComplete(t *testing.T) {
	coversAllKeys := map[command.Kind]bool{} // TestSignedCommandsRequirePermissions verifies the grants
	for _, c := range permissionCases(newPopulated(t)) {
		if strings.HasSuffix(c.grants, ":*") {
			coversAllKeys[c.body.Kind()] = true
		}
	}
	for _, body := range everyCommand() {
		kind, d := body.Kind(), state.DeclarationOf(body.Kind())
		if !d.HasHandler {
			t.Errorf("%s has no handler: declare entries[command.Kind%[1]s] with apply", kind)
			continue
		}
		if len(d.Classes) == 0 {
			t.Errorf("%s declares no proof: add permission, authors, voters, schedule or free", kind)
		}
		if d.LacksNodeBase {
			t.Errorf("%s declares authors without a nodeBase", kind)
		}
		switch signed := hasStatement(body); {
		case signed && d.Permission == "":
			t.Errorf("callers can sign %s, but it declares no permission", kind)
		case !signed && d.Permission != "":
			t.Errorf("%s declares a permission, but its type has neither an intent nor a statement method", kind)
		case signed:
			if (d.BaseTable != "") == (d.NoBase != "") {
				t.Errorf("%s must declare either a base, or in noBase why a delayed signature is harmless", kind)
			}
			if d.HasReferences == (d.NoReferences != "") && !coversAllKeys[kind] {
				t.Errorf("%s must declare either references, or in noReferences why it needs no further permission", kind)
			}
			if _, tested := staleCases[kind]; d.BaseTable != "" && !tested {
				t.Errorf("%s declares a base: add it to staleCases", kind)
			}
		}
	}
}

const authorizationIntro = `# Authorization of Raft log entries

Every node checks an entry against this table before it applies the entry. The table is for security
reviewers. To find out who may run a CLI command, see [Roles and permissions](roles.md). The commands
are described in [File formats](../../fsm/FORMATS.md).

- **Proof** is the signature that the entry needs with [signed changes](signed-changes.md). If two
  are listed, a principal's request needs the caller's, and the cluster's own needs the other.
  "Schedule" means that a signed policy or order must make the step due. For the commands marked \*,
  the content selects the proof, and a form that only removes trust may need none.
- **Permission** is what a caller who signs the entry must have. "And others" means that the command
  can also need permissions on the keys or issuers that it refers to.
- **Base** is the table of the row whose next change voids the caller's signature. "Content" means
  that the signature and any approvals also cover the values that the command replaces. "Selection"
  means that the signature covers [what the command applies to](signed-changes.md#values-from-a-node).
- **Approval** is the verb of the [approval rule](../guides/approvals.md#approval-rules) that can apply. Some forms of a
  command need no approval, such as a change that only narrows a policy.

| Command | Proof | Permission | Base | Approval | Can remove trust |
|---|---|---|---|---|---|
`

var proofNames = map[state.Class]string{state.ClassCaller: "caller", state.ClassNode: "node", state.ClassVoters: "voters",
	state.ClassSchedule: "schedule", state.ClassFree: "none"}

func authorizationRow(kind command.Kind, verbs []string) string {
	d := state.DeclarationOf(kind)
	var proofs, base []string
	for _, c := range d.Classes {
		proofs = append(proofs, proofNames[c])
	}
	proof, permission, withdraws := strings.Join(proofs, ", "), "", ""
	if d.ByContent {
		proof += ` \*`
	}
	if d.Permission != "" {
		permission = "`" + string(d.Permission) + "`"
	}
	if d.HasReferences {
		permission += " and others"
	}
	if d.BaseTable != "" {
		base = append(base, "`"+string(d.BaseTable)+"`")
	}
	if d.Replaces {
		base = append(base, "content")
	}
	if d.Covers && !d.Replaces {
		base = append(base, "selection")
	}
	if d.NoBase != "" {
		base = append(base, "no row: "+d.NoBase)
	}
	if d.MayWithdraw {
		withdraws = "yes"
	}
	slices.Sort(verbs)
	return fmt.Sprintf("| `%s` | %s | %s | %s | %s | %s |\n", kind, proof, permission, strings.Join(base, ", "), strings.Join(slices.Compact(verbs), ", "), withdraws)
}

// TestAuthorizationReference generates the page that the tests of authority/access compare with the
// permissions of the routes.
func TestAuthorizationReference(t *testing.T) {
	verbs := map[command.Kind][]string{}
	for _, c := range permissionCases(newPopulated(t)) {
		verb, _, _, ok := command.IntentOf(c.body)
		if !ok {
			continue
		}
		verbs[c.body.Kind()] = append(verbs[c.body.Kind()], "`"+string(verb)+"`")
	}
	page := authorizationIntro
	for _, body := range everyCommand() {
		page += authorizationRow(body.Kind(), verbs[body.Kind()])
	}
	const file = "../../docs/reference/authorization.md"
	if *updateReference {
		if err := os.WriteFile(file, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if old, err := os.ReadFile(file); err != nil || string(old) != page {
		t.Errorf("%s is outdated (%v): run make reference", file, err)
	}
}
