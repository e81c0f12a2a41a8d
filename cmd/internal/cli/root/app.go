package root

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/internal/cli/agentcmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/applycmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/auditcmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/authcmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/backupcmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/ceremonycmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/certcmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/clustercmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/consumercmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/issuercmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/keycmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/cli/scancmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/signcmd"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// clientCommands returns the commands of every build. Help keeps this order within a category.
func clientCommands() []*cmdutil.Command {
	return []*cmdutil.Command{
		keycmd.NewCmdKey(),
		signcmd.NewCmdSign(),
		signcmd.NewCmdVerify(),
		signcmd.NewCmdJWT(),
		keycmd.NewCmdRotation(),
		consumercmd.NewCmdConsumer(),
		agentcmd.NewCmdAgent(),
		certcmd.NewCmdCert(),
		issuercmd.NewCmdIssuer(),
		issuercmd.NewCmdProfile(),
		certcmd.NewCmdCRL(),
		authcmd.NewCmdACME(),
		certcmd.NewCmdSSH(),
		authcmd.NewCmdLogin(),
		authcmd.NewCmdLogout(),
		authcmd.NewCmdAuth(),
		authcmd.NewCmdPrincipal(),
		authcmd.NewCmdToken(),
		authcmd.NewCmdIDP(),
		authcmd.NewCmdProposal(),
		clustercmd.NewCmdStatus(),
		authcmd.NewCmdConsole(),
		auditcmd.NewCmdEvents(),
		auditcmd.NewCmdLog(),
		auditcmd.NewCmdAudit(),
		auditcmd.NewCmdReport(),
		scancmd.NewCmdScan(),
		applycmd.NewCmdApply(),
		applycmd.NewCmdExport(),
		clustercmd.NewCmdCluster(),
		clustercmd.NewCmdNode(),
		clustercmd.NewCmdUnseal(),
		operation.NewCmdOperations(),
		operation.NewCmdWait(),
		ceremonycmd.NewCmdCeremony(),
		backupcmd.NewCmdBackup(),
		backupcmd.NewCmdSnapshot(),
		authcmd.NewCmdContext(),
		newCmdCompletion(),
		newCmdVersion(),
		newCmdHelp(),
	}
}

func newCmdRoot() *cmdutil.Command {
	root := &cmdutil.Command{
		Name:    "chancery",
		Summary: "manage signing keys and certificates in a Chancery cluster",
		Examples: []string{
			"chancery dev --detach && . chancery-dev/env",
			"chancery key create ci --purpose artifact --owner you@example.com --reason 'sign releases'",
			"chancery sign ci --in hello.txt --out hello.sig",
		},
		Flags:       globalFlags(),
		Subcommands: clientCommands(),
	}
	merge(root, serverCommands())
	slices.SortStableFunc(root.Subcommands, func(a, b *cmdutil.Command) int {
		return slices.Index(cmdutil.Categories, a.Category) - slices.Index(cmdutil.Categories, b.Category)
	})
	return root
}

// merge adds server commands to parent. One that shares its name with a client command, such
// as node rebuild, becomes that command's OnNode variant.
func merge(parent *cmdutil.Command, commands []*cmdutil.Command) {
	for _, c := range commands {
		switch existing := parent.Subcommand(c.Name); {
		case existing == nil:
			parent.Subcommands = append(parent.Subcommands, c)
		case c.Runnable():
			existing.OnNode = c
			existing.Description += "\n\n" + c.Description
			existing.Flags = append(existing.Flags, c.Flags...)
			existing.Examples = append(existing.Examples, c.Examples...)
		default:
			merge(existing, c.Subcommands)
		}
	}
}

// Run executes a command line and returns its exit code.
func Run(args []string, in io.Reader, out, errOut io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	defer context.AfterFunc(ctx, stop)() // a second Ctrl-C ends the process at once
	return RunContext(ctx, args, in, out, errOut)
}

