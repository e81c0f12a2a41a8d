//go:build !clientonly && !windows

package servercmd

import (
	"cmp"
	"fmt"

	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

// NewCmdSeal returns the seal command.
func NewCmdSeal() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "seal",
		Category:    cmdutil.CategoryServer,
		Summary:     "stop the local node from signing immediately",
		Description: "This emergency stop works without a quorum. To let the node sign again, use 'chancery unseal'.",
		Examples: []string{
			"chancery seal --local --reason 'suspected intrusion'",
			"chancery seal --local --key ci --reason 'unexpected signatures'",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("local", "acknowledge that only this machine's node will stop signing (required)"),
			cmdutil.Text("reason", "record `TEXT` as the reason for the emergency stop").Required(),
			cmdutil.String("key", "seal only `KEY`, so that other keys keep signing").DefaultText("all keys").Complete(cmdutil.KeyNames),
			configFlag(),
			socketFlag(),
		},
		Sentence: "Sealed {name}",
		Run:      sealLocal,
	}
}

func sealLocal(s *cmdutil.Session) error {
	if !s.Bool("local") {
		return cmdutil.Usagef("chancery seal requires --local, because it affects only this machine's node; to stop a key on every node: chancery key suspend")
	}
	socket, err := adminSocket(s)
	if err != nil {
		return err
	}
	a, err := daemon.SealLocally(s.Ctx, socket, daemon.SealRequest{Key: s.String("key"), Reason: s.String("reason")})
	if err != nil {
		return err
	}
	v := output.View{Value: a, Names: []string{a.ID}}
	v.AddField("sealed", output.OrDash(a.Node))
	v.AddField("key", cmp.Or(a.Key, "every key"))
	v.AddField("seal", a.ID)
	v.AddField("since", output.Time(a.At))
	v.AddField("by", a.By)
	v.AddField("reason", a.Reason)
	v.AddField("survives a restart", output.YesNo(a.Kept))
	unseal := fmt.Sprintf("chancery unseal %s --id %s --reason TEXT", a.Node, a.ID)
	v.Summary = s.Summary(a.Node)
	v.Summary.AddSentence("It has stopped signing with " + cmp.Or(a.Key, "every key") + ".")
	v.Summary.Note("It reports this to the cluster once there is a leader.")
	v.Summary.Next = output.Step{Label: "To lift the seal", Command: unseal}
	if err := s.Print(v); err != nil {
		return err
	}
	if !a.Kept {
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "failed", Message: fmt.Sprintf("%s has stopped signing, but the seal will not survive a restart: %s", a.Node, a.Why), Exit: cmdutil.ExitUnavailable}}
	}
	s.Receiptf("%s has stopped signing and will report this once there is a leader. To lift the seal: %s", a.Node, unseal)
	return nil
}
