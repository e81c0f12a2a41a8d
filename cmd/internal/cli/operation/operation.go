package operation

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdWait returns the wait command.
func NewCmdWait() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "wait",
		Args:     "REQUEST_ID",
		Category: cmdutil.CategoryCluster,
		Summary:  "wait for an earlier change to take effect",
		Examples: []string{"chancery wait 01a28a5c-73ae-7360-814d-5131b3c3cfb8 --for fenced"},
		Flags: []cmdutil.Flag{
			cmdutil.Enum("for", "wait until the change reaches `LEVEL`", Levels...).
				Explain(levelMeanings).Default(wire.Committed),
		},
		Complete: []cmdutil.Completer{requestIDs},
		Run:      runWait,
	}
}

func runWait(s *cmdutil.Session) error {
	c, err := s.Client()
	if err != nil {
		return err
	}
	op, err := Follow(s, c, &wire.Operation{RequestID: s.Arg(0)}, s.String("for"))
	if op == nil {
		return err
	}
	if err == nil {
		err = checkReached(s, op, []string{s.String("for")})
	}
	if err == nil && s.String("for") == wire.Published {
		err = AwaitPublication(s, op)
	}
	v := View(op)
	v.Summary = summarizeWait(op, s.String("for"))
	return errors.Join(s.Print(v), err)
}

// NewCmdOperations returns the operations command group.
func NewCmdOperations() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "operations",
		Category: cmdutil.CategoryCluster,
		Summary:  "show the progress of changes requested in the last day",
		Subcommands: []*cmdutil.Command{
			newCmdOperationsList(),
			newCmdOperationsShow(),
		},
	}
}

func newCmdOperationsList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list recent changes, newest first",
		Examples: []string{"chancery operations list --limit 5"},
		Flags: []cmdutil.Flag{
			cmdutil.String("principal", "filter by `PRINCIPAL`").Query(wire.QueryActor).Complete(cmdutil.PrincipalNames),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: cmdutil.ListAction((*client.Client).Operations, output.View{Header: []string{"REQUEST ID", "VERB", "SUBJECT", "REACHED", "AT", "BY"}}, func(op wire.Operation) []string {
			return []string{op.RequestID, op.Verb, about(&op), reachedText(&op), committedAt(&op), op.Actor}
		}),
	}
}

func newCmdOperationsShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "REQUEST_ID",
		Summary:  "show the progress of a change",
		Examples: []string{"chancery operations show 01a28a5c-73ae-7360-814d-5131b3c3cfb8"},
		Complete: []cmdutil.Completer{requestIDs},
		Run:      cmdutil.ShowAction((*client.Client).Operation, View),
	}
}

// maxHold is how long a node may hold a request before the command asks again.
const maxHold = 20 * time.Second

// WaitOptions returns the options that make a node hold the request until level is reached.
func WaitOptions(s *cmdutil.Session, level string) []client.Option {
	if level == "" || s.Bool("plan") {
		return s.ChangeOptions()
	}
	// Half of the time, so that the answer arrives before the command's own timeout.
	hold := min(maxHold, s.Timeout/2)
	if s.IsText() && (level == wire.Approved || level == wire.Activated) {
		hold = min(hold, time.Second) // these can take long, and only Follow shows progress
	}
	return s.ChangeOptions(client.Wait(level, hold))
}

// Finish prints the outcome of a change after waiting for each given level; "" waits for
// nothing.
func Finish(s *cmdutil.Session, op *wire.Operation, err error, levels ...string) error {
	return FinishWith(s, func(op *wire.Operation) error { return Print(s, op) }, op, err, levels...)
}

// FinishWith is like Finish, but calls show to print the operation's last known state.
func FinishWith(s *cmdutil.Session, show func(*wire.Operation) error, op *wire.Operation, err error, levels ...string) error {
	var waitErr error
	if err != nil {
		if op = findOutcome(s, err); op == nil {
			return err
		}
		if s.Ctx.Err() != nil { // the user stopped the command: the change is in the log, and the wait ends
			waitErr = unfinishedAt(op, levels)
		}
	}
	for _, level := range levels {
		waiting := op.Status == wire.PendingApproval && level != wire.Approved
		// Only a separate request fails if there is no verifier to confirm.
		ended := (op.Has(level) || op.Complete) && level != wire.AllConfirmed
		if waitErr != nil || level == "" || op.Plan || ended || waiting {
			continue
		}
		if level == wire.Published && !s.IsSet("wait") && needsPerson(op.WaitsFor) {
			op.Warnings = append(op.Warnings, "the new version is not published yet, so verifiers cannot load it; to see why: chancery rotation show "+op.Key)
			continue
		}
		c, err := s.Client()
		if err != nil {
			return err
		}
		var last *wire.Operation
		if last, waitErr = Follow(s, c, op, level); last != nil {
			for _, w := range op.Warnings { // only the first response has the warnings about the request
				if !slices.Contains(last.Warnings, w) {
					last.Warnings = append(last.Warnings, w)
				}
			}
			last.Derived = cmp.Or(last.Derived, op.Derived)
			op = last
		}
	}
	if waitErr == nil {
		waitErr = checkReached(s, op, levels)
	}
	if waitErr == nil && slices.Contains(levels, wire.Published) {
		waitErr = AwaitPublication(s, op)
	}
	switch {
	case op.Status == wire.PendingApproval:
		waitErr = PendingApprovalError(op)
	case op.Error != nil && waitErr == nil: // the proposal ended without being carried out
		waitErr = op.Error
	case op.Blocked != nil && !op.Plan && op.Standing() >= op.Needs:
		waitErr = approvedButBlocked(op)
	}
	if waitErr != nil && s.Format == output.FormatJSON {
		s.Warn(op.Warnings)
		return waitErr // the printed error object contains the operation
	}
	return errors.Join(show(op), waitErr)
}

