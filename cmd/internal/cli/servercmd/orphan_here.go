//go:build !clientonly && !windows

package servercmd

import (
	"errors"
	"log/slog"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdKeystoreOrphans() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "orphans",
		Summary:  "list unused key pairs while the node is stopped",
		Examples: []string{"chancery keystore orphans --config /etc/chancery/chancery.toml"},
		Flags: []cmdutil.Flag{
			configFlag(),
		},
		Run: orphansHere,
	}
}

func orphansHere(s *cmdutil.Session) error {
	conf, err := loadConfigAsService(s.Context)
	if err != nil {
		return err
	}
	here, err := daemon.OrphansHere(s.Ctx, conf, slog.New(slog.DiscardHandler))
	if errors.Is(err, disk.ErrLocked) {
		return wire.Errorf(wire.NotAvailable, "the key store is in use by the running node").WithHint("query the node instead: chancery node orphans %s", conf.NodeName)
	}
	if err != nil {
		return err
	}
	s.Notef("based on the node's state at %s; to remove a key pair, start the node and run: chancery node orphans %s --remove ID", here.AsOf, conf.NodeName)
	return s.Print(output.OrphansView(wire.List[wire.Orphan]{Items: api.Orphans(conf.NodeName, here.Orphans), AsOf: wire.Time(here.AsOf)}))
}
