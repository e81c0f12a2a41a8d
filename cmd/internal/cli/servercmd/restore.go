//go:build !clientonly && !windows

package servercmd

import (
	"crypto"
	"os"
	"sync"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/guard"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/sudo"
)

// NewCmdRestore returns the restore command.
func NewCmdRestore() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "restore",
		Args:     "[FILE]",
		Category: cmdutil.CategoryRecovery,
		Summary:  "restore the cluster from a backup",
		Description: `
			Use this command when every node's data directory is lost. If you omit FILE, the command
			restores the newest backup in --evidence, or else in this node's backup directory.

			The kit decrypts and verifies the backup, and authorizes the restore. Without --kit, pass
			--identity, --sign-as and the cluster's CA bundle in --ca. A forged backup could add admins
			and undo revocations, so the command exits with 5 unless it can verify the file.

			--rehearse tests a restore while the cluster runs, on a node or a spare machine. It restores
			into a temporary directory, which it deletes, and starts no node. With --kit, it also
			decrypts every escrow copy.`,
		Examples: []string{
			"chancery restore --kit kit --evidence backups/",
			"chancery restore --kit kit --rehearse",
			"chancery restore state.age --identity backup.key --ca ca.pem --check",
			"chancery restore state.age --identity backup.key --ca ca.pem --evidence found/ --sign-as admin.key",
		},
		Flags: []cmdutil.Flag{
			configFlag(),
			custody.KitFlag(),
			custody.KitPasswordFlag(),
			custody.CustodianFlag(),
			cmdutil.IdentityFlag(),
			signAsFlag(),
			evidenceFlag(),
			cmdutil.Bool("check", "verify and summarize the backup without restoring it"),
			cmdutil.Bool("unverified", "restore a file whose signer cannot be verified; use only if nobody else could have changed it"),
			cmdutil.Bool("rehearse", "test the restore while the cluster runs, and change nothing"),
			cmdutil.Bool("nothing-withdrawn",
				"resume signing immediately; use only if nothing was revoked or suspended after the backup"),
		},
		Mutates:  true,
		Sentence: "Restored cluster {name}",
		Run:      runRestore,
	}
}

func runRestore(s *cmdutil.Session) error {
	if err := guard.Secrets(); err != nil { // for --sign-as and --identity
		return err
	}
	rehearse := s.Bool("rehearse")
	switch {
	case rehearse && s.Bool("check"):
		return cmdutil.Usagef("--rehearse and --check cannot be used together")
	case s.Bool("unverified") && s.Bool("check"):
		return cmdutil.Usagef("--unverified and --check cannot be used together: to test an unverified file, use --rehearse")
	case s.Bool("unverified") && s.IsSet("kit"):
		return cmdutil.Usagef("the kit authorizes only the restore of a verified backup: with --unverified, pass --sign-as instead")
	case rehearse && !hasAdminKey(s):
		return cmdutil.Usagef("--rehearse requires --kit, or --sign-as with the private key of an admin's client certificate")
	}
	s.NoTimeout() // a large state takes long
	file, err := backupFile(s)
	if err != nil {
		return err
	}
	k, err := openKit(s)
	if err != nil {
		return err
	}
	signAs := sync.OnceValues(func() (crypto.Signer, error) { return adminKey(s, k) })
	if s.String("sign-as") != "" && !s.Bool("check") { // report a bad file before the slow verification
		if _, err := signAs(); err != nil {
			return err
		}
	}
	b, err := s.OpenBackup(file)
	if err != nil {
		return err
	}
	defer b.Close() // read only
	origin, err := kitOrigin(s, k, b.Info)
	verified := err == nil
	switch {
	case verified:
	case s.Bool("unverified"):
		origin = "an unverified signer"
	default:
		return unverifiedError(s, k, file, err)
	}
	if s.Bool("check") {
		return s.Print(backupView(file, origin, b.Info))
	}
	s.Notef("%s was written by: %s", file, origin)
	conf, err := loadConfig(s.Context)
	if err != nil {
		return err
	}
	var tested *rehearsal
	if rehearse {
		if tested, err = rehearseEscrow(s, k, file); err != nil {
			return err
		}
	}
	o := daemon.RestoreOptions{Cluster: b.Cluster, Index: b.Index, Version: cmdutil.Version, Rehearse: rehearse,
		RecoverOptions: daemon.RecoverOptions{NothingWithdrawn: s.Bool("nothing-withdrawn"), Plan: s.Bool("plan")}}
	if o.Key, err = signAs(); err != nil {
		return err
	}
	if err := conf.SwitchUser(s.ErrOut); err != nil {
		return err
	}
	o.Evidence, o.EvidenceDir = evidence(s, conf.Backup.Dir), s.String("evidence")
	progress := s.StartProgress("reading the backup")
	progress.SetTotal(b.SizeBytes)
	o.Snapshot = &progressReader{backup: b, progress: progress}
	plan, err := daemon.Restore(s.Ctx, conf, o, errorLog(s))
	progress.Stop()
	if err != nil {
		return err
	}
	restoreArchives(s, conf, file, plan)
	v := recoveryView(plan, hasAdminKey(s))
	v.Value = restorePlan{plan, verified, tested}
	if rehearse {
		v = tested.view(v)
	}
	if !verified {
		v.AddField("verified", "no")
	}
	v.Summary = recoverySummary(s, plan, v)
	if rehearse {
		v.Summary.Status, v.Summary.Sentence = output.Done, "The rehearsal restored cluster "+plan.Cluster+". Nothing was changed."
	}
	return s.Print(v)
}

