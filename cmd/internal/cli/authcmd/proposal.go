package authcmd

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdProposal returns the proposal command group.
func NewCmdProposal() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "proposal",
		Category: cmdutil.CategoryAccess,
		Summary:  "review changes that require approval",
		Subcommands: []*cmdutil.Command{
			newCmdProposalList(),
			newCmdProposalShow(),
			newCmdProposalApprove(),
			newCmdProposalReject(),
			newCmdProposalWithdraw(),
		},
	}
}

func newCmdProposalList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "list",
		Summary:     "list pending proposals",
		Description: "A proposal is a change that needs approval. To list past proposals, use --state=ended.",
		Examples:    []string{"chancery proposal list"},
		Flags: []cmdutil.Flag{
			cmdutil.Enum("state", "filter by `STATE`",
				lifecycle.ProposalOpen, lifecycle.ProposalApproved, lifecycle.ProposalExecuted,
				lifecycle.ProposalRejected, lifecycle.ProposalWithdrawn, lifecycle.ProposalExpired, wire.ProposalsEnded).
				Lenient().Query(wire.QueryState),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: cmdutil.ListAction((*client.Client).Proposals, output.View{Header: []string{"PROPOSAL", "STATUS", "VERB", "SUBJECT", "HAVE", "NEEDS", "BY", "EXPIRES"}}, func(p wire.Proposal) []string {
			return []string{p.ID, string(p.Status), string(p.Verb), output.OrDash(p.Subject), fmt.Sprint(p.Have), fmt.Sprint(p.Needs), p.RequestedBy, output.Time(p.ExpiresAt)}
		}),
	}
}

func newCmdProposalReject() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "reject",
		Args:        "ID",
		Summary:     "reject a proposal",
		Description: "A rejection by any one approver closes the proposal.",
		Examples:    []string{"chancery proposal reject p-81c0ffee0001 --comment 'not this week'"},
		Flags: []cmdutil.Flag{
			cmdutil.CommentFlag(),
		},
		Complete: []cmdutil.Completer{proposalIDs},
		Mutates:  true,
		Sentence: "Rejected proposal {name}",
		Run:      endProposal((*client.Client).Reject),
	}
}

func newCmdProposalWithdraw() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "withdraw",
		Args:     "ID",
		Summary:  "cancel your own proposal",
		Examples: []string{"chancery proposal withdraw p-81c0ffee0001"},
		Flags: []cmdutil.Flag{
			cmdutil.CommentFlag(),
		},
		Complete: []cmdutil.Completer{proposalIDs},
		Mutates:  true,
		Sentence: "Withdrew proposal {name}",
		Run:      endProposal((*client.Client).WithdrawProposal),
	}
}

func newCmdProposalShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "ID",
		Summary:  "show a proposal and its effects",
		Examples: []string{"chancery proposal show p-81c0ffee0001"},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("statement", "print only the text that approvers sign"),
			cmdutil.OutputFile("out",
				"write the text that approvers sign to `FILE`, byte for byte").
				DefaultText("stdout"),
		},
		Complete: []cmdutil.Completer{proposalIDs},
		Run:      showProposal,
	}
}

func showProposal(s *cmdutil.Session) error {
	if s.String("out") != "" && !s.Bool("statement") {
		return cmdutil.Usagef("--out requires --statement")
	}
	if s.Bool("statement") {
		b, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Statement, s.Arg(0)))
		if err != nil {
			return err
		}
		return s.WriteFile(s.String("out"), b, 0o644)
	}
	return cmdutil.ShowAction((*client.Client).Proposal, proposalView)(s)
}

