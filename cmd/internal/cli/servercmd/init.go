//go:build !clientonly && !windows

package servercmd

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

const (
	initTimeout                   = time.Minute
	initSentence cmdutil.Sentence = "Created cluster {name}"
)

// NewCmdInit returns the init command.
func NewCmdInit() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "init",
		Category: cmdutil.CategoryServer,
		Summary:  "bootstrap a new cluster on this node",
		Examples: []string{"chancery init --config /etc/chancery/chancery.toml --admin-out ./admin"},
		Flags: []cmdutil.Flag{
			configFlag(),
			cmdutil.String("admin-out", "write the first admin's ca.pem, admin.crt and admin.key to `DIR`").Required(),
		},
		Sentence: initSentence,
		RunLocal: runInit,
	}
}

func runInit(c *cli.Context) error {
	conf, err := loadConfigAsService(c)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.Context, initTimeout)
	defer cancel()
	id, err := daemon.Init(ctx, conf, c.String("admin-out"), cmdutil.Version, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	summary := done(initSentence, conf.Cluster.Name+" on "+conf.NodeName)
	summary.AddField("Cluster ID", id)
	summary.AddField("Admin's credential", c.String("admin-out"))
	summary.Warn("Move admin.key off this server; a node needs it only during recover or restore.")
	summary.Next = output.Step{Label: "Start the node", Command: startCommand(c)}
	announce(c, summary, fmt.Sprintf("cluster %s (%s) was created on %s.\nThe admin's credential is in %s. Move admin.key off this server; a node needs it only during recover or restore.\nNext: %s\n",
		conf.Cluster.Name, id, conf.NodeName, c.String("admin-out"), startCommand(c)))
	return nil
}
