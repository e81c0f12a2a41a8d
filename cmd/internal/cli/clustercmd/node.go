package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// defaultDrain is long enough to restart a machine.
const defaultDrain = lifecycle.Hour

// NewCmdNode returns the node command group.
func NewCmdNode() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "node",
		Category: cmdutil.CategoryCluster,
		Summary:  "add, maintain and remove nodes",
		Subcommands: []*cmdutil.Command{
			newCmdNodeList(),
			newCmdNodeShow(),
			newCmdNodeWait(),
			newCmdNodeToken(),
			newCmdNodePromote(),
			newCmdNodeDemote(),
			newCmdNodeQuarantine(),
			newCmdNodeDrain(),
			newCmdNodeResume(),
			newCmdNodeRemove(),
			newCmdNodeReprovision(),
			newCmdNodeOrphans(),
			newCmdNodeTransferLeader(),
			newCmdNodeReapply(),
			newCmdNodeRebuild(),
		},
	}
}

func newCmdNodeList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list nodes",
		Examples: []string{"chancery node list -o wide"},
		Flags: []cmdutil.Flag{
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: cmdutil.ListAction((*client.Client).Nodes, output.View{Columns: 6, Header: []string{"NODE", "ID", "STATUS", "ROLES", "LEADER", "API", "PUBLIC", "NODE ADDR", "VERSION", "DRIVER", "JOINED"}}, nodeCells),
	}
}

func newCmdNodeShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "NAME",
		Summary:  "show a node",
		Examples: []string{"chancery node show n2"},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Run:      cmdutil.ShowAction((*client.Client).Node, nodeView),
	}
}

func newCmdNodeQuarantine() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "quarantine",
		Args:    "NAME",
		Summary: "stop a suspect node from signing",
		Examples: []string{
			"chancery node quarantine n2 --reason 'the rack was open'",
			"chancery node quarantine n2 --release",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("release", "end the quarantine"),
			reasonFlag(),
			operation.FenceWaitFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Quarantined node {name}",
		Run:      runNodeQuarantine,
	}
}

func runNodeQuarantine(s *cmdutil.Session) error {
	q := wire.Quarantine{Reason: s.String("reason"), Release: s.Bool("release")}
	if q.Release {
		s.Sentence = "Released node {name} from quarantine"
	}
	return operation.RunFenced(s, cmdutil.WithName(s, (*client.Client).Quarantine, q))
}

func newCmdNodeDrain() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "drain",
		Args:        "NAME",
		Summary:     "pause signing on a node for maintenance",
		Description: "If the node is the leader, it hands over leadership. A drained node still counts toward the quorum.",
		Examples:    []string{"chancery node drain n2 --for 2h --reason 'new kernel'"},
		Flags: []cmdutil.Flag{
			cmdutil.String("for", "resume automatically after `DURATION`, at most 7d").DefaultText(defaultDrain.String()),
			reasonFlag(),
			operation.FenceWaitFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Drained node {name}",
		Run:      runNodeDrain,
	}
}

func runNodeDrain(s *cmdutil.Session) error {
	long, err := s.Milliseconds("for")
	if err != nil {
		return err
	}
	q := wire.Quarantine{Reason: s.String("reason"), Drain: cmp.Or(long, defaultDrain)}
	s.Object = s.Arg(0) + " for " + output.Duration(time.Duration(q.Drain)*time.Millisecond)
	return operation.RunFenced(s, cmdutil.WithName(s, (*client.Client).Quarantine, q))
}

func newCmdNodeResume() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "resume",
		Args:     "NAME",
		Summary:  "return a drained node to service",
		Examples: []string{"chancery node resume n2"},
		Flags: []cmdutil.Flag{
			reasonFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Returned node {name} to service",
		Run:      runNodeResume,
	}
}

func runNodeResume(s *cmdutil.Session) error {
	n, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Node, s.Arg(0)), client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	if n.Status == lifecycle.Quarantined && n.DrainedUntil == 0 {
		return wire.Errorf(wire.IllegalTransition, "node %s is quarantined, not drained", n.Name).
			WithHint("if you trust the node again: chancery node quarantine %s --release", n.Name)
	}
	return operation.Run(s, "", cmdutil.WithName(s, (*client.Client).Quarantine, wire.Quarantine{Release: true, Reason: s.String("reason")}))
}