func proposalView(p *wire.Proposal) output.View {
	v := output.View{Value: p, Names: []string{p.ID}}
	v.AddField("proposal", p.ID)
	v.AddField("status", string(p.Status))
	v.AddField("verb", string(p.Verb))
	v.AddField("subject", output.OrDash(p.Subject))
	v.AddField("asked by", fmt.Sprintf("%s at %s", p.RequestedBy, output.Time(p.OpenedAt)))
	v.AddField("reason", p.Reason)
	v.AddField("request", p.RequestID)
	v.AddField("part of", p.Set)
	for _, s := range p.Compromised {
		v.AddField("compromised", string(s))
	}
	for _, w := range p.Warnings {
		v.AddField("warning", w)
	}
	for _, e := range p.Effects {
		v.AddField("would", e)
	}
	for _, l := range p.Intent {
		v.AddField("intent", l)
	}
	v.AddField("intent digest", command.IntentDigest(p.Intent)) // of the lines above, not the node's
	v.AddField("approvals", fmt.Sprintf("%d of %d needed, from %s", p.Have, p.Needs, strings.Join(p.Approvers, ", ")))
	for _, a := range p.Approvals {
		v.AddField("approved by", fmt.Sprintf("%s at %s with %s", a.By, output.Time(a.At), a.Key))
	}
	switch p.Status {
	case lifecycle.ProposalOpen, lifecycle.ProposalApproved:
		v.AddField("expires", output.Time(p.ExpiresAt))
		if p.Blocked != nil {
			v.AddField("blocked", p.Blocked.Message)
			v.AddField("next", p.Blocked.Hint)
			break
		}
		v.AddField("next", "chancery proposal approve "+p.ID+" --ssh-key FILE --intent "+command.IntentDigest(p.Intent))
		v.AddField("next", "chancery proposal reject "+p.ID+" --comment TEXT")
	default:
		v.AddField(string(p.Status), fmt.Sprintf("at %s by %s", output.Time(p.EndedAt), p.EndedBy))
		v.AddField("comment", p.Comment)
	}
	return v
}

func newCmdProposalApprove() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "approve",
		Args:    "ID",
		Summary: "approve a proposal by signing it with your SSH key",
		Description: `
			If your SSH key is on another machine, first run 'chancery proposal show --statement'
			and save its output to a file. Sign that file with ssh-keygen on the other machine. Then
			pass the signature to this command with --signature.`,
		Examples: []string{"chancery proposal approve p-81c0ffee0001 --ssh-key ~/.ssh/id_ed25519"},
		Flags: []cmdutil.Flag{
			sshKeyFlag().DefaultText("your registered key in ssh-agent"),
			cmdutil.String("intent", "approve only the change with this `DIGEST`, which 'chancery proposal show' prints"),
			cmdutil.InputFile("signature", "submit the signature in `FILE`, created with ssh-keygen -Y sign -n "+wire.ApprovalNamespace),
		},
		Complete: []cmdutil.Completer{proposalIDs},
		Mutates:  true,
		Sentence: "Approved proposal {name}",
		Run:      approveProposal,
	}
}

