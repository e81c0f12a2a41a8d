package operation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Print prints the result of the running command's change.
func Print(s *cmdutil.Session, op *wire.Operation) error { return s.Print(Result(s, op)) }

// Result is View with a summary that is built from the running command's Sentence.
func Result(s *cmdutil.Session, op *wire.Operation) output.View {
	v := View(op)
	v.Summary = Summarize(s.Sentence, cmp.Or(s.Object, s.Arg(0), op.Key, op.Subject), op)
	return v
}

// ResultWith is Result for a command that adds to the summary.
func ResultWith(s *cmdutil.Session, op *wire.Operation, amend func(*output.Summary, *wire.Operation)) output.View {
	v := Result(s, op)
	if s.IsText() {
		amend(v.Summary, op)
	}
	return v
}

// Summarize states how far a change to the named object has come, and claims nothing beyond that.
func Summarize(sentence cmdutil.Sentence, name string, op *wire.Operation) *output.Summary {
	if sentence == "" {
		sentence, name = "Applied {name}", changeName(op)
	}
	sentence = sentence.WithVersions(versionsPhrase(op.Versions))
	sum := &output.Summary{}
	switch {
	case op.Plan:
		sum.Sentence = "Would " + sentence.Infinitive(name) + ". Nothing was changed."
		addPlan(sum, op)
	case op.Error != nil:
		sum.Status, sum.Sentence = output.Failed, "Did not "+sentence.Infinitive(name)+"."
		sum.RequestID = op.RequestID
	case op.Status == wire.PendingApproval:
		sum.Status = output.Waiting
		sum.Sentence = "The request to " + sentence.Infinitive(name) + " " + approvalPhrase(op) + "."
		sum.RequestID = op.RequestID
	case !op.Has(wire.Committed):
		sum.Status, sum.Sentence = output.Waiting, "The request to "+sentence.Infinitive(name)+" has not taken effect."
		sum.RequestID = op.RequestID
	default:
		sum.Status, sum.Sentence = output.Done, sentence.Past(name)
		addStages(sum, op)
	}
	addConsequences(sum, op)
	return sum
}

// summarizeWait states whether an earlier change has reached a level.
func summarizeWait(op *wire.Operation, level string) *output.Summary {
	sum := &output.Summary{Status: output.Waiting, RequestID: op.RequestID}
	subject := "The request (" + changeName(op) + ")"
	switch {
	case op.Error != nil:
		sum.Status, sum.Sentence = output.Failed, subject+" was refused."
	case op.Status == wire.PendingApproval:
		sum.Sentence = subject + " " + approvalPhrase(op) + "."
	case op.Has(level):
		sum.Status, sum.Sentence = output.Done, fmt.Sprintf("%s is %s: %s.", subject, level, levelMeanings[level])
		addFence(sum, op)
	default:
		sum.Sentence = fmt.Sprintf("%s is %s, but not %s.", subject, output.OrDash(op.Reached), level)
		if op.Complete && op.Fenced == nil && (level == wire.Fenced || level == wire.Settled) {
			sum.Status, sum.Sentence = output.Done, subject+" is complete."
		}
		addFence(sum, op)
	}
	addConsequences(sum, op)
	return sum
}

func changeName(op *wire.Operation) string { return strings.TrimSpace(op.Verb + " " + about(op)) }

func versionsPhrase(versions []uint64) string {
	if len(versions) == 0 {
		return "a version"
	}
	const most = 5
	if len(versions) > most {
		return output.Count(len(versions), "version")
	}
	numbers := make([]string, len(versions))
	for i, v := range versions {
		numbers[i] = output.Number(v)
	}
	return output.Plural(len(versions), "version ", "versions ") + output.List(numbers)
}

func approvalPhrase(op *wire.Operation) string {
	switch missing := op.Needs - op.Standing(); {
	case missing <= 0:
		return "is approved, but has not been applied"
	case op.Standing() > 0:
		return "is waiting for " + output.Count(missing, "more approval")
	default:
		return "is waiting for " + output.Count(missing, "approval")
	}
}

