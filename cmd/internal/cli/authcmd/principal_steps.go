package authcmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/principalnames"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// A principalChange is one run of `principal add`, `grant` or `ungrant` that changes certificate names
// or writes a context file. It sends up to three requests: for the principal, its profile and a token.
//
// Each request waits for the one before it. A profile therefore never permits names to a principal
// whose creation was rejected, and no token is created for a principal that someone else added.
type principalChange struct {
	s         *cmdutil.Session
	principal wire.AddPrincipal
	names     *namesChange      // nil if they stay as they are
	token     *wire.CreateToken // nil without --context-out

	done     []*wire.Operation
	warnings []string
}

// A step is a request that may need approval.
type step struct {
	sentence cmdutil.Sentence
	send     cmdutil.Request[*wire.Operation] // nil for the token, which run creates itself
	commands []string                         // that make only this change; empty for the first step
}

// changePrincipal sends p, and the requests that names and --context-out stand for.
func changePrincipal(s *cmdutil.Session, p wire.AddPrincipal, names pki.Names) error {
	c := &principalChange{s: s, principal: p}
	if err := c.readTokenFlags(); err != nil {
		return err
	}
	if err := c.readNames(names); err != nil {
		return err
	}
	if c.names == nil && c.token == nil {
		return operation.RunWithWarnings(s, grantRequest(s, p), c.warnings, client.Patience(cmdutil.LeaderTimeout))
	}
	if s.RequestID() != "" && !isEmptyEdit(p) {
		return cmdutil.Usagef("a request ID stands for one change, but this command makes several: omit --request-id and CHANCERY_REQUEST_ID")
	}
	plans, err := c.check()
	if err != nil {
		return err
	}
	if s.Bool("plan") {
		return c.printPlan(plans)
	}
	return c.run()
}

func (c *principalChange) readTokenFlags() error {
	switch {
	case !c.s.IsSet("context-out") && c.s.IsSet("ttl"):
		return cmdutil.Usagef("--ttl requires --context-out")
	case !c.s.IsSet("context-out"):
		return nil
	case c.principal.SSOOnly:
		return cmdutil.Usagef("--context-out creates an API token, which --sso-only forbids")
	}
	ttl, err := c.s.Milliseconds("ttl")
	c.token = &wire.CreateToken{Principal: c.principal.Name, Label: "context file", TTL: ttl}
	return err
}

func (c *principalChange) readNames(names pki.Names) error {
	change := &namesChange{s: c.s, principal: c.principal, names: names}
	if names.Empty() {
		if c.principal.Replace {
			c.readNamesToDrop(change)
		}
		return nil
	}
	if err := change.read(); err != nil {
		return err
	}
	if c.principal.Replace && len(change.commands()) == 0 {
		// Leave the profile alone, so that a team lead can replace the roles. These may still change
		// which issuers the names apply to.
		var err error
		c.warnings, err = change.warnings()
		return err
	}
	c.names = change
	return nil
}

// readNamesToDrop is readNames for --replace without names. That command may remove a stolen
// credential, so a problem with the names only causes a warning, and hardly delays it.
func (c *principalChange) readNamesToDrop(change *namesChange) {
	const patience = 3 * time.Second
	err := change.read(client.Patience(min(patience, c.s.Timeout/4)))
	switch {
	case wire.CodeOf(err) == wire.Denied: // a caller without any role gets the refusal of the change itself
	case err != nil:
		c.warnings = append(c.warnings, fmt.Sprintf("%[1]s keeps any certificate names, because they could not be read (%[2]v); to check: chancery principal show %[1]s",
			c.principal.Name, err))
	case change.stored.handWritten:
		c.s.Notef("warning: profile %s was written or edited by hand, so --replace does not change it", change.stored.profile.Name)
	case change.stored.names.Empty():
	case c.s.RequestID() != "":
		c.keepNames(change, "a request ID stands for one change")
	default:
		c.names = change
	}
}

// keepNames lets --replace continue without removing the principal's names.
func (c *principalChange) keepNames(change *namesChange, cause string) {
	c.names = nil
	c.warnings = append(c.warnings, fmt.Sprintf("%s keeps its certificate names, because %s; an admin of all keys can remove them: %s",
		c.principal.Name, cause, strings.Join(change.commands(), " && ")))
}

