package backupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdBackup returns the backup command group.
func NewCmdBackup() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "backup",
		Category:    cmdutil.CategoryRecovery,
		Summary:     "manage encrypted backups",
		Description: "The cluster setting named 'backup' controls how often nodes write backups.",
		Subcommands: []*cmdutil.Command{
			newCmdBackupCreateKey(),
			newCmdBackupDecrypt(),
		},
	}
}

func newCmdBackupDecrypt() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "decrypt",
		Args:    "FILE ...",
		Summary: "decrypt backup files, such as archived audit journals",
		Description: `
			A replaced node starts a new audit journal. If the files contain several journals of one
			node, the newest is written to DIR, and each earlier one to a subdirectory.`,
		Examples: []string{
			"chancery backup decrypt --identity backup.key --dir n2 backups/journal-*-n2-*.age",
		},
		Flags: []cmdutil.Flag{
			cmdutil.IdentityFlag(),
			cmdutil.String("dir", "write the decrypted files to `DIR`").Default("."),
		},
		Sentence: "Decrypted {name}",
		Run:      decryptBackups,
	}
}

func decryptBackups(s *cmdutil.Session) error {
	s.NoTimeout() // there may be many
	v := output.View{Header: []string{"FILE", "CONTENTS", "NODE", "WRITTEN", "DECRYPTED"}}
	rows := []decryptedFile{}
	earlier := backup.EarlierJournals(s.Args().Slice())
	for _, name := range s.Args().Slice() {
		dir := filepath.Join(s.String("dir"), earlier[name])
		if err := os.MkdirAll(cmp.Or(dir, "."), 0o700); err != nil {
			return fmt.Errorf("decrypt %s: %w", name, err)
		}
		row, err := decryptBackup(s, name, dir)
		if err != nil {
			return err
		}
		rows = append(rows, row)
		v.AddRow(row.Decrypted, name, string(row.Contents), row.Node, output.Time(row.WrittenAt), row.Decrypted)
	}
	v.Value = rows
	v.Summary = s.Summary(output.Count(len(rows), "file"))
	v.Summary.Table = &output.View{Header: v.Header, Rows: v.Rows}
	return s.Print(v)
}

// decryptedFile is one row in the JSON output of `backup decrypt`.
type decryptedFile struct {
	File      string      `json:"file"`
	Contents  backup.Kind `json:"contents"`
	Node      string      `json:"node"`
	WrittenAt wire.Time   `json:"written_at"`
	Decrypted string      `json:"decrypted"`
}

func decryptBackup(s *cmdutil.Session, name, dir string) (row decryptedFile, err error) {
	identity, err := s.Identity()
	if err != nil {
		return row, err
	}
	note, r, err := backup.Decrypt(name, identity)
	if err != nil {
		return row, cmdutil.CheckFailedf("%v", err)
	}
	defer r.Close() // read only
	row = decryptedFile{name, note.Kind, note.Node, wire.Time(note.At), filepath.Join(dir, backup.PlainName(name, note))}
	f, err := os.OpenFile(row.Decrypted, os.O_WRONLY|os.O_CREATE|os.O_EXCL, cmdutil.SecretMode)
	if errors.Is(err, fs.ErrExist) && note.Kind == backup.Journal {
		return row, fmt.Errorf("decrypt %s: %w; use an empty --dir for each node's journal", name, err)
	} else if err != nil {
		return row, fmt.Errorf("decrypt %s: %w", name, err)
	}
	_, err = io.Copy(f, r)
	if err = errors.Join(err, cmdutil.SyncFile(f), f.Close()); err != nil {
		return row, fmt.Errorf("decrypt %s: %w", name, errors.Join(err, os.Remove(f.Name())))
	}
	return row, nil
}

func newCmdBackupCreateKey() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "create-key",
		Args:    "FILE",
		Summary: "generate a backup encryption key",
		Description: `
			The command writes the private key to FILE and prints the public key. To use the key,
			add the public key to "recipients" in the cluster setting named 'backup'. Store FILE
			away from the nodes.`,
		Examples: []string{"chancery backup create-key backup.key"},
		Sentence: "Created a backup key in {name}",
		Run:      createBackupKey,
	}
}

func createBackupKey(s *cmdutil.Session) error {
	if s.Arg(0) == "-" {
		return cmdutil.Usagef("the private key cannot be written to stdout: specify a file")
	}
	b, recipient, err := backup.NewIdentity()
	if err != nil {
		return err
	}
	if err := s.WriteFile(s.Arg(0), b, cmdutil.SecretMode); err != nil {
		return err
	}
	v := output.View{Value: map[string]string{"file": s.Arg(0), "recipient": recipient}, Names: []string{recipient}}
	v.AddField("key", s.Arg(0)+": keep it away from the nodes, and a copy of it elsewhere")
	v.AddField("recipient", recipient)
	v.Summary = s.Summary(s.Arg(0))
	v.Summary.AddField("Recipient", recipient)
	v.Summary.Note("Keep the file away from the nodes, and a copy of it elsewhere.")
	return s.Print(v)
}