func addPlan(sum *output.Summary, op *wire.Operation) {
	label := "Effects"
	for _, effect := range op.Effects {
		sum.AddField(label, readableEffect(effect))
		label = ""
	}
	if op.Fenced != nil && op.Fenced.WithinMS > 0 {
		sum.AddField("Enforced", "by every node "+FormatLevel(op.Fenced))
	}
	var affected output.View
	radiusPairs(&affected, op)
	sum.AddRows(affected)
	if op.NeedsApproval {
		sum.Warn("the change would wait for approval")
	}
}

// addStages qualifies the sentence of a committed change with the levels that follow.
func addStages(sum *output.Summary, op *wire.Operation) {
	if op.Reason != "" || strings.Contains(op.Verb, "revoke") {
		sum.RequestID = op.RequestID
	}
	addFence(sum, op)
	switch {
	case op.Active == nil:
	case op.NewVersion != 0 && op.Has(wire.Activated) && !op.AwaitsCertificate:
		sum.AddSentence(SignsNow(op.NewVersion))
	case op.NewVersion != 0:
		sum.Status = output.Waiting
		sum.AddSentence(fmt.Sprintf("Version %d does not sign yet.", op.NewVersion))
	case !op.Has(wire.Activated):
		sum.AddSentence(NotSigningYet)
	}
	switch {
	case op.Has(wire.Destroyed):
		sum.AddSentence("The private keys are erased.")
	case op.Destroyed != nil && op.Destroyed.By.Time().After(time.Now()):
		sum.AddSentence("The private keys will be erased " + output.Relative(op.Destroyed.By.Time()) + ".")
	case op.Destroyed != nil:
		sum.AddSentence("The private keys are not erased yet.")
	}
	if op.AwaitsCRL() {
		sum.Status = output.Waiting
		sum.AddSentence("The change is not on a CRL yet.")
	}
}

// SignsNow returns the sentence about a replacement that is active.
func SignsNow(version uint64) string { return fmt.Sprintf("Version %d signs now.", version) }

// NotSigningYet ends the sentence of a new version that is not active. A command that knows the
// reason replaces it.
const NotSigningYet = "It does not sign yet."

// addFence reports the nodes that did not confirm a change that stops signing or removes a permission.
func addFence(sum *output.Summary, op *wire.Operation) {
	if op.Fenced != nil && !op.Has(wire.Fenced) {
		sum.Status = output.Waiting
		sum.Warn(unfencedText(op))
	}
	var unreachable []string
	for _, n := range op.Nodes {
		if n.Outcome == wire.LeaseExpired {
			unreachable = append(unreachable, n.Node)
		}
		if i := n.Instance; i != nil && !i.MaySign && i.Why != "" {
			sum.Warn(n.Node + ": " + newPairText(i))
		}
	}
	if len(unreachable) > 0 {
		sum.Warn(output.List(unreachable) + " did not respond, and cannot sign without applying this change first.")
	}
}

func unfencedText(op *wire.Operation) string {
	var nodes []string
	for _, n := range op.Missing() {
		nodes = append(nodes, n.Node)
	}
	text := "The cluster has not confirmed yet that every node enforces it."
	if len(nodes) > 0 {
		text = output.List(nodes) + " may not enforce it yet."
	}
	if by := op.Fenced.By.Time(); by.After(time.Now().Add(time.Second)) {
		text += " All nodes should do so " + output.Relative(by) + "."
	}
	return text
}

// addConsequences adds the warnings and the next command.
func addConsequences(sum *output.Summary, op *wire.Operation) {
	var lost output.View
	AddLoss(&lost, op.Loss)
	sum.AddRows(lost)
	if op.Blocked != nil {
		sum.Warn(op.Blocked.Message)
	}
	addVerifiers(sum, op)
	sum.Warn(op.Warnings...)
	if op.Status == wire.PendingApproval && op.Blocked == nil {
		sum.Next = approvalStep(op)
		return
	}
	addNext(sum, op)
}

func approvalStep(op *wire.Operation) output.Step {
	return output.Step{Label: "Approvers run", Command: "chancery proposal approve " + op.Proposal}
}