// restorePlan is the JSON output of restore.
type restorePlan struct {
	daemon.RecoveryPlan
	Verified  bool       `json:"verified"` // false only with --unverified
	Rehearsal *rehearsal `json:"rehearsal,omitempty"`
}

// progressReader shows how much of a backup has been read.
type progressReader struct {
	backup   *backup.Backup
	progress *cmdutil.Progress
	read     int64
}

func (r *progressReader) Read(p []byte) (int, error) {
	n, err := r.backup.Read(p)
	r.progress.Advance(int64(n))
	if r.read += int64(n); r.read >= r.backup.SizeBytes {
		r.progress.SetTotal(0)
		r.progress.Setf("rebuilding the state")
	}
	return n, err
}

// NewCmdClusterCA returns the cluster ca command.
func NewCmdClusterCA() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "ca",
		Summary:  "export the CA bundle of the node on this machine",
		Examples: []string{"chancery cluster ca --config /etc/chancery/chancery.toml --out ca.pem"},
		Flags: []cmdutil.Flag{
			// CHANCERY_CONFIG is not read, because it would select this variant whenever it is set.
			cmdutil.InputFile("config", "read the bundle from the local node configured in `FILE` instead of querying the cluster"),
		},
		Sentence: "Exported the CA bundle to {name}",
		Run:      runClusterCA,
	}
}

func runClusterCA(s *cmdutil.Session) error {
	if s.Bool("cached") {
		return cmdutil.Usagef("--cached cannot be combined with --config")
	}
	format, err := s.CABundleFormat(s.String("out"))
	if err != nil {
		return err
	}
	conf, err := loadConfig(s.Context)
	if err != nil {
		return err
	}
	bundle, err := daemon.CABundle(conf)
	if err != nil {
		return err
	}
	out := s.String("out")
	_, missing := os.Lstat(out)
	if err := s.WritePEMAs(out, format, bundle); err != nil || out == "" || out == "-" {
		return err
	}
	s.Announce(s.Summary(out))
	if missing == nil {
		return nil
	}
	return sudo.ChownToCaller(out)
}

// backupFile returns the FILE of the command line, or else the newest backup in --evidence or on this node.
func backupFile(s *cmdutil.Session) (string, error) {
	if s.Arg(0) != "" {
		return s.Arg(0), nil
	}
	if newest, err := backup.Newest(s.String("evidence")); err == nil {
		return newest, nil
	}
	conf, err := loadConfig(s.Context)
	if err != nil {
		return "", err
	}
	newest, err := backup.Newest(conf.Backup.Dir)
	if err != nil {
		return "", cmdutil.Usagef("specify the backup FILE: %v", err)
	}
	return newest, nil
}