// needsPerson reports whether an unpublished version waits for an operator to resume its rotation, or for
// a verifier to prove a new algorithm. A command does not wait for that by default.
func needsPerson(blockers []wire.Blocker) bool {
	return slices.ContainsFunc(blockers, func(b wire.Blocker) bool { return b.Kind == "operator" || b.Kind == "consumer" })
}

// overdueAfter is how long a progress line omits remedies. Most waits end sooner by themselves.
const overdueAfter = 30 * time.Second

// Follow waits for a level and shows on a terminal what it is waiting for.
func Follow(s *cmdutil.Session, c *client.Client, op *wire.Operation, level string) (*wire.Operation, error) {
	said, started := "", time.Now()
	status := s.StartTextProgress("waiting for " + waitingFor(op, level, false))
	last, err := c.WaitFor(s.Ctx, op.RequestID, level, func(o *wire.Operation) {
		status.Setf("waiting for %s", waitingFor(o, level, time.Since(started) > overdueAfter))
		if line := progress(o, level); line != said && !o.Has(level) {
			s.Receiptf("%s", line)
			said = line
		}
	})
	status.Stop()
	if last == nil {
		last = op
	}
	var gone *client.Unavailable
	switch {
	case err != nil && s.Ctx.Err() != nil && last.Status == wire.PendingApproval:
		return last, PendingApprovalError(last)
	case err != nil && s.Ctx.Err() != nil && last.Verb != "":
		return last, waitTimedOut(last, level, nil)
	case errors.As(err, &gone) && last.Verb != "": // the change is done, although no node can be asked at the moment
		return last, waitTimedOut(last, level, err)
	case err != nil:
		return nil, err
	case last.Error != nil:
		return last, last.Error
	case last.Status == wire.PendingApproval:
		return last, PendingApprovalError(last)
	}
	return last, nil
}

func progress(o *wire.Operation, level string) string {
	line := fmt.Sprintf("%s: %s, waiting for %s", o.RequestID, output.OrDash(o.Reached), level)
	if o.Status == wire.PendingApproval {
		line = fmt.Sprintf("%s: proposal %s has %d of %d approvals", o.RequestID, o.Proposal, o.Standing(), o.Needs)
	}
	if o.Blocked != nil {
		line += "; " + o.Blocked.Message
	}
	for _, n := range o.Missing() {
		line += "; " + n.Node + " " + FormatNode(&n)
	}
	for _, b := range o.WaitsFor {
		line += fmt.Sprintf("; %s %s", b.Kind, b.Name)
		if b.Hint != "" {
			line += " (" + b.Hint + ")"
		}
	}
	return line
}

// about names what an operation changes.
func about(op *wire.Operation) string {
	if op.Key == "" {
		return op.Subject
	}
	var parts []string
	for _, v := range op.Versions {
		parts = append(parts, output.Number(v))
	}
	if len(parts) == 0 {
		return op.Key
	}
	return op.Key + "/" + strings.Join(parts, ",")
}

func reachedText(op *wire.Operation) string {
	switch {
	case op.Error != nil:
		return "refused: " + string(op.Error.Code)
	case op.Status != "":
		return op.Status
	}
	return output.OrDash(op.Reached)
}

func committedAt(op *wire.Operation) string {
	if op.Committed == nil {
		return "-"
	}
	return output.Time(op.Committed.At)
}

// View returns the printable form of an operation.
func View(op *wire.Operation) output.View {
	v := output.View{Value: op, Names: []string{op.RequestID}}
	v.AddField("request", op.RequestID)
	v.AddField("verb", op.Verb)
	v.AddField("subject", about(op))
	v.AddField("reason", string(op.Reason))
	v.AddField("comment", op.Comment)
	if op.NewVersion != 0 {
		v.AddField("new version", output.Number(op.NewVersion))
	}
	if op.Plan {
		v.AddField("plan", "nothing was changed")
	} else {
		v.AddField("reached", reachedText(op))
	}
	if op.Proposal != "" {
		v.AddField("proposal", fmt.Sprintf("%s, %d of %d approvals", op.Proposal, op.Standing(), op.Needs))
	}
	if op.Blocked != nil {
		v.AddField("blocked", op.Blocked.Message)
	}
	if op.ExpiresAt != 0 {
		v.AddField("expires", output.Time(op.ExpiresAt))
	}
	levelPairs(&v, op)
	for _, n := range op.Nodes {
		v.AddField("node "+n.Node, FormatNode(&n))
	}
	for _, b := range op.WaitsFor {
		v.AddField("waits for", strings.TrimSpace(b.Kind+" "+b.Name+" "+b.Hint))
	}
	if len(op.Verifiers) > 0 {
		text := op.Verifiers.String()
		if op.Verifiers[lifecycle.VerifierLoaded] > 0 {
			text += "; a loaded machine has the files, but its running service was not tested"
		}
		v.AddField("machines", text)
	}
	for _, c := range op.StillTrusting {
		v.AddField("still trusts", consumerText(&c))
	}
	radiusPairs(&v, op)
	AddLoss(&v, op.Loss)
	for _, e := range op.Effects {
		v.AddField("would", e)
	}
	for _, w := range op.Warnings {
		v.AddField("warning", w)
	}
	for _, n := range op.Next {
		v.AddField("next", n)
	}
	return v
}

