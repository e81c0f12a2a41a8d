package ceremonycmd

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/transport/wire"
)

// recoveryCertLifetime is long enough to finish a recovery and add another admin.
const recoveryCertLifetime = 30 * 24 * time.Hour

func newCmdCheck() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "check",
		Args:    "BACKUP",
		Summary: "prove that the kit can restore a backup, offline",
		Description: `
			The command decrypts and verifies BACKUP, which is a state-*.age file. It checks that the
			kit's recovery admin may restore it, and decrypts the escrow copy of every shared key in
			memory. It exits with status 5 if a check fails.`,
		Examples: []string{"chancery ceremony check --kit kit state.age"},
		Flags:    []cmdutil.Flag{custody.KitFlag().Required(), custody.KitPasswordFlag(), custody.CustodianFlag()},
		Run:      runCheck,
	}
}

// checkResult is the output of ceremony check.
type checkResult struct {
	*kit.BackupCheck
	File     string    `json:"file"`
	Time     wire.Time `json:"time"`
	SignedBy string    `json:"signed_by"`
}

func runCheck(s *cmdutil.Session) error {
	s.NoTimeout() // a large state takes long
	k, _, err := custody.OpenKit(s)
	if err != nil {
		return err
	}
	s.SetIdentity(k.BackupIdentity())
	b, err := s.OpenBackup(s.Arg(0))
	if err != nil {
		return err
	}
	defer b.Close() // read only
	r := checkResult{File: s.Arg(0), Time: wire.Time(b.Clock)}
	if r.BackupCheck, err = k.CheckBackup(b); err != nil {
		return cmdutil.CheckFailedf("%s: %v", r.File, err)
	}
	if r.SignedBy, err = k.VerifyBackup(b.Info); err != nil {
		r.Failures = append(r.Failures, err.Error())
	}
	v := output.View{Value: r, Names: []string{r.File}}
	v.AddField("backup", fmt.Sprintf("%s, of %s", r.File, output.Time(r.Time)))
	v.AddField("signed by", r.SignedBy)
	v.AddField("recovery admin", r.RecoveryAdmin)
	v.AddField("escrow copies", fmt.Sprintf("%d opened", len(r.Opened)))
	v.AddField("without escrow", strings.Join(r.NotEscrowed, ", "))
	for _, f := range r.Failures {
		v.AddField("failed", f)
	}
	v.Summary = &output.Summary{Status: output.Warning, Sentence: "The kit failed " + output.Count(len(r.Failures), "check") + "."}
	v.Summary.AddRows(v)
	if len(r.Failures) == 0 {
		v.Summary.Status, v.Summary.Sentence = output.Done, "The kit can restore this backup."
		v.AddField("check", "ok")
	}
	if err := s.Print(v); err != nil || len(r.Failures) == 0 {
		return err
	}
	return cmdutil.CheckFailedf("the kit cannot fully restore %s: %s", r.File, strings.Join(r.Failures, "; "))
}

func newCmdExport() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "export",
		Summary: "write the kit's backup key and recovery admin to files",
		Description: `
			Use this command to recover a cluster while the kit stays offline. Pass backup.key to
			--identity and recovery.key to --sign-as. To log in as the recovery admin during the next
			30 days, use recovery.crt and recovery.key as the client certificate.

			The files are not encrypted, so delete them afterwards. The root's key and the escrow key
			are not exported.`,
		Examples: []string{"chancery ceremony export --kit kit --dir recovery"},
		Flags: []cmdutil.Flag{
			custody.KitFlag().Required(),
			custody.KitPasswordFlag(),
			custody.CustodianFlag(),
			cmdutil.String("dir", "create `DIR` for the files").Required(),
		},
		Sentence: "Exported the backup key and the recovery admin to {name}",
		Run:      runExport,
	}
}

// exportResult is the output of ceremony export.
type exportResult struct {
	Files []string `json:"files"`
}

func runExport(s *cmdutil.Session) error {
	s.NoTimeout()
	k, _, err := custody.OpenKit(s)
	if err != nil {
		return err
	}
	key, err := x509.MarshalPKCS8PrivateKey(k.RecoveryAdmin())
	if err != nil {
		return err
	}
	cert, err := custody.NewClientCert(kit.RecoveryAdminName, k.RecoveryAdmin(), time.Now(), recoveryCertLifetime)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.String("dir"), 0o700); err != nil {
		return err
	}
	var result exportResult
	v := output.View{Header: []string{"FILE"}, Summary: s.Summary(s.String("dir"))}
	v.Summary.Warn("The files are not encrypted, so delete them afterwards.")
	for _, f := range []struct {
		label, name string
		content     []byte
	}{
		{"Backup key", "backup.key", k.BackupIdentity()},
		{"Admin's key", "recovery.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})},
		{"Admin's certificate", "recovery.crt", cert},
	} {
		path := filepath.Join(s.String("dir"), f.name)
		if err := s.WriteFile(path, f.content, cmdutil.SecretMode); err != nil {
			return err
		}
		result.Files = append(result.Files, path)
		v.AddRow(path, path)
		v.Summary.AddField(f.label, path)
	}
	v.Value = result
	return s.Print(v)
}