// approveProposal shows the text before it signs it: the signature is about this text, not
// about the node's description of it.
func approveProposal(s *cmdutil.Session) error {
	if s.String("ssh-key") != "" && s.String("signature") != "" {
		return cmdutil.Usagef("--signature cannot be combined with --ssh-key")
	}
	if s.IsSet("intent") && s.String("signature") != "" {
		return cmdutil.Usagef("--signature cannot be combined with --intent")
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	signature, err := approvalSignature(s, c)
	if err != nil {
		return err
	}
	op, err := c.Approve(s.Ctx, s.Arg(0), wire.Approve{Signature: signature}, s.ChangeOptions()...)
	if wire.CodeOf(err) == wire.ApprovalInvalid {
		return explainApproval(s, c, signature, err)
	}
	if err == nil && !op.Plan {
		err = awaitParts(s, c, op)
	}
	return operation.FinishWith(s, func(op *wire.Operation) error {
		v := operation.Result(s, op)
		if v.Summary.Status == output.Done && op.Needs > 0 {
			v.Summary.AddSentence(fmt.Sprintf("It has %d of %s.", op.Standing(), output.Count(op.Needs, "required approval")))
		}
		return s.Print(v)
	}, op, err, "")
}

// explainApproval adds to a refusal how the signed text differs from the proposal.
func explainApproval(s *cmdutil.Session, c *client.Client, signature string, refused error) error {
	statement, err := c.Statement(s.Ctx, s.Arg(0))
	if err != nil {
		return refused // it says more than the error of the second request
	}
	if how := changedStatement(statement, signature); how != "" {
		return wire.Errorf(wire.ApprovalInvalid, "the text that was signed is not the statement: %s", how).
			WithHint("export the statement again and sign it unchanged: chancery proposal show %s --statement --out FILE", s.Arg(0))
	}
	return refused
}

func approvalSignature(s *cmdutil.Session, c *client.Client) (string, error) {
	if file := s.String("signature"); file != "" {
		b, err := s.ReadFile(file, cmdutil.MaxSSHFile)
		if err != nil {
			return "", err
		}
		return userinput.Text(file, b)
	}
	statement, err := c.Statement(s.Ctx, s.Arg(0))
	if err != nil {
		return "", err
	}
	// Apply accepts only a statement whose fifth line has the digest of the proposal's intent.
	if lines := strings.Split(string(statement), "\n"); s.IsSet("intent") && (len(lines) < 5 || lines[4] != "intent: "+s.String("intent")) {
		return "", wire.Errorf(wire.IntentMismatch, "proposal %s is not the change with the digest in --intent, so nothing was signed", s.Arg(0)).
			WithHint("review it again: chancery proposal show %s --statement", s.Arg(0))
	}
	omitted, err := omittedLines(s, c, statement)
	if err != nil {
		return "", err
	}
	key, err := approvalKey(s, c)
	if err != nil {
		return "", err
	}
	defer key.Close()
	namespace, action := wire.ApprovalNamespace, "signing"
	if s.Bool("plan") {
		namespace, action = wire.PreviewNamespace, "would sign"
	}
	s.Notef("%s%s with %s:\n%s", omitted, action, ssh.FingerprintSHA256(key.PublicKey()), statement)
	signature, err := signWith(key)(namespace, statement)
	if err != nil {
		return "", fmt.Errorf("sign the statement: %w", err)
	}
	return signature, nil
}

// approvalKey returns the key that --ssh-key names, or one of the caller's registered keys
// that the agent holds, or the key that the login has stored.
func approvalKey(s *cmdutil.Session, c *client.Client) (*sshsign.Key, error) {
	if s.String("ssh-key") != "" {
		return s.OpenSSHKey(s.String("ssh-key"))
	}
	me, err := c.WhoAmI(s.Ctx)
	if err != nil {
		return nil, err
	}
	p, err := c.Principal(s.Ctx, me.Principal)
	if err != nil {
		return nil, err
	}
	var own []ssh.PublicKey
	for _, line := range p.SSHKeys {
		if k, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err == nil { // an agent cannot hold a key that cannot be parsed
			own = append(own, k)
		}
	}
	if len(own) == 0 {
		return nil, cmdutil.Usagef("%s has no SSH key in this cluster: an admin adds one with chancery principal grant %s --ssh-key FILE", p.Name, p.Name)
	}
	key, err := cmdutil.AgentKey(s.Ctx, own...)
	if err == nil {
		return key, nil
	}
	stored, loadErr := config.LoadSigningKeys()
	if loadErr != nil {
		return nil, loadErr
	}
	if file := stored.For(s.Profile); file != "" {
		return s.OpenSSHKey(file)
	}
	if cmdutil.DescribeError(err).Exit == cmdutil.ExitUsage {
		return nil, cmdutil.Usagef("%v; alternatively, pass --ssh-key FILE or --signature FILE", err)
	}
	return nil, err
}

type ending = func(*client.Client, context.Context, string, wire.EndProposal, ...client.Option) (*wire.Operation, error)

// endProposal returns the command `reject` or `withdraw`.
func endProposal(do ending) func(*cmdutil.Session) error {
	return func(s *cmdutil.Session) error {
		return operation.Run(s, "", cmdutil.WithName(s, do, wire.EndProposal{Comment: s.String("comment")}))
	}
}

var proposalIDs = cmdutil.ListCompleter((*client.Client).Proposals, func(p wire.Proposal) string { return p.ID })