// check previews every request, so that a missing permission is found before the first change.
func (c *principalChange) check() (plans []*wire.Operation, err error) {
	preview := append(c.s.ChangeOptions(), client.Plan(), client.Patience(cmdutil.LeaderTimeout))
	if !isEmptyEdit(c.principal) {
		plan, err := cmdutil.Call(c.s, cmdutil.WithArg((*client.Client).AddPrincipal, c.principal), preview...)
		if err != nil {
			return nil, err
		}
		plans = append(plans, plan)
	}
	if c.names != nil {
		plan, err := cmdutil.Call(c.s, c.names.send, preview...)
		denied := wire.CodeOf(err) == wire.Denied
		optional := c.names.names.Empty() // see readNamesToDrop
		switch {
		case denied && optional:
			c.keepNames(c.names, "you lack the permission profile.write")
		case err != nil && optional:
			c.keepNames(c.names, fmt.Sprintf("the preview of their removal failed (%v)", err))
		case denied:
			return nil, c.needsAdminError(err)
		case err != nil:
			return nil, err
		default:
			plans = append(plans, plan)
			if c.warnings, err = c.names.warnings(); err != nil {
				return nil, err
			}
		}
	}
	// A caller who may add a principal may also create its token, so only the lifetime can be refused.
	if c.token != nil && c.token.TTL != 0 {
		cluster, err := cmdutil.Call(c.s, (*client.Client).Cluster)
		if err != nil {
			return nil, err
		}
		if most := cluster.Settings.MaxTokenTTL; c.token.TTL > most {
			return nil, wire.Errorf(wire.Invalid, "--ttl %s exceeds max_token_ttl; nothing was changed", c.token.TTL).WithHint("pass --ttl %s or less", most)
		}
	}
	return plans, nil
}

// needsAdminError leaves only the names to the admin. An account that an admin adds is in no team,
// so its lead could not manage it.
func (c *principalChange) needsAdminError(denied error) error {
	hint := "ask an admin of all keys to run: " + strings.Join(c.names.commands(), " && ")
	switch {
	case c.principal.Replace:
		hint = "first " + hint + "\nthen run this command again"
	case !isEmptyEdit(c.principal):
		hint = "run this command without --dns, --ip and --uri, then " + hint
	}
	message := "changing certificate names requires the permission profile.write; nothing was changed"
	return &cmdutil.Error{Cause: denied, ErrorInfo: cmdutil.ErrorInfo{Message: message, Hint: hint}}
}

func (c *principalChange) printPlan(plans []*wire.Operation) error {
	op := c.merge(plans)
	if c.token != nil {
		path := c.s.String("context-out")
		if _, err := os.Lstat(path); err == nil {
			return cmdutil.Usagef("%s already exists: choose a new file for --context-out", path)
		}
		op.Effects = append(op.Effects, fmt.Sprintf("a new API token of %s would be written to %s", c.principal.Name, path))
	}
	warnAboutMissingKeys(c.s, op, c.grantedRoles())
	return operation.Print(c.s, op)
}

func (c *principalChange) grantedRoles() []string {
	if c.principal.Take {
		return nil
	}
	return c.principal.Roles
}

// merge returns the first operation, with the effects and warnings of the others.
func (c *principalChange) merge(ops []*wire.Operation) *wire.Operation {
	first := ops[0]
	for _, op := range ops[1:] {
		first.Effects = append(first.Effects, op.Effects...)
		first.Warnings = cmdutil.MergeWarnings(first.Warnings, op.Warnings)
		first.NeedsApproval = first.NeedsApproval || op.NeedsApproval
	}
	first.Warnings = cmdutil.MergeWarnings(first.Warnings, c.warnings)
	return first
}

func (c *principalChange) steps() []step {
	if isEmptyEdit(c.principal) {
		return []step{{sentence: c.s.Sentence, send: c.names.send}}
	}
	first := step{sentence: c.s.Sentence, send: grantRequest(c.s, c.principal)}
	if c.principal.Add || c.principal.Take {
		first.sentence = editSentence(c.principal, pki.Names{})
	}
	if c.names == nil {
		return []step{first}
	}
	return []step{first, {sentence: "Updated the certificate names of {name}", send: c.names.send, commands: c.names.commands()}}
}

func (c *principalChange) run() error {
	var file *cmdutil.NewContextFile
	if c.token != nil {
		var err error
		if file, err = c.s.CreateContextFile(); err != nil {
			return err
		}
		defer file.Close()
	}
	steps := c.steps()
	for i, step := range steps {
		if err := c.send(step); err != nil {
			return c.stop(steps, i, err)
		}
	}
	var token *wire.CreatedToken
	if c.token != nil {
		var err error
		if token, err = writeContextToken(c.s, file, *c.token); err != nil {
			return c.stop(append(steps, step{sentence: "Created a token for {name}"}), len(steps), err)
		}
	}
	if err := c.print(token); err != nil {
		return err
	}
	if c.names != nil && c.principal.Take {
		return c.names.checkRemoved()
	}
	if token != nil {
		return operation.AwaitSecret(c.s, token.Approval)
	}
	return nil
}

// send sends a step, and waits for the level in --wait.
func (c *principalChange) send(step step) error {
	level := c.s.String("wait")
	op, err := cmdutil.Call(c.s, step.send, append(operation.WaitOptions(c.s, level), client.Patience(cmdutil.LeaderTimeout))...)
	var last *wire.Operation
	record := func(op *wire.Operation) error {
		last = op
		return nil
	}
	if err := operation.FinishWith(c.s, record, op, err, level); err != nil {
		return err
	}
	c.done = append(c.done, last)
	return nil
}