func newCmdNodeRemove() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "remove",
		Args:    "NAME",
		Summary: "remove a node from the cluster",
		Description: `
			The cluster waits until the node can no longer sign, removes it, and rotates the gossip
			key. Use --plan to see which keys and certificates depend on the node.

			The command refuses if the remaining voters would have no quorum. Without --lost or
			--compromised, it also refuses if the node has the last copy of a key that is in use.

			If an attacker controlled the node, add --compromised. The command then also revokes the
			node's key pairs and the certificates that the node issued. It removes the node's CA
			certificate from the cluster's CA bundle, and rotates the ACME secret. Finally, it prints
			the steps that you must do yourself. If the quorum depends on the node, it is quarantined
			instead of removed, and the command fails. If it fails or is interrupted, run it again.`,
		Examples: []string{
			"chancery node remove n2 --plan",
			"chancery node remove n2 --lost --reason 'hardware failure'",
			"chancery node remove n2 --compromised --plan",
			"chancery node remove n2 --compromised --reason INC-4414",
		},
		Flags: slices.Concat([]cmdutil.Flag{
			cmdutil.Bool("lost", "record that the node's private keys are lost, as after an HSM failure, even the last copy of a key"),
			reasonFlag(),
			cmdutil.YesFlag(),
			operation.FenceWaitFlag(),
			cmdutil.Bool("compromised", "treat the node as controlled by an attacker: revoke its key pairs and the certificates that it issued, and rotate cluster secrets"),
		}, compromisedFlags()),
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Removed node {name}",
		Run:      runNodeRemove,
	}
}

func runNodeRemove(s *cmdutil.Session) error {
	if s.Bool("compromised") {
		return removeCompromised(s)
	}
	for _, flag := range compromisedFlags() {
		if name := flag.Names()[0]; s.IsSet(name) {
			return cmdutil.Usagef("--%s requires --compromised", name)
		}
	}
	if err := s.Confirm(fmt.Sprintf("This will remove node %s and stop its key pairs from signing (preview with --plan)", s.Arg(0)), s.Arg(0)); err != nil {
		return err
	}
	r := wire.RemoveNode{Lost: s.Bool("lost"), Reason: s.String("reason")}
	return withQuarantineNote(s, operation.RunFenced(s, cmdutil.WithName(s, (*client.Client).RemoveNode, r)))
}

// withQuarantineNote completes the error of a removal that has quarantined its node. A signed removal
// takes two requests, and the error of the second does not cover the first.
func withQuarantineNote(s *cmdutil.Session, failure error) error {
	if failure == nil || s.Bool("plan") {
		return failure
	}
	info := cmdutil.DescribeError(failure)
	if code := wire.Code(info.Code); code == wire.NotReady || code == wire.NotFenced || info.Operation != nil {
		return failure // the leader has described the node's state
	}
	c, err := s.Client()
	if err != nil {
		return failure
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.Ctx), quarantineLookupTimeout)
	defer cancel()
	n, err := c.Node(ctx, s.Arg(0), client.Consistency(wire.Stale))
	if err != nil || n.Status != lifecycle.Quarantined || n.DrainedUntil != 0 {
		return failure
	}
	cause := info.Message
	if info.Retryable { // such a message may claim that nothing was done
		cause = info.Code
	}
	return &cmdutil.Error{Cause: failure, ErrorInfo: cmdutil.ErrorInfo{
		Message: fmt.Sprintf("node %s is quarantined, but its removal did not complete: %s", n.Name, cause),
		Hint:    strings.TrimPrefix(info.Hint+"; to keep the node instead, run chancery node quarantine "+n.Name+" --release", "; ")}}
}

// quarantineLookupTimeout limits how long withQuarantineNote delays an error.
const quarantineLookupTimeout = 2 * time.Second

