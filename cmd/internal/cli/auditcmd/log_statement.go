package auditcmd

import (
	"fmt"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdLogStatement() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "statement",
		Args:    "REQUEST_ID",
		Summary: "print the statement that a user or service signed to request a change",
		Description: "The statement specifies the cluster, the caller and the change. It lets you check who requested the change without trusting " +
			"the cluster. Save the statement and its signature with --out, then verify them with ssh-keygen and the caller's public key.",
		Examples: []string{"chancery log statement 0194f3a2-7c1e-7b52-9d0a-3f6e8c2b1a47 --out change"},
		Flags: []cmdutil.Flag{
			cmdutil.OutputFile("out", "write the text that the caller signed to `FILE`, and the signature to FILE.sig"),
			cmdutil.String("actor", "select the change made by `PRINCIPAL`, if several principals used the same request ID").Complete(cmdutil.PrincipalNames),
		},
		Sentence: "Wrote the statement to {name}",
		Run:      showStatement,
	}
}

func showStatement(s *cmdutil.Session) error {
	st, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).ChangeStatement, s.Arg(0)), client.Query(wire.QueryActor, s.String("actor")))
	if err != nil {
		return err
	}
	view := output.View{Value: st, Names: []string{st.RequestID}, Text: st.Statement, Rows: [][]string{{"statement", st.Statement}}}
	out := s.String("out")
	if out == "" {
		return s.Print(view)
	}
	if out == "-" {
		return cmdutil.Usagef("--out needs a file name, because it writes two files: omit it to print the text")
	}
	if st.Signature == "" {
		return wire.Errorf(wire.Denied, "the statement's webhook URLs are redacted, so its signature cannot be verified").
			WithHint("run the command as an admin, or omit --out to print the redacted text")
	}
	for _, f := range [][2]string{{out, st.Statement}, {out + ".sig", st.Signature}} {
		if err := s.WriteFile(f[0], []byte(f[1]), 0o644); err != nil {
			return err
		}
	}
	verify := fmt.Sprintf("ssh-keygen -Y verify -f ALLOWED_SIGNERS -I %s -n %s -s %[3]s.sig < %[3]s", st.Actor, command.ChangeNamespace, shell.Quote(out))
	s.Receiptf("wrote %[1]s and %[1]s.sig; verify them with: %[2]s", out, verify)
	summary := s.Summary(out)
	summary.AddField("Signature", out+".sig")
	if st.TokenID != "" {
		summary.AddField("Signed with", "the key of token "+st.TokenID+", which request "+st.TokenRequestID+" created")
	}
	summary.Next = output.Step{Label: "Verify them", Command: verify}
	s.Announce(summary)
	if s.Format == output.FormatJSON || s.Format == output.FormatYAML {
		return s.Print(view)
	}
	return nil
}
