package authcmd

import (
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// A newSecret is a secret that the cluster shows only once.
type newSecret struct {
	response any     // printed with -o json or yaml
	field    *string // the secret in response
	text     string  // the content of the file
	undo     string  // the command that makes the secret useless
	receipt  string
	summary  *output.Summary
	approval *wire.Operation // nil if the secret works at once
}

// write puts the secret in file, or prints it if file is nil. It returns an error if the secret still
// waits for approval.
func (n newSecret) write(s *cmdutil.Session, file *cmdutil.SecretFile) error {
	operation.NoteSecretApproval(n.summary, n.approval)
	if err := n.show(s, file); err != nil {
		return err
	}
	return operation.AwaitSecret(s, n.approval)
}

func (n newSecret) show(s *cmdutil.Session, file *cmdutil.SecretFile) error {
	if file != nil {
		if err := file.Write(n.text, n.undo); err != nil {
			return err
		}
		*n.field = ""
		n.summary.AddField("File", s.String("out"))
	}
	if s.Format == output.FormatJSON || s.Format == output.FormatYAML {
		return s.Print(output.View{Value: n.response})
	}
	s.Receiptf("%s", n.receipt)
	s.Announce(n.summary)
	if file != nil {
		return nil
	}
	return s.WriteFile("", []byte(n.text+"\n"), cmdutil.SecretMode)
}
