//go:build !clientonly && !windows

package servercmd

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdBackupNow returns the backup now command.
func NewCmdBackupNow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "now",
		Summary:  "take a backup of the local node now",
		Examples: []string{"sudo chancery backup now"},
		Flags: []cmdutil.Flag{
			configFlag(),
			socketFlag(),
		},
		Sentence: "Wrote a backup to {name}",
		Run:      backupNow,
	}
}

func backupNow(s *cmdutil.Session) error {
	s.NoTimeout() // a large state takes long
	socket, err := adminSocket(s)
	if err != nil {
		return err
	}
	progress := s.StartProgress("writing the backup")
	a, err := daemon.BackupNow(s.Ctx, socket)
	progress.Stop()
	if err != nil {
		return err
	}
	v := output.View{Value: a, Names: []string{a.File}}
	v.AddField("backup", a.File)
	v.AddField("entry", fmt.Sprint(a.Entry))
	v.AddField("size", fmt.Sprintf("%d bytes", a.Size))
	v.Summary = s.Summary(fmt.Sprintf("%s (%s)", a.File, output.Bytes(a.Size)))
	return s.Print(v)
}

// checkedBackup is the JSON output of `restore --check`.
type checkedBackup struct {
	File         string    `json:"file"`
	Cluster      string    `json:"cluster"`
	ClusterID    string    `json:"cluster_id"`
	Time         wire.Time `json:"time"`
	Epoch        uint64    `json:"epoch"`
	Entry        uint64    `json:"entry"`
	Format       uint64    `json:"format"`
	Node         string    `json:"node,omitempty"`
	Origin       string    `json:"origin"`
	Encrypted    bool      `json:"encrypted"`
	Keys         int       `json:"keys"`
	Certificates uint64    `json:"certificates"`
	SizeBytes    int64     `json:"size_bytes"`
}

// origin describes the node that has signed a backup. It fails unless the CA bundle verifies that
// node, because a forged backup can contain any admin.
func origin(s *cmdutil.Session, i backup.Info) (writer string, err error) {
	switch {
	case i.Signer == nil:
		return "", cmdutil.CheckFailedf("the backup is not signed, so it cannot be verified")
	case s.Profile.CA == "":
		return "", cmdutil.CheckFailedf("the backup's signer cannot be verified without the cluster's CA bundle: pass --ca ca.pem, or --kit")
	}
	b, err := s.ReadFile(s.Profile.CA, userinput.MaxCertificateFile)
	if err != nil {
		return "", err
	}
	bundle, err := identity.ParseBundle(b)
	if err != nil {
		return "", err
	}
	// The signer chooses the date, so only the bundle can show that the signer is a member.
	_, err = bundle.VerifyMember([]*x509.Certificate{i.Signer}, i.Cluster, time.UnixMilli(int64(i.Written)))
	if errors.Is(err, nodetrust.ErrNotMember) && len(bundle.Certificates()) == 1 { // the file from chancery init
		return "", cmdutil.CheckFailedf("%s lacks the CA of the backup's signer %s, so the backup may be forged: pass a bundle with the CAs of all nodes, from: chancery cluster ca --cached --out ca.pem", s.Profile.CA, i.Node)
	}
	if err != nil {
		return "", cmdutil.CheckFailedf("the backup was not signed by a node in %s: %v. It may be forged. If a node has joined since you exported that bundle, export it again on an admin's workstation, which works without the cluster: chancery cluster ca --cached --out ca.pem", s.Profile.CA, err)
	}
	return i.Node + ", as " + s.Profile.CA + " proves", nil
}

func backupView(name, origin string, i backup.Info) output.View {
	c := checkedBackup{File: name, Cluster: i.Name, ClusterID: i.Cluster, Time: wire.Time(i.Clock), Epoch: i.Epoch, Entry: i.Index, Format: i.Format,
		Node: i.Node, Origin: origin, Encrypted: i.Encrypted, Keys: i.Keys, Certificates: i.Certificates, SizeBytes: i.SizeBytes}
	v := output.View{Value: c, Names: []string{name}}
	v.AddField("backup", name)
	v.AddField("check", "ok")
	v.AddField("cluster", fmt.Sprintf("%s (%s)", i.Name, i.Cluster))
	v.AddField("time", output.Time(c.Time))
	v.AddField("entry", fmt.Sprintf("%d, in epoch %d", i.Index, i.Epoch))
	v.AddField("made by", origin)
	v.AddField("keys", fmt.Sprint(i.Keys))
	v.AddField("certificates", fmt.Sprint(i.Certificates))
	v.AddField("size", fmt.Sprintf("%d bytes", i.SizeBytes))
	if !i.Encrypted {
		v.AddField("encrypted", "no")
	}
	v.Summary = &output.Summary{Status: output.Done, Sentence: "The backup " + name + " is valid."}
	v.Summary.AddRows(output.View{Rows: v.Rows[2:]})
	return v
}
