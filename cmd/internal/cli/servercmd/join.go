//go:build !clientonly && !windows

package servercmd

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	joinSentence    cmdutil.Sentence = "Joined {name} to the cluster"
	rebuildSentence cmdutil.Sentence = "Reset the data of {name}"
)

// NewCmdJoin returns the join command.
func NewCmdJoin() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "join",
		Category:    cmdutil.CategoryServer,
		Summary:     "join this node to an existing cluster",
		Description: "First create a join token with 'chancery node token'.",
		Examples: []string{
			"chancery join --config /etc/chancery/chancery.toml --token-file join.token",
			"chancery join --adopt --token-file join.token",
		},
		Flags: []cmdutil.Flag{
			configFlag(),
			cmdutil.InputFile("token-file", "read the join token from `FILE`, or - for stdin").Required(),
			cmdutil.Bool("adopt",
				"reuse the keys that are already in this node's HSM; needs a join token created with --adopt"),
		},
		Sentence: joinSentence,
		RunLocal: runJoin,
	}
}

func runJoin(c *cli.Context) error {
	conf, err := loadConfigAsService(c)
	if err != nil {
		return err
	}
	progress := new(cmdutil.Progress)
	if c.String("token-file") != "-" || !cmdutil.IsTerminal(c.App.Reader) { // do not overwrite typed input
		progress = cmdutil.StartProgress(c.App.ErrWriter, "joining the cluster")
	}
	w, err := daemon.Join(c.Context, conf, daemon.JoinRequest{TokenFile: c.String("token-file"), Adopt: c.Bool("adopt"), Version: cmdutil.Version})
	progress.Stop()
	if err != nil {
		return err
	}
	receipt := fmt.Sprintf("%s is a member%s.\nNext: %s\n", conf.NodeName, rolesText(w), startCommand(c))
	summary := done(joinSentence, conf.NodeName)
	summary.Note("It is a member" + rolesText(w) + ".")
	summary.Next = output.Step{Label: "Start it", Command: startCommand(c)}
	if !w.Signer || w.Vote == "" {
		receipt += "Then, as an admin: chancery node promote " + conf.NodeName + "\n"
		summary.Note("Once it runs, an admin can promote it: chancery node promote " + conf.NodeName)
	}
	announce(c, summary, receipt)
	return nil
}

// NewCmdNodeRebuild returns the node rebuild command.
func NewCmdNodeRebuild() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "rebuild",
		Summary: "reset the data of the stopped node on this machine",
		Description: `
			If you select the node with --config or CHANCERY_CONFIG, you can omit NAME. The command
			does not delete the node's old Raft log and state. It moves them aside and prints their
			new location. The node keeps its identity, keys and audit journal.`,
		Examples: []string{"sudo chancery node rebuild --config /etc/chancery/chancery.toml"},
		Flags: []cmdutil.Flag{
			configFlag(),
			cmdutil.Bool("discard-lost-entries", "rebuild even if this node has the only copy of some revocations"),
		},
		Sentence: rebuildSentence,
		RunLocal: runNodeRebuild,
	}
}

func runNodeRebuild(c *cli.Context) error {
	conf, err := loadConfigAsService(c)
	if err != nil {
		return err
	}
	if name := c.Args().First(); name != "" && !strings.EqualFold(name, conf.NodeName) {
		return cmdutil.Usagef("%s configures node %s, not %s: run the command on that node, or omit --config and CHANCERY_CONFIG", c.String("config"), conf.NodeName, name)
	}
	if c.Bool("discard-lost-entries") {
		conf.DiscardLostEntries()
	}
	aside, err := daemon.Rebuild(conf)
	if err != nil {
		return err
	}
	summary := done(rebuildSentence, conf.NodeName)
	summary.AddField("Old log and state", aside)
	summary.Note("Once it runs, an admin must give it its vote back: chancery node promote " + conf.NodeName)
	summary.Next = output.Step{Label: "Start it", Command: startCommand(c)}
	announce(c, summary, fmt.Sprintf("the old log and state of %s are in %s.\nNext: %s\nThen, as an admin, to give it its vote back: chancery node promote %s\n",
		conf.NodeName, aside, startCommand(c), conf.NodeName))
	return nil
}

// rolesText describes what a new member may do.
func rolesText(w daemon.Welcome) string {
	vote := map[lifecycle.Vote]string{"": "without a vote", lifecycle.VoteSoon: "becomes a voter once it has caught up",
		lifecycle.VoteSpare: "replaces any voter that is unreachable for 15 minutes"}[w.Vote]
	if w.Signer {
		return ", may sign, and " + strings.Replace(vote, "without", "is without", 1)
	}
	return ", " + vote + " and without the right to sign"
}