// stop reports that steps[failed] has failed or has not finished, what is done, and what remains.
func (c *principalChange) stop(steps []step, failed int, err error) error {
	name, info := c.principal.Name, cmdutil.DescribeError(err)
	if info.Operation != nil {
		return c.printUnfinished(steps, failed, info.Operation, err)
	}
	unknown := info.Exit == cmdutil.ExitUnknown
	onlyRequest := len(steps) == 1 && c.token == nil
	nothingChanged := failed == 0 && !unknown
	if onlyRequest || nothingChanged {
		return err
	}
	action := steps[failed].sentence.Infinitive(name)
	outcome, hint := "Could not "+action, info.Hint
	if unknown {
		outcome = "The request to " + action + " may or may not have been applied"
	}
	rest := strings.Join(c.remainingCommands(steps[failed:]), " && ")
	finish := "to finish, run: " + rest
	if unknown && steps[failed].send != nil { // the usual hint is --request-id, which this command refuses
		hint = "to find out, run: chancery operations show " + info.RequestID
	}
	if failed == 0 {
		finish = "if it was not applied, run this command again; if it was, run: " + rest
	}
	return &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{
		Message: strings.TrimSpace(c.describeDone(steps[:failed]) + " " + outcome + ": " + info.Message),
		Hint:    strings.TrimSpace(hint + "\n" + finish),
	}}
}

// printUnfinished prints op, the request of steps[current], which still waits for approval or for a
// node. It returns err, which reports that wait.
func (c *principalChange) printUnfinished(steps []step, current int, op *wire.Operation, err error) error {
	done, rest := c.describeDone(steps[:current]), c.remainingCommands(steps[current+1:])
	op = c.merge(append([]*wire.Operation{op}, c.done...))
	summary := operation.Summarize(steps[current].sentence, c.principal.Name, op)
	summary.Sentence = strings.TrimSpace(done + " " + summary.Sentence)
	if len(rest) > 0 {
		summary.Messages = append(summary.Messages, output.Message{Status: output.Warning, Text: "Afterwards, finish with:", Details: rest})
	}
	op.Next = append(op.Next, rest...)
	if c.s.Format == output.FormatJSON {
		return err // the printed error object contains the operation
	}
	v := operation.View(op)
	v.AddField("done", done)
	v.Summary = summary
	return errors.Join(c.s.Print(v), err)
}

func (c *principalChange) describeDone(steps []step) string {
	var sentences []string
	for _, step := range steps {
		sentences = append(sentences, step.sentence.Past(c.principal.Name))
	}
	return strings.Join(sentences, " ")
}

// remainingCommands returns the command lines for steps, and for the context file.
func (c *principalChange) remainingCommands(steps []step) []string {
	var commands []string
	for _, step := range steps {
		commands = append(commands, step.commands...)
	}
	if c.token == nil {
		return commands
	}
	create := "chancery token create " + c.principal.Name + " --context-out " + shell.Quote(c.s.String("context-out"))
	if c.token.TTL != 0 {
		create += " --ttl " + shell.Quote(c.s.String("ttl"))
	}
	return append(commands, create)
}

// print reports the finished change. token is nil without --context-out.
func (c *principalChange) print(token *wire.CreatedToken) error {
	op := c.merge(c.done)
	result := struct {
		*wire.Operation
		Profile        string    `json:"profile,omitempty"`
		ContextFile    string    `json:"context_file,omitempty"`
		TokenID        string    `json:"token_id,omitempty"`
		TokenExpiresAt wire.Time `json:"token_expires_at,omitzero"`
	}{Operation: op}
	v := operation.Result(c.s, op)
	v.Value = &result
	var names, usable pki.Names
	if c.names != nil {
		names = c.names.wanted()
		usable = principalnames.Difference(names, c.names.forbidden)
	}
	if all := principalnames.All(names); len(all) > 0 {
		result.Profile = principalnames.ProfileName(c.principal.Name)
		v.AddField("profile", result.Profile)
		v.AddField("certificate names", strings.Join(all, " "))
	}
	sentenceHasNames := c.principal.Add || c.principal.Take
	if !sentenceHasNames && !usable.Empty() {
		v.Summary.AddSentence("It may request certificates for " + output.List(principalnames.All(usable)) + ".")
	}
	if token != nil {
		result.ContextFile, result.TokenID, result.TokenExpiresAt = c.s.String("context-out"), token.ID, token.ExpiresAt
		v.AddField("context file", result.ContextFile)
		v.AddField("token", token.ID+", valid until "+output.Time(token.ExpiresAt))
		addContextFile(c.s, v.Summary, token)
		v.Summary.ReplaceNext(firstUse(result.ContextFile, c.names))
	}
	return c.s.Print(v)
}

// firstUse returns the command to run on the machine to which a context file was copied. names is
// nil if none were granted.
func firstUse(path string, names *namesChange) output.Step {
	command := "auth whoami"
	if names != nil {
		command = cmp.Or(names.issueCommand(), command)
	}
	return output.Step{Label: "Copy the file to its machine, and run", Command: "chancery --context " + shell.Quote("./"+filepath.Base(path)) + " " + command}
}