// levelPairs shows when each level was reached, in their usual order.
func levelPairs(v *output.View, op *wire.Operation) {
	level := func(name string, at *wire.Reached) {
		if at != nil && !(op.Plan && at.WithinMS == 0) { // a plan may have levels without a time limit
			v.AddField(name, FormatLevel(at))
		}
	}
	level("committed", op.Committed)
	level("prepared", op.Prepared)
	level("fenced", op.Fenced)
	level("settled", op.Settled)
	if p := op.Published; p != nil {
		switch {
		case p.At != 0:
			v.AddField("published", output.Time(p.At))
		case p.Pending:
			v.AddField("crl", "not updated yet")
		case p.WithinMS != 0:
			v.AddField("published", fmt.Sprintf("caches let go within %d ms", p.WithinMS))
		}
		for _, k := range output.SortedKeys(p.CachesExpireBy) {
			v.AddField(k+" caches expire by", output.Time(p.CachesExpireBy[k]))
		}
	}
	if op.AwaitsCertificate {
		v.AddField("active", FormatLevel(op.Active)+", but not issuing")
		v.AddField("warning", op.Key+" cannot issue until a ceremony or its external parent has signed its CA certificate")
	} else {
		level("active", op.Active)
	}
	level("confirmed", op.Confirmed)
	level("tested", op.Tested)
	level("destroyed", op.Destroyed)
}

// FormatLevel describes when a level was or will be reached.
func FormatLevel(r *wire.Reached) string {
	switch {
	case r.At != 0 && r.Index == 0:
		return fmt.Sprintf("%s (%d ms)", output.Time(r.At), r.MS)
	case r.At != 0:
		return fmt.Sprintf("%s (entry %d, %d ms)", output.Time(r.At), r.Index, r.MS)
	case r.LeaderlessMS != 0:
		return fmt.Sprintf("within %d ms, or %d ms if the leader fails", r.WithinMS, r.LeaderlessMS)
	case r.WithinMS != 0:
		return fmt.Sprintf("within %d ms", r.WithinMS)
	case r.By != 0:
		return "not yet, by " + output.Time(r.By)
	}
	return "not yet"
}

// newPairText says how far a node is with its key pair of the new version.
func newPairText(i *wire.NodeInstance) string {
	switch {
	case i.MaySign:
		return fmt.Sprintf("signs with %s after %d ms", output.ShortID(string(i.KID)), i.MS)
	case i.At != 0:
		return fmt.Sprintf("its new key %s is published, and does not sign yet", output.ShortID(string(i.KID)))
	case i.Why != "":
		return fmt.Sprintf("its new key pair is %s: %s", i.Condition, i.Why)
	}
	return fmt.Sprintf("its new key pair is %s", i.Condition)
}

// radiusPairs shows who and what a plan would affect.
func radiusPairs(v *output.View, op *wire.Operation) {
	b := op.BlastRadius
	if b == nil {
		return
	}
	for _, c := range b.Consumers {
		v.AddField("consumer", consumerText(&c))
	}
	if len(b.Consumers) == 0 {
		v.AddField("consumers", "none is registered")
	}
	v.AddField("certificates", fmt.Sprint(b.Certificates))
	if b.CertificatesBelow > 0 {
		v.AddField("CAs below", fmt.Sprintf("%d more certificates; to list the CAs: chancery report dependents %s", b.CertificatesBelow, op.Key))
	}
	v.AddField("signatures", fmt.Sprint(b.SignaturesSince))
	for _, w := range b.Warnings {
		v.AddField("note", w)
	}
	for _, u := range b.Unknown {
		v.AddField("not known", u)
	}
}

func consumerText(c *wire.Dependent) string {
	if c.Owner == "" { // the server omits the details of another team's consumer
		return fmt.Sprintf("%s (%s)", c.Name, c.Class)
	}
	text := fmt.Sprintf("%s (%s) of %s", c.Name, c.Class, strings.TrimSpace(c.Owner+" "+c.Contact))
	if c.LastSeenAt != 0 {
		return text + ", last seen " + output.Time(c.LastSeenAt)
	}
	return text + ", never seen"
}

var requestIDs = cmdutil.ListCompleter((*client.Client).Operations, func(op wire.Operation) string { return op.RequestID })
