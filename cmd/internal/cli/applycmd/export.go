package applycmd

import (
	"fmt"
	"io"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/manifest"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdExport returns the export command.
func NewCmdExport() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "export",
		Category: cmdutil.CategoryCluster,
		Summary:  "print the cluster's configuration as a file for 'chancery apply'",
		Description: `
			The output is TOML and covers the objects that you have permission to read. It contains
			no private keys or tokens, so it is not a backup. To export a key's public keys, use
			'chancery key export'.`,
		Examples: []string{"chancery export > all.toml"},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("consumers", "include registered verifiers"),
		},
		Run: runExport,
	}
}

func runExport(s *cmdutil.Session) error {
	c, err := s.Client()
	if err != nil {
		return err
	}
	var opts []client.Option
	if !s.Bool("stale") {
		opts = append(opts, client.Consistency(wire.Linearizable))
	}
	state, err := manifest.ReadState(s.Ctx, c, func(string) bool { return true }, opts...)
	if err != nil {
		return err
	}
	s.Warn(manifest.ExportWarnings(state))
	doc := manifest.Export(state)
	if s.Bool("consumers") {
		doc.AddConsumers(state)
	}
	v := output.View{Value: doc, Text: doc.TOML(), Header: []string{"OBJECT"}}
	if s.Format == output.FormatTOML {
		if _, err := io.WriteString(s.Out, v.Text); err != nil {
			return fmt.Errorf("write output: %w", err)
		}
		return nil
	}
	for _, name := range doc.Tables() {
		v.AddRow(name, name)
	}
	return s.Print(v)
}