func newCmdNodeTransferLeader() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "transfer-leader",
		Args:     "[NAME]",
		Summary:  "transfer Raft leadership to another node",
		Examples: []string{"chancery node transfer-leader n3"},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Transferred leadership to {name}",
		Run:      runNodeTransferLeader,
	}
}

func runNodeTransferLeader(s *cmdutil.Session) error {
	s.Object = cmp.Or(s.Arg(0), "another node")
	return operation.Run(s, "", cmdutil.WithArg((*client.Client).TransferLeader, wire.TransferLeader{Target: s.Arg(0)}))
}

func newCmdNodeRebuild() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "rebuild",
		Args:        "NAME",
		Summary:     "reset a stopped node's data so that it resyncs from the cluster",
		Description: "You must run this command on the node's own machine.",
		Flags: []cmdutil.Flag{
			reasonFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Reset the data of node {name}",
		Run:      runNodeRebuild,
	}
}

func runNodeRebuild(s *cmdutil.Session) error {
	return operation.Run(s, "", cmdutil.WithName(s, (*client.Client).RebuildNode, wire.Rebuild{Reason: s.String("reason")}))
}

func nodeCells(n wire.Node) []string {
	return []string{n.Name, lifecycle.NodeID(n.ID).Short(), string(n.Status), strings.Join(n.Roles, ","), output.YesNo(n.Leader), n.Addrs.API, n.Addrs.Public, n.Addrs.Node,
		n.Version, n.Driver, output.Time(n.Joined.At)}
}

func nodeView(n *wire.Node) output.View {
	v := output.View{Value: n, Names: []string{n.Name}}
	v.AddField("node", n.Name)
	v.AddField("id", n.ID)
	v.AddField("incarnation", n.Incarnation)
	v.AddField("status", string(n.Status))
	v.AddField("roles", strings.Join(n.Roles, ", "))
	if f := n.Fence; f != nil {
		v.AddField("stopped signing", operation.FormatLevel(f))
	}
	v.AddField("leader", output.YesNo(n.Leader))
	if n.Region != "" {
		v.AddField("region", n.Region)
	}
	v.AddField("api", n.Addrs.API)
	v.AddField("public", n.Addrs.Public)
	v.AddField("node address", n.Addrs.Node)
	v.AddField("gossip", n.Addrs.Gossip)
	v.AddField("version", n.Version)
	v.AddField("driver", n.Driver)
	v.AddField("algorithms", strings.Join(n.Algorithms, ", "))
	v.AddField("joined", output.Time(n.Joined.At))
	pairs := strconv.Itoa(n.KeyPairs)
	if n.ToTakeOver > 0 {
		pairs += fmt.Sprintf(", and %d to take over from the node before it", n.ToTakeOver)
	}
	v.AddField("key pairs", pairs)
	for _, seal := range n.Seals {
		v.AddField("seal "+seal.ID, sealText(seal))
	}
	if n.DrainedUntil != 0 {
		v.AddField("drained", "until "+output.Time(n.DrainedUntil))
	}
	if n.RemovedAt != 0 {
		v.AddField("removed", output.Time(n.RemovedAt))
	}
	if n.Compromised {
		v.AddField("compromised", "yes")
	}
	return v
}

func newCmdNodeToken() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "token",
		Summary: "create a single-use join token for a new node",
		Examples: []string{
			"chancery node token --out join.token",
			"chancery node token --print-command",
			"chancery node token --replace n3 --out join.token",
			"chancery node token --adopt n3 --out join.token",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("ttl", "expire the join token after `DURATION`").DefaultText("10m"),
			cmdutil.OutputFile("out", "write the join token to a new `FILE` with mode 0600").DefaultText("stdout"),
			cmdutil.Bool("print-command", "print the commands to run on the new machine"),
			cmdutil.String("replace", "make the new node a replacement for `NODE`, and remove the old node").
				Complete(cmdutil.NodeNames),
			cmdutil.String("adopt", "let `NODE` rejoin after losing its disk, and reuse the keys in its HSM").
				Complete(cmdutil.NodeNames),
			cmdutil.Bool("voter", "promote the new node to voter once it has caught up"),
			cmdutil.Bool("signer", "allow the new node to hold keys and sign"),
			cmdutil.Bool("spare", "add a standby node, which replaces any voter that is unreachable for 15 minutes"),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Mutates:  true,
		Sentence: "Created a join token {name}",
		Run:      nodeToken,
	}
}

