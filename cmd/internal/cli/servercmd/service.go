//go:build !clientonly && !windows

package servercmd

import (
	"os"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/fsm/shell"
)

// packageConfig is the configuration file that the package's systemd unit uses.
const packageConfig = "/etc/chancery/chancery.toml"

// loadConfigAsService reads the configuration and switches from root to the service user. After
// that, paths from the command line must be opened within sudo.AsCaller.
func loadConfigAsService(c *cli.Context) (daemon.Config, error) {
	conf, err := loadConfig(c)
	if err == nil {
		err = conf.SwitchUser(c.App.ErrWriter)
	}
	return conf, err
}

// startCommand returns the command that starts this node.
func startCommand(c *cli.Context) string {
	_, noSystemd := os.Stat("/run/systemd/system")
	_, noUnit := os.Stat("/lib/systemd/system/chancery.service")
	if c.String("config") == packageConfig && noSystemd == nil && noUnit == nil {
		return "sudo systemctl start chancery && sudo systemctl enable chancery"
	}
	return "chancery server --config " + shell.Quote(c.String("config"))
}