func addVerifiers(sum *output.Summary, op *wire.Operation) {
	total := 0
	for _, n := range op.Verifiers {
		total += n
	}
	some := func(n int, one, many string) string {
		return fmt.Sprintf("%d of %s %s", n, output.Count(total, "registered machine"), output.Plural(n, one, many))
	}
	if n := op.Verifiers[lifecycle.VerifierTrusts]; n > 0 {
		sum.Warn(some(n, "still accepts it.", "still accept it."))
	}
	if n := op.Verifiers[lifecycle.VerifierSilent]; n > 0 {
		sum.Warn(some(n, "has", "have") + " no conclusive report, and may still accept it.")
	}
	if n := op.Verifiers[lifecycle.VerifierExcused]; n > 0 {
		sum.Warn(some(n, "was", "were") + " retired before loading the change.")
	}
	if n := op.Verifiers[lifecycle.VerifierLoaded]; n > 0 {
		sum.Note(some(n, "has the new files, but its running service was", "have the new files, but their running services were") + " not tested.")
	}
	if n := op.Verifiers[lifecycle.VerifierTested]; n > 0 {
		sum.Note(some(n, "has", "have") + " rejected it in a test.")
	}
	var consumers []string
	for _, c := range op.StillTrusting {
		if c.Owner == "" {
			consumers = append(consumers, c.Name)
		} else {
			consumers = append(consumers, c.Name+" ("+c.Owner+")")
		}
	}
	if len(consumers) > 0 {
		sum.Note("Not confirmed by " + output.List(consumers) + ".")
	}
}

// addNext chooses the next command. It offers to wait only for something that the user should see
// finish, and it keeps every other command, because each one repairs something.
func addNext(sum *output.Summary, op *wire.Operation) {
	isWait := func(command string) bool { return strings.HasPrefix(command, "chancery wait ") }
	for _, command := range op.Next {
		if !isWait(command) {
			sum.ReplaceNext(output.Step{Command: command})
		}
	}
	i := slices.IndexFunc(op.Next, isWait)
	switch {
	case i >= 0 && sum.Status == output.Waiting:
		sum.ReplaceNext(output.Step{Label: waitLabel, Command: op.Next[i]})
	case !op.Plan && op.Confirmed != nil && !op.Has(wire.AllConfirmed):
		sum.ReplaceNext(output.Step{Label: "Wait for them", Command: "chancery wait " + op.RequestID + " --for " + wire.AllConfirmed})
	}
}

const waitLabel = "Wait for it"

// levelDescriptions complete "Waiting for", on a terminal.
var levelDescriptions = map[string]string{
	wire.Committed:    "the cluster to store the change",
	wire.Approved:     "approval",
	wire.Prepared:     "the new key pairs",
	wire.Published:    "the nodes to publish the change",
	wire.Activated:    "the new version to start signing",
	wire.Fenced:       "every node to enforce the change",
	wire.Settled:      "signing requests in progress to finish",
	wire.AllConfirmed: "the verifiers to load the change",
	wire.Destroyed:    "the private keys to be erased",
	wire.Tested:       "the running services to reject a test",
}

// waitingFor describes what keeps an operation from a level. With remedies, it adds what to do about it.
func waitingFor(op *wire.Operation, level string, remedies bool) string {
	if op.Status == wire.PendingApproval {
		return fmt.Sprintf("approval of proposal %s (%d of %d)", op.Proposal, op.Standing(), op.Needs)
	}
	awaited := levelDescriptions[level]
	if level == wire.Activated && op.Key != "" {
		awaited = "the new version of " + op.Key + " to start signing"
	}
	var blockers []string
	for _, b := range op.WaitsFor {
		text := strings.TrimSpace(b.Kind + " " + b.Name)
		if b.Kind == "instance" {
			text = "the key store of " + b.Name
		}
		if remedies && b.Hint != "" {
			text += " (" + b.Hint + ")"
		}
		blockers = append(blockers, text)
	}
	if len(blockers) == 0 {
		return awaited
	}
	return awaited + ": " + strings.Join(blockers, "; ")
}