func nodeToken(s *cmdutil.Session) error {
	if s.Bool("plan") {
		return cmdutil.Usagef("creating a token does not support --plan")
	}
	req := wire.CreateJoinToken{Replace: s.String("replace"), Adopt: s.String("adopt"), Voter: s.Bool("voter"), Signer: s.Bool("signer"), Spare: s.Bool("spare")}
	var err error
	if req.TTL, err = s.Milliseconds("ttl"); err != nil {
		return err
	}
	c, file, err := s.PrepareSecret()
	if err != nil {
		return err
	}
	defer file.Close()
	t, err := c.CreateJoinToken(s.Ctx, req, s.ChangeOptions()...)
	for err == nil && t.Token == "" && s.RequestID() == "" { // the first answer was lost; that token ends by itself
		t, err = c.CreateJoinToken(s.Ctx, req, s.ChangeOptions()...)
	}
	if err != nil {
		return err
	}
	if t.Token == "" {
		return wire.Errorf(wire.RequestIDReused, "this request already created join token %s, whose secret cannot be shown again", t.ID).WithHint("create another: chancery node token")
	}
	if file != nil {
		if err := file.Write(t.Token, "create another join token; this one will expire"); err != nil {
			return err
		}
		t.Token = ""
	}
	warnAboutRegion(s, c, cmp.Or(req.Replace, req.Adopt))
	sum := s.Summary("for one node. It expires " + output.Relative(t.ExpiresAt.Time()))
	if file != nil {
		sum.AddField("Token file", s.String("out"))
	}
	sum.AddField("Token ID", t.ID)
	operation.NoteSecretApproval(sum, t.Approval)
	s.Announce(sum)
	if err := printJoinToken(s, t); err != nil {
		return err
	}
	return operation.AwaitSecret(s, t.Approval)
}

func printJoinToken(s *cmdutil.Session, t *wire.JoinToken) error {
	switch {
	case s.Format == output.FormatJSON || s.Format == output.FormatYAML:
		return s.Print(output.View{Value: t})
	case s.Bool("print-command"):
		return s.WriteFile("", []byte(joinScript(t)), cmdutil.SecretMode)
	case t.Token != "":
		s.Receiptf("join token %s, for one node, until %s", t.ID, output.Time(t.ExpiresAt))
		return s.WriteFile("", []byte(t.Token+"\n"), cmdutil.SecretMode)
	}
	s.Receiptf("join token %s, for one node, until %s", t.ID, output.Time(t.ExpiresAt))
	return nil
}

// warnAboutRegion reminds the operator that a new node does not inherit the region of the one that it
// replaces. The token exists already, so a failed read is ignored; status then reports the region.
func warnAboutRegion(s *cmdutil.Session, c *client.Client, replaced string) {
	if replaced == "" {
		return
	}
	if n, err := c.Node(s.Ctx, replaced); err == nil && n.Region != "" {
		s.Notef("warning: %s is in the region %s, which the new node does not inherit: pass that region to setup-node, or set region = %[2]q in its chancery.toml", n.Name, n.Region)
	}
}

// joinScript returns a script that passes the join token in a file, because other users can
// see arguments.
func joinScript(t *wire.JoinToken) string {
	if t.Token == "" {
		return t.Command + "\n"
	}
	return "umask 077; cat >join.token <<'END'\n" + t.Token + "\nEND\n" + strings.ReplaceAll(t.Command, "TOKEN_FILE", "join.token") + "\n"
}

func newCmdNodePromote() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "promote",
		Args:        "NAME",
		Summary:     "promote a node to voter, signer or both",
		Description: "Without options, the node becomes both a voter and a signer.",
		Examples: []string{
			"chancery node promote n2",
			"chancery node promote n4 --signer",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("voter", "allow the node to vote in Raft"),
			cmdutil.Bool("signer", "allow the node to hold keys and sign"),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Promoted node {name}",
		Run:      promoteNode,
	}
}

