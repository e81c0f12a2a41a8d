//go:build !clientonly && !windows

package servercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/authority/cpu"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// NewCmdServer returns the server command.
func NewCmdServer() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "server",
		Category: cmdutil.CategoryServer,
		Summary:  "run a node",
		Examples: []string{
			"chancery server --config /etc/chancery/chancery.toml",
			"chancery server --check-config",
		},
		Flags: []cmdutil.Flag{
			configFlag(),
			cmdutil.Bool("check-config", "validate the configuration and exit"),
			cmdutil.Bool("without-guard",
				"do not check whether the data directory was restored from an old copy; the cluster may lose committed changes"),
			cmdutil.String("accept-leader",
				"trust the node with this `ID` as the leader, even if this node's outdated data shows it as 'not eligible to lead'"),
			cmdutil.Bool("end-with-stdin", "exit when stdin closes").Hidden(),
		},
		RunLocal: runServer,
	}
}

func runServer(c *cli.Context) error {
	conf, err := loadConfig(c)
	if err != nil {
		return err
	}
	if c.Bool("check-config") {
		summary := &output.Summary{Status: output.Done, Sentence: "The configuration in " + c.String("config") + " is valid."}
		summary.AddField("Node", conf.NodeName)
		summary.AddField("Data", conf.DataDir)
		announce(c, summary, fmt.Sprintf("%s is valid: node %s, data in %s\n", c.String("config"), conf.NodeName, conf.DataDir))
		return nil
	}
	if c.IsSet("accept-leader") {
		if err := conf.AcceptLeader(lifecycle.NodeID(c.String("accept-leader"))); err != nil {
			return err
		}
	}
	if c.Bool("without-guard") {
		conf.WithoutGuard()
	}
	if err := conf.DropRoot(); err != nil {
		return err
	}
	cpu.AddSpareProcs()
	ctx, stop := signal.NotifyContext(c.Context, syscall.SIGTERM, os.Interrupt)
	defer stop()
	defer surviveSignals()()
	if c.Bool("end-with-stdin") {
		ctx = endWithStdin(ctx)
	}
	defer notify("STOPPING=1")
	if !conf.Pprof {
		runtime.MemProfileRate = 0 // sampling allocations costs about 1 % of the CPU time
	}
	err = daemon.Run(ctx, conf, cmdutil.Version, func(*daemon.Daemon) { notify("READY=1") })
	if errors.Is(err, hsm.ErrLocked) {
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Exit: cmdutil.ExitLocked}, Cause: err}
	}
	if errors.Is(err, daemon.ErrGuardUnwritable) { // a restart cannot help, and would reach systemd's start limit
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Exit: fsm.ExitUntrusted}, Cause: err}
	}
	if errors.Is(err, daemon.ErrIdentityUnavailable) {
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Exit: fsm.ExitStorage}, Cause: err}
	}
	return err
}

// loadConfig reads the server's configuration.
func loadConfig(c *cli.Context) (daemon.Config, error) {
	return daemon.LoadConfig(c.String("config"), os.Environ())
}

// endWithStdin returns a context that ends when stdin is closed, which means that the parent
// process has ended.
func endWithStdin(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
			slog.Debug("read standard input", "err", err)
		}
	}()
	return ctx
}

func notify(state string) {
	if err := daemon.Notify(state); err != nil {
		slog.Warn("notify the service manager", "err", err)
	}
}

func configFlag() cmdutil.Flag {
	return cmdutil.InputFile("config", "read the node's configuration from `FILE`").
		Default(packageConfig).Env("CHANCERY_CONFIG")
}

func socketFlag() cmdutil.Flag {
	return cmdutil.String("socket", "connect to the node's admin socket at `PATH`").
		DefaultText("admin.sock in data_dir")
}
