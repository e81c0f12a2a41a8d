package keycmd

import (
	"fmt"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

func newCmdKeyWait() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "wait",
		Args:    "NAME",
		Summary: "wait until a key version reaches a rotation stage",
		Description: `
			The command checks every node that it can reach. A version is "published" when verifiers
			can fetch it, and "active" when a node can sign with it. It is "withdrawn" when it is no
			longer published. For a CA key, the command also waits until the nodes have the version's
			CA certificates, CRLs and OCSP responder certificates. If --timeout expires first, the
			exit code is 3.`,
		Examples: []string{
			"chancery key wait web --timeout 2h",
			"chancery key wait web --version 1 --for withdrawn",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Enum("for", "wait until the version reaches `STAGE`", operation.Published, operation.Active, operation.Withdrawn).
				Default(string(operation.Active)),
			cmdutil.Uint64("version", "wait for version `N`").DefaultText("the newest"),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      waitForKey,
	}
}

func waitForKey(s *cmdutil.Session) error {
	stage, version := operation.Stage(s.String("for")), s.Uint64("version")
	switch {
	case stage == operation.Withdrawn && version == 0:
		return cmdutil.Usagef("--for withdrawn requires --version")
	case s.Bool("stale"):
		return cmdutil.Usagef("cannot wait with --stale; use chancery key show %s --stale", s.Arg(0))
	}
	key, err := operation.AwaitVersion(s, s.Arg(0), version, stage)
	if err != nil {
		return err
	}
	subject := "The newest version of " + key.Name
	if version != 0 {
		subject = fmt.Sprintf("Version %d of %s", version, key.Name)
	}
	view := keyView(key)
	view.Summary = &output.Summary{Status: output.Done, Sentence: fmt.Sprintf("%s is %s on every reachable node.", subject, stage)}
	return s.Print(view)
}
