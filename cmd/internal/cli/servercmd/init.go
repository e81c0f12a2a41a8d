//go:build !clientonly && !windows

package servercmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/cmd/internal/sudo"
)

const (
	initTimeout                   = 3 * time.Minute // includes generating the kit
	initSentence cmdutil.Sentence = "Created cluster {name}"
)

// NewCmdInit returns the init command.
func NewCmdInit() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "init",
		Category: cmdutil.CategoryServer,
		Summary:  "bootstrap a new cluster on this node",
		Description: `
			The cluster needs a kit, which decrypts its backups and restores its keys. Pass --kit, or
			run the command in a terminal, which prompts for a passphrase and writes a new kit beside
			admin.key. Otherwise the cluster has no backups until you run 'chancery cluster set-kit'.`,
		Examples: []string{"chancery init --config /etc/chancery/chancery.toml --admin-out ./admin --kit kit.pub"},
		Flags: []cmdutil.Flag{
			configFlag(),
			cmdutil.String("admin-out", "write the first admin's ca.pem, admin.crt and admin.key to `DIR`").Required(),
			publicKitFlag(),
		},
		Sentence: initSentence,
		RunLocal: runInit,
	}
}

func publicKitFlag() cmdutil.Flag {
	return cmdutil.InputFile("kit", "use the public kit `FILE` from 'chancery ceremony init'")
}

func runInit(c *cli.Context) error {
	conf, err := loadConfigAsService(c)
	if err != nil {
		return err
	}
	dir := c.String("admin-out")
	if err := daemon.CheckInit(conf, dir); err != nil {
		return err
	}
	source, err := kitForInit(c, dir)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.Context, initTimeout)
	defer cancel()
	id, err := daemon.InitWithKit(ctx, conf, source, dir, cmdutil.Version, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	advice := "The cluster has no kit, and so no backups. On your workstation, run: chancery cluster set-kit"
	if source != nil {
		_ = sudo.AsCaller(func() error { // the service user may be unable to read dir
			advice = custody.KitAdvice(dir)
			return nil
		})
	}
	summary := done(initSentence, conf.Cluster.Name+" on "+conf.NodeName)
	summary.AddField("Cluster ID", id)
	summary.AddField("Admin's credential", c.String("admin-out"))
	summary.Warn("Move admin.key off this server; a node needs it only during recover or restore.")
	if advice != "" {
		summary.Warn(advice)
		advice += "\n"
	}
	summary.Next = output.Step{Label: "Start the node", Command: startCommand(c)}
	announce(c, summary, fmt.Sprintf("cluster %s (%s) was created on %s.\nThe admin's credential is in %s. Move admin.key off this server; a node needs it only during recover or restore.\n%sNext: %s\n",
		conf.Cluster.Name, id, conf.NodeName, dir, advice, startCommand(c)))
	return nil
}

// kitForInit returns the source of the new cluster's kit. Without --kit and a terminal it returns nil,
// because a generated passphrase would have to be written on this node.
func kitForInit(c *cli.Context, dir string) (source kit.Source, err error) {
	err = cmdutil.WithLocalSession(c, []cmdutil.Flag{publicKitFlag()}, func(s *cmdutil.Session) error {
		return sudo.AsCaller(func() error {
			switch {
			case s.IsSet("kit"):
				public, err := custody.ReadPublicKit(s, s.String("kit"))
				source = public.Source()
				return err
			case !s.Interactive():
				return nil
			}
			if _, err := os.Stat(filepath.Join(dir, kit.PublicFileName)); err == nil {
				s.Notef("The kit in %s is from an earlier run, and cannot verify this cluster's backups until you have held one ceremony: chancery ceremony request --out request", dir)
			}
			create, err := custody.PrepareKit(s, dir)
			source = ownedByCaller(create, dir)
			return err
		})
	})
	return source, err
}

// ownedByCaller returns a Source that creates the kit in dir for the user who ran sudo.
func ownedByCaller(create kit.Source, dir string) kit.Source {
	return func(founders kit.Founders) (public *kit.Public, err error) {
		err = sudo.AsCaller(func() (err error) {
			if public, err = create(founders); err != nil {
				return err
			}
			for _, name := range []string{kit.FileName, kit.PublicFileName} {
				if err := sudo.ChownToCaller(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
					return err
				}
			}
			return nil
		})
		return public, err
	}
}
