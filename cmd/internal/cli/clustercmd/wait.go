package clustercmd

import (
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

func newCmdNodeWait() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "wait",
		Args:    "NAME",
		Summary: "wait until a node is ready after starting or joining",
		Description: `
			A node is ready when it has caught up with the leader. If the node is being promoted to
			voter, the promotion must also be complete. A signing node must also have checked its
			key store and received the leader's permission to sign. For a drained or quarantined
			node, the command skips the key store and signing checks.

			With the setting tls_issuer, a node that joined in the last 20 seconds must also have
			its certificate from that CA.

			The command connects to the node's own API address. If the node is not ready within
			--timeout, the exit code is 3. If the node was removed or has lost all its key pairs,
			the exit code is 1.

			While an unused join token is valid, the command also waits for a node that is unknown
			or was removed, because that node may be about to join.`,
		Examples: []string{"chancery node wait n2 --timeout 5m"},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Run:      waitForNode,
	}
}

func waitForNode(s *cmdutil.Session) error {
	if s.Bool("stale") {
		return cmdutil.Usagef("cannot wait with --stale; use chancery node show %s --stale", s.Arg(0))
	}
	node, err := operation.AwaitNode(s, s.Arg(0))
	if err != nil {
		return err
	}
	v := nodeView(node)
	v.Summary = &output.Summary{Status: output.Done, Sentence: "Node " + node.Name + " is ready."}
	return s.Print(v)
}
