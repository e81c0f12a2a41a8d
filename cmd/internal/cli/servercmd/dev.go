//go:build !clientonly && !windows

package servercmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/dev"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/shell"
)

const devDetachTimeout = 3 * time.Minute

const (
	startedDev  cmdutil.Sentence = "Started {name}"
	stoppedDev  cmdutil.Sentence = "Stopped the development cluster"
	killedNode  cmdutil.Sentence = "Killed node {name}"
	startedNode cmdutil.Sentence = "Started node {name}"
)

// NewCmdDev returns the dev command group.
func NewCmdDev() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "dev",
		Category: cmdutil.CategoryServer,
		Summary:  "run a local cluster for development",
		Examples: []string{
			"chancery dev",
			"chancery dev --demo",
			"chancery dev --nodes 5 --keystore pkcs11 --detach",
		},
		Flags: []cmdutil.Flag{
			devDirFlag(),
			cmdutil.Int("nodes", "start `N` nodes", 3),
			cmdutil.Enum("keystore", "store keys with `DRIVER`", "soft", "pkcs11").
				Explain(map[string]string{
					"soft":   "encrypted files",
					"pkcs11": "one SoftHSM token per node",
				}).Lenient().Default("soft"),
			cmdutil.String("module", "load the PKCS#11 module at `PATH`"),
			cmdutil.String("est", "serve EST for `LABEL`, which is ISSUER.PROFILE"),
			cmdutil.Bool("demo", "create a certificate authority named "+dev.DemoIssuer+", unless it exists"),
			cmdutil.Bool("detach", "run in the background, and return once every node can sign"),
		},
		Sentence: startedDev,
		RunLocal: startDev,
		Subcommands: []*cmdutil.Command{
			newCmdDevStop(),
			newCmdDevKill(),
			newCmdDevStart(),
		},
	}
}

func newCmdDevStop() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "stop",
		Summary:  "stop the development cluster",
		Examples: []string{"chancery dev stop"},
		Flags: []cmdutil.Flag{
			devDirFlag(),
		},
		Sentence: stoppedDev,
		RunLocal: controlDev(0, stoppedDev, output.Step{Label: "Start it again", Command: "chancery dev --dir {dir}"},
			"the cluster has stopped; to start it again: chancery dev --dir {dir}"),
	}
}

func newCmdDevKill() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "kill",
		Args:     "N",
		Summary:  "kill a node with SIGKILL to simulate a crash",
		Examples: []string{"chancery dev kill 1"},
		Flags: []cmdutil.Flag{
			devDirFlag(),
		},
		Sentence: killedNode,
		RunLocal: controlDev(1, killedNode, output.Step{Label: "Start it again", Command: "chancery dev start {n} --dir {dir}"},
			"n{n} was killed; to start it again: chancery dev start {n} --dir {dir}"),
	}
}

func newCmdDevStart() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "start",
		Args:     "N",
		Summary:  "restart a killed node, and wait until it accepts connections",
		Examples: []string{"chancery dev start 1"},
		Flags: []cmdutil.Flag{
			devDirFlag(),
		},
		Sentence: startedNode,
		RunLocal: controlDev(1, startedNode, output.Step{Label: "See whether it has caught up", Command: "chancery status"},
			"n{n} was started and will sign once it has caught up: chancery status"),
	}
}

// controlDev returns an action that sends its command to the running cluster. It then prints
// the sentence and the next step in the text format, and done in the others. In next and done, it
// replaces {n} by the node's number and {dir} by the cluster's directory.
func controlDev(args int, sentence cmdutil.Sentence, next output.Step, done string) func(*cli.Context) error {
	return func(c *cli.Context) error {
		if c.NArg() > args {
			return cmdutil.Usagef("unexpected argument %q", c.Args().Get(args))
		}
		if err := dev.Control(c.String("dir"), append([]string{c.Command.Name}, c.Args().Slice()...)...); err != nil {
			return err
		}
		node := strings.TrimPrefix(c.Args().First(), "n")
		fill := strings.NewReplacer("{n}", node, "{dir}", shell.Quote(c.String("dir"))).Replace
		summary := &output.Summary{Status: output.Done, Sentence: sentence.Past("n" + node),
			Next: output.Step{Label: next.Label, Command: fill(next.Command)}}
		if !announceDev(c, summary) {
			fmt.Fprintln(c.App.ErrWriter, fill(done))
		}
		return nil
	}
}

