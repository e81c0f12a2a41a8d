// Package ceremonycmd implements the ceremony commands, which create and use the offline kit.
package ceremonycmd

import (
	"os"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/kit"
)

// NewCmdCeremony returns the ceremony command group.
func NewCmdCeremony() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "ceremony",
		Category: cmdutil.CategoryRecovery,
		Summary:  "use the offline root CA and recovery keys",
		Description: `
			The kit is one encrypted file that stays offline. It contains the root CA's key and the
			keys that recover the cluster.

			When 'chancery status' reports that a ceremony is due, run 'request' on your workstation,
			'run' on the offline machine, and 'deliver' on your workstation. One ceremony signs and
			revokes issuing CAs, renews the root's CRL, and copies shared keys to new nodes.`,
		Subcommands: []*cmdutil.Command{
			newCmdInit(),
			newCmdRequest(),
			newCmdRun(),
			newCmdDeliver(),
			newCmdCheck(),
			newCmdExport(),
			newCmdRekey(),
		},
	}
}

// checkOutput fails early if writeDocument would fail or destroy an input.
func checkOutput(s *cmdutil.Session, name string) error {
	if info, err := os.Stat(name); name == "-" || err == nil && !info.Mode().IsRegular() {
		return cmdutil.Usagef("--out must be a regular file")
	}
	custodians, err := custody.CustodianSources(s, "custodian")
	if err != nil {
		return err
	}
	inputs := []string{s.Arg(0), s.String("kit"), s.String("password-file")}
	for _, c := range custodians {
		inputs = append(inputs, c.File)
	}
	for _, in := range inputs {
		if cmdutil.SameFile(in, name) {
			return cmdutil.Usagef("--out would overwrite the input file %s", name)
		}
	}
	if err := s.ProtectKeys(name); err != nil {
		return err
	}
	return cmdutil.CheckReplaceable(name)
}

func writeDocument[D kit.Document](name string, d D) (kit.Fingerprint, error) {
	file, fingerprint, err := kit.Marshal(d)
	if err != nil {
		return "", err
	}
	return fingerprint, cmdutil.ReplaceFile(name, file, 0o644)
}

func promptPIN(s *cmdutil.Session) kit.PINFunc {
	return func() (string, error) {
		return custody.Prompt(s, "PIN of the root key's token: ", "the root key's token needs a PIN: add pin-source=file:PATH to its URI in chancery ceremony init")
	}
}