func promoteNode(s *cmdutil.Session) error {
	p := wire.Promote{Voter: s.Bool("voter"), Signer: s.Bool("signer")}
	declinesVote := s.IsSet("voter") && !p.Voter
	if !p.Voter && !p.Signer {
		p = wire.Promote{Voter: !declinesVote, Signer: !s.IsSet("signer")}
	}
	if !p.Voter && !p.Signer {
		return promoteToNothing(s)
	}
	var warnings []string
	if declinesVote {
		warnings = append(warnings, "--voter=false does not take a vote away; to do that, run: chancery node demote "+s.Arg(0))
	}
	promote := cmdutil.WithName(s, (*client.Client).Promote, p)
	if !s.IsText() || s.Bool("plan") || !hasRoles(s, p) {
		return operation.RunWithWarnings(s, promote, warnings)
	}
	// The request is still sent, because it restores a vote that Raft's configuration has lost.
	level := s.String("wait")
	op, err := cmdutil.Call(s, promote, operation.WaitOptions(s, level)...)
	return operation.FinishWith(s, func(op *wire.Operation) error {
		op.Warnings = cmdutil.MergeWarnings(op.Warnings, warnings)
		v := operation.Result(s, op)
		if v.Summary.Status == output.Done {
			v.Summary.Sentence = "Node " + s.Arg(0) + " is already " + describePromotion(p) + ". Its roles did not change."
		}
		return s.Print(v)
	}, op, err, level)
}

// hasRoles reports whether the node is known to have every role that p gives. The promotion itself
// reports any error.
func hasRoles(s *cmdutil.Session, p wire.Promote) bool {
	n, err := readNamedNode(s)
	if err != nil {
		return false
	}
	lacksVote := p.Voter && !slices.Contains(n.Roles, "voter")
	lacksSigning := p.Signer && !slices.Contains(n.Roles, "signer")
	return !lacksVote && !lacksSigning
}

func readNamedNode(s *cmdutil.Session) (*wire.Node, error) {
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	return c.Node(s.Ctx, s.Arg(0))
}

func describePromotion(p wire.Promote) string {
	switch {
	case !p.Signer:
		return "a voter"
	case !p.Voter:
		return "a signer"
	}
	return "a voter and a signer"
}

// promoteToNothing succeeds without a change, because released versions accept the command line.
// The server would refuse such a request.
func promoteToNothing(s *cmdutil.Session) error {
	n, err := readNamedNode(s)
	if err != nil {
		return err
	}
	op := &wire.Operation{Verb: "node promote", Subject: n.Name, Plan: s.Bool("plan"), Complete: true,
		Warnings: []string{"--voter=false and --signer=false leave no role to give, so nothing was changed; to take a vote away, run: chancery node demote " + n.Name}}
	v := operation.View(op)
	v.Summary = &output.Summary{Status: output.Info, Sentence: "The roles of node " + n.Name + " did not change."}
	v.Summary.Warn(op.Warnings...)
	return s.Print(v)
}

func newCmdNodeDemote() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "demote",
		Args:    "NAME",
		Summary: "take a node's vote away",
		Description: `
			The node stays a member, and a signer keeps signing. If the node is the leader, it hands
			over leadership first. The command fails if the other voters that are running would not
			be a majority. Use --plan to see which failures the cluster would no longer survive.`,
		Examples: []string{
			"chancery node demote n2 --plan",
			"chancery node demote n2",
		},
		Flags: []cmdutil.Flag{
			cmdutil.YesFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Demoted node {name}",
		Run:      runNodeDemote,
	}
}

func runNodeDemote(s *cmdutil.Session) error {
	if err := s.Confirm(fmt.Sprintf("This will take the vote of node %s away (preview with --plan)", s.Arg(0)), s.Arg(0)); err != nil {
		return err
	}
	return operation.Run(s, "", cmdutil.WithName(s, (*client.Client).Demote, wire.Demote{}))
}

func reasonFlag() cmdutil.Flag {
	return cmdutil.Text("reason", "record `TEXT` as the reason in the cluster's log").AllowEmpty()
}