// RunContext is like Run, without signal handling.
func RunContext(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	app := newCmdRoot()
	if len(args) > 1 && args[1] == completeWord {
		return complete(app, args[2:], out)
	}
	args = expandAliases(app, args)
	err := execute(ctx, app, args, in, out, errOut)
	if err == nil {
		return cmdutil.ExitOK
	}
	var said *cmdutil.SilentError
	switch {
	case errors.As(err, &said):
		return said.Exit
	case clustercmd.IsStatusCheck(args):
		return clustercmd.PrintCheckError(out, err)
	}
	var advice []string
	if advised, ok := errors.AsType[*advisedError](err); ok {
		advice = advised.advice
	}
	if terminal := cmdutil.TextTerminal(cmdutil.FormatIn(args), out, errOut); terminal != nil {
		return cmdutil.PrintTextError(terminal, err, advice)
	}
	asJSON := cmdutil.WantsJSON(args)
	exit := cmdutil.PrintError(errOut, asJSON, err)
	if !asJSON {
		for _, line := range advice {
			fmt.Fprintln(errOut, line)
		}
	}
	return exit
}

func execute(ctx context.Context, root *cmdutil.Command, args []string, in io.Reader, out, errOut io.Writer) error {
	line, err := permute(root, redactTokens(args))
	if err != nil {
		return err
	}
	if line.help {
		if line.name == "" && cmdutil.TextTerminal(cmdutil.FormatIn(args), out, out) != nil {
			_, err := io.WriteString(out, everydayPage(root))
			return err
		}
		return printHelp(out, line.name, line.command)
	}
	built := root.Build()
	app := &cli.App{
		Name:                      root.Name,
		HelpName:                  root.Name,
		Flags:                     built.Flags,
		Commands:                  built.Subcommands,
		OnUsageError:              built.OnUsageError,
		Reader:                    in,
		Writer:                    out,
		ErrWriter:                 errOut,
		HideHelp:                  true,
		HideVersion:               true,
		DisableSliceFlagSeparator: true,
		ExitErrHandler:            func(*cli.Context, error) {}, // RunContext chooses the exit code
	}
	return line.advise(app.RunContext(ctx, line.argv))
}

// redactTokens removes the secret from each argument that is a token, so that no command can print
// or send it. Commands read secrets from files.
func redactTokens(args []string) []string {
	args = slices.Clone(args)
	for i, arg := range args {
		if strings.HasPrefix(arg, "chy") {
			args[i] = userinput.Redact(arg)
		}
	}
	return args
}

func globalFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("context", "use the connection settings saved as `NAME`, or those in a context file such as ./web.context").SessionEnv("CHANCERY_CONTEXT").
			Complete(cmdutil.ContextNames),
		cmdutil.StringSlice("addr", "connect to `HOST:PORT,...`").SessionEnv("CHANCERY_ADDR", "CHANCERY_ADDRS").SparseList(),
		cmdutil.InputFile("ca", "verify the cluster with the CA bundle in `FILE`").SessionEnv("CHANCERY_CA"),
		cmdutil.InputFile("cert", "authenticate with the client certificate in `FILE`").SessionEnv("CHANCERY_CERT"),
		cmdutil.InputFile("cert-key", "read the certificate's private key from `FILE`").SessionEnv("CHANCERY_CERT_KEY"),
		cmdutil.InputFile("token-file", "authenticate with the API token or JWT in `FILE`").SessionEnv("CHANCERY_TOKEN_FILE"),
		cmdutil.InputFile("sign-as", "sign your change requests with the SSH key in `FILE`").SessionEnv("CHANCERY_SIGN_AS"),
		cmdutil.Enum("output", "print results in `FORMAT`", output.Formats...).SessionEnv("CHANCERY_OUTPUT").Alias("o"),
		cmdutil.String("timeout", "stop waiting after `DURATION`").SessionEnv("CHANCERY_TIMEOUT").DefaultText("1m"),
		cmdutil.String("request-id", "use `ID` as an idempotency key, so that a retry cannot apply a change twice").SessionEnv("CHANCERY_REQUEST_ID"),
		cmdutil.Bool("plan", "preview a change without applying it").Alias("dry-run"),
		cmdutil.Bool("stale", "accept results that may be out of date; works even without a quorum"),
		cmdutil.Bool("verbose", "log each request attempt to stderr"),
		cmdutil.Bool(cmdutil.OverridesFlag, "let the following flags replace earlier ones").Hidden(),
	}
}