func startDev(c *cli.Context) error {
	switch {
	case c.NArg() > 0:
		return cmdutil.Usagef("unexpected argument %q", c.Args().First())
	case c.Bool("detach"):
		return detachDev(c)
	}
	return runDev(c)
}

func runDev(c *cli.Context) error {
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	ctx, stop := signal.NotifyContext(c.Context, syscall.SIGTERM, os.Interrupt)
	defer stop()
	say := func(format string, args ...any) { fmt.Fprintf(c.App.ErrWriter, format+"\n", args...) }
	o := dev.Options{Dir: c.String("dir"), Nodes: c.Int("nodes"), KeyStore: c.String("keystore"), Module: c.String("module"), ESTLabel: c.String("est"),
		Demo: c.Bool("demo"), Binary: binary}
	progress := startDevProgress(c)
	defer progress.Stop()
	o.Say = func(format string, args ...any) {
		if visible := progress.Setf(format, args...); !visible {
			say(format, args...)
		}
	}
	return dev.Run(ctx, o, cmdutil.Version, func() {
		progress.Stop()
		if !announceDev(c, runningSummary(c, binary)) {
			greet(say, o)
		}
	})
}

func readyMessage(nodes int) string {
	if nodes == 1 {
		return "1 node is up and can sign."
	}
	return fmt.Sprintf("%d nodes are up and can sign.", nodes)
}

func greet(say func(string, ...any), o dev.Options) {
	say("\n%s In another terminal:\n", readyMessage(o.Nodes))
	say("    . %s", filepath.Join(o.Dir, "env"))
	say("    chancery key create hello --purpose artifact --alg ES256 --owner you@example.com --reason 'try it out'")
	say("    echo hello > hello.txt && chancery sign hello --in hello.txt --out hello.sig\n")
}

// detachDev runs the same command in a new session and waits for the env file, which is
// written last.
func detachDev(c *cli.Context) error {
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	dir := c.String("dir")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create the directory: %w", err)
	}
	env := filepath.Join(dir, "env")
	if err := os.Remove(env); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove the old env file: %w", err)
	}
	log, err := os.OpenFile(filepath.Join(dir, "log"), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open the log: %w", err)
	}
	defer log.Close()
	cmd := exec.Command(binary, "dev", "--dir", dir, "--nodes", fmt.Sprint(c.Int("nodes")), "--keystore", c.String("keystore"))
	if c.IsSet("module") {
		cmd.Args = append(cmd.Args, "--module", c.String("module"))
	}
	if c.IsSet("est") {
		cmd.Args = append(cmd.Args, "--est", c.String("est"))
	}
	if c.Bool("demo") {
		cmd.Args = append(cmd.Args, "--demo")
	}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start in the background: %w", err)
	}
	return awaitDev(c, cmd, env, log.Name())
}

func awaitDev(c *cli.Context, cmd *exec.Cmd, env, log string) error {
	timeout := devDetachTimeout
	if c.Bool("demo") {
		timeout += dev.DemoTimeout
	}
	ctx, cancel := context.WithTimeout(c.Context, timeout)
	defer cancel()
	progress := startDevProgress(c)
	defer progress.Stop()
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		if _, err := os.Stat(env); err == nil {
			progress.Stop()
			if announceDev(c, runningSummary(c, cmd.Path)) {
				return nil
			}
			fmt.Fprintf(c.App.ErrWriter, "%s\nNext: . %s\nTo stop the cluster: chancery dev stop --dir %s\n", readyMessage(c.Int("nodes")), shell.Quote(env), shell.Quote(filepath.Dir(env)))
			return nil
		}
		select {
		case err := <-ended:
			text, readErr := os.ReadFile(log)
			return errors.Join(fmt.Errorf("the cluster did not come up: %v\n%s", err, text), readErr)
		case <-ctx.Done():
			return fmt.Errorf("the cluster is not up yet: see %s", log)
		case <-tick.C:
		}
	}
}

func devDirFlag() cmdutil.Flag {
	return cmdutil.String("dir", "use `DIR` for the cluster's files").Default("chancery-dev").Env("CHANCERY_DEV_DIR")
}
