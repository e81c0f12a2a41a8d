package clustercmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdNodeOrphans() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "orphans",
		Args:    "[NAME]",
		Summary: "list or destroy unused key pairs in the nodes' key stores",
		Examples: []string{
			"chancery node orphans",
			"chancery node orphans n2 --remove 0f1e2d3c4b5a69788796a5b4c3d2e1f0 --reason 'left over from a test'",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("remove", "destroy the key pair with this `ID` on node NAME; cannot be undone"),
			cmdutil.Text("reason", "record `TEXT` in the audit journal as the reason for the removal").AllowEmpty(),
			cmdutil.YesFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Sentence: "Destroyed {name}",
		Run:      orphans,
	}
}

func orphans(s *cmdutil.Session) error {
	c, err := s.Client()
	if err != nil {
		return err
	}
	if s.String("remove") != "" {
		return removeOrphan(s, c)
	}
	nodes, err := nodesToSearch(s, c)
	if err != nil {
		return err
	}
	all := wire.List[wire.Orphan]{Items: []wire.Orphan{}}
	var missing []string
	for _, n := range nodes {
		l, err := c.Orphans(s.Ctx, n.Name, client.At(n.Addrs.API))
		switch {
		case err != nil && len(nodes) == 1:
			return err
		case err != nil:
			missing = append(missing, n.Name)
			all.Warnings = append(all.Warnings, fmt.Sprintf("cannot list the key store of %s: %v", n.Name, err))
			continue
		}
		all.Items, all.Position = append(all.Items, l.Items...), l.Position
		all.Warnings = cmdutil.MergeWarnings(all.Warnings, l.Warnings)
	}
	s.Warn(all.Warnings)
	if len(missing) == len(nodes) {
		return fmt.Errorf("cannot list the key store of any node: chancery status")
	}
	if err := s.Print(output.OrphansView(all)); err != nil || len(missing) == 0 {
		return err
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "unavailable", Exit: cmdutil.ExitUnavailable, Retryable: true,
		Message: "the result is incomplete: it lacks the key store of " + output.List(missing),
		Hint:    "check the nodes with chancery status, or select one: chancery node orphans NAME"}}
}

// nodesToSearch returns the nodes to look at: the one that was named, or all members.
func nodesToSearch(s *cmdutil.Session, c *client.Client) ([]wire.Node, error) {
	if name := s.Arg(0); name != "" {
		n, err := c.Node(s.Ctx, name)
		if err != nil {
			return nil, err
		}
		return []wire.Node{*n}, nil
	}
	l, err := c.Nodes(s.Ctx)
	return slices.DeleteFunc(l.Items, func(n wire.Node) bool { return n.Status == lifecycle.Removed }), err
}

func removeOrphan(s *cmdutil.Session, c *client.Client) error {
	name, id := s.Arg(0), strings.ToLower(s.String("remove"))
	if name == "" {
		return cmdutil.Usagef("--remove needs the node that holds the key pair: chancery node orphans NAME --remove %s", id)
	}
	n, err := c.Node(s.Ctx, name)
	if err != nil {
		return err
	}
	if err := s.Confirm(fmt.Sprintf("This will permanently destroy the key pair %s in the key store of %s", id, n.Name), id); err != nil {
		return err
	}
	r, err := c.RemoveOrphan(s.Ctx, n.Name, wire.RemoveOrphan{ID: id, Reason: s.String("reason")}, client.At(n.Addrs.API))
	if err != nil {
		return err
	}
	v := output.View{Value: r, Names: []string{r.ID}}
	v.AddField("removed", r.ID)
	v.AddField("node", r.Node)
	v.AddField("request", r.RequestID)
	v.Summary = s.Summary("key pair " + r.ID + " on node " + r.Node)
	v.Summary.RequestID = r.RequestID
	return s.Print(v)
}
