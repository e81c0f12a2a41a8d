//go:build !clientonly && !windows

package servercmd

import (
	"crypto"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/guard"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/cmd/internal/kit"
)

// NewCmdRecover returns the recover command.
func NewCmdRecover() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "recover",
		Category: cmdutil.CategoryRecovery,
		Summary:  "recover the cluster from this node after a permanent loss of quorum",
		Description: `
			This node becomes the cluster's only member. The other nodes must stay off. Use --plan
			first to see which changes may be lost.

			The command warns about nodes that time out, because they may be running behind a network
			partition. Make sure that they are stopped, or the cluster splits.

			With --others-stopped, you can specify when the last of the other nodes stopped. The
			time must be accurate to the second. If this node was in contact with the leader until
			that time, signing resumes immediately.`,
		Examples: []string{
			"chancery recover --gone n2,n3 --plan",
			"chancery recover --gone n2,n3 --sign-as admin.key",
		},
		Flags: []cmdutil.Flag{
			configFlag(),
			cmdutil.String("gone", "remove `NODES` from the cluster; list every other node, separated by commas").AllowEmpty(),
			cmdutil.String("others-stopped",
				"declare that all other nodes had stopped by `TIME`, such as 2026-12-18T09:30:15Z"),
			custody.KitFlag(),
			custody.KitPasswordFlag(),
			custody.CustodianFlag(),
			signAsFlag(),
			evidenceFlag(),
			cmdutil.IdentityFlag(),
			cmdutil.Bool("nothing-withdrawn",
				"resume signing immediately; use only if this node has every revocation and suspension"),
			cmdutil.Bool("without-guard",
				"do not check whether the data directory was restored from an old copy"),
		},
		Mutates:  true,
		Sentence: "Recovered cluster {name}",
		Run:      runRecover,
	}
}

func runRecover(s *cmdutil.Session) error {
	if err := guard.Secrets(); err != nil { // for --sign-as and --identity
		return err
	}
	conf, err := loadConfig(s.Context)
	if err != nil {
		return err
	}
	if s.Bool("without-guard") {
		conf.WithoutGuard()
	}
	gone := strings.FieldsFunc(s.String("gone"), func(r rune) bool { return r == ',' || r == ' ' || r == ';' }) // n2,n3 or "n2 n3"
	o := daemon.RecoverOptions{Gone: gone, NothingWithdrawn: s.Bool("nothing-withdrawn"), Plan: s.Bool("plan")}
	stopped, err := s.PastTime("others-stopped")
	if err != nil {
		return err
	}
	if stopped != 0 {
		o.OthersStopped = time.UnixMilli(int64(stopped))
		if o.OthersStopped.Second() == 0 && o.OthersStopped.Nanosecond() == 0 {
			o.OthersStopped = o.OthersStopped.Add(time.Minute - time.Millisecond) // people leave the seconds out
		}
	}
	k, err := openKit(s)
	if err != nil {
		return err
	}
	if o.Key, err = adminKey(s, k); err != nil {
		return err
	}
	if _, err := s.Identity(); err != nil { // report a bad file before opening the data directory
		return err
	}
	if err := conf.SwitchUser(s.ErrOut); err != nil {
		return err
	}
	o.Evidence, o.EvidenceDir = evidence(s, conf.Backup.Dir), s.String("evidence")
	plan, err := daemon.Recover(s.Ctx, conf, o, errorLog(s))
	if err != nil {
		return err
	}
	s.Warn(partitionWarnings(plan))
	restoreArchives(s, conf, "", plan)
	v := recoveryView(plan, hasAdminKey(s))
	v.Summary = recoverySummary(s, plan, v)
	return s.Print(v)
}

// partitionWarnings is about the nodes that may be running. They are no reason for a prompt or a
// refusal: a machine that is lost for good times out too, and scripts may run on a terminal.
func partitionWarnings(p daemon.RecoveryPlan) []string {
	if len(p.MayBeRunning) == 0 {
		return nil
	}
	next := "Make sure that they are stopped first"
	if p.Done {
		next = "Make sure that they are stopped before you start this node"
	}
	return []string{"connections to " + strings.Join(p.MayBeRunning, ", ") + " time out or fail instead of being refused, so they may be running behind a network partition. " +
		"If so, recovering splits the cluster, and both sides sign. " + next}
}

// recoverySummary keeps every line of the view but the first, because each describes a possible
// loss or a step that the operator must take.
func recoverySummary(s *cmdutil.Session, p daemon.RecoveryPlan, v output.View) *output.Summary {
	summary := s.Summary(p.Cluster + " on " + p.Node)
	if p.Done && p.Held {
		summary.Status = output.Waiting
		summary.AddSentence("An admin must confirm the recovery.")
	}
	rows := v.Rows[1:]
	if last := len(rows) - 1; rows[last][0] == "then" { // a summary ends with its next command
		summary.Note("Once the node runs, " + rows[last][1])
		rows = rows[:last]
	}
	summary.AddRows(output.View{Rows: rows})
	return summary
}

func hasAdminKey(s *cmdutil.Session) bool { return s.IsSet("kit") || s.IsSet("sign-as") }

// adminKey reads the key that begins a new epoch. It is nil for a plan without --kit or --sign-as.
func adminKey(s *cmdutil.Session, k *kit.Kit) (crypto.Signer, error) {
	if s.Bool("plan") && !hasAdminKey(s) {
		return nil, nil
	}
	name := s.String("sign-as")
	if name == "" && k != nil {
		return k.RecoveryAdmin(), nil
	}
	if name == "" {
		return nil, cmdutil.Usagef("specify --kit, or --sign-as with the private key of an admin's client certificate, or preview with --plan")
	}
	data, err := s.ReadFile(name, keyfile.MaxSize)
	if err != nil {
		return nil, err
	}
	defer clear(data)
	// Not s.Ctx, whose timeout could expire while the user types.
	file, err := keyfile.Parse(s.Context.Context, name, data, func() (string, error) {
		pass, err := s.PromptPassphrase(name)
		defer clear(pass)
		return string(pass), err
	})
	return file.Key, err
}

// errorLog is for parts of a server that a command uses.
func errorLog(s *cmdutil.Session) *slog.Logger {
	return slog.New(slog.NewTextHandler(s.App.ErrWriter, &slog.HandlerOptions{Level: slog.LevelError}))
}

// waitText says how many keys wait for the confirmation.
func waitText(keys, atOnce int) string {
	if atOnce == 0 {
		return "none signs"
	}
	return fmt.Sprintf("%d do not sign (the policy of the others has after_recovery)", keys-atOnce)
}

// maxReappliedLines keeps a bulk revocation from hiding the rest of the report.
const maxReappliedLines = 50

func recoveryView(p daemon.RecoveryPlan, hasAdminKey bool) output.View {
	v := output.View{Value: p, Names: []string{p.Node}}
	v.AddField("cluster", fmt.Sprintf("%s, epoch %d begins", p.Cluster, p.Epoch))
	v.AddField("continues", fmt.Sprintf("%s alone, from entry %d of %s", p.Node, p.Entry, p.EntryAt.Format(time.RFC3339)))
	v.AddField("left out", strings.Join(p.Gone, ", "))
	if p.MigratesFrom != 0 {
		v.AddField("migrates", fmt.Sprintf("from state format %d: afterwards, no earlier release can run or join this cluster", p.MigratesFrom))
	}
	if p.Complete.IsZero() {
		v.AddField("complete", "unknown")
	} else {
		v.AddField("complete", "up to "+p.Complete.Format(time.RFC3339)+": every change that was acknowledged before that time is here")
	}
	if p.Repeat {
		v.AddField("revoke again", "certificates that were revoked after that time, and revocations that exited with 3 (not fenced)")
	}
	for _, c := range p.Reissue {
		v.AddField("issue again", fmt.Sprintf("certificate %s of %s, signed at %s: the log has no record of it, so this node revokes it", c.Serial, c.Requester, c.At.Format(time.RFC3339)))
	}
	if p.Held {
		v.AddField("keys", fmt.Sprintf("%d, and %s until an admin confirms the recovery. Repeat any later revocations, then run: chancery cluster confirm-recovery", p.Keys, waitText(p.Keys, p.AtOnce)))
	} else {
		v.AddField("keys", fmt.Sprintf("%d, which sign as soon as the node runs", p.Keys))
	}
	if !p.SignedChanges {
		v.AddField("signed changes", "optional in the recovered state; to require them: chancery cluster set signed_changes=required")
	}
	if e := p.Evidence; e != nil {
		v.AddField("evidence files", fmt.Sprintf("%d read", e.Files))
		for _, l := range e.Logs {
			v.AddField("read", l)
		}
		v.AddField("withdrawn again", fmt.Sprint(e.Withdrawn))
		for _, l := range e.Reapplied[:min(len(e.Reapplied), maxReappliedLines)] {
			v.AddField("reapplied", l)
		}
		if more := len(e.Reapplied) - maxReappliedLines; more > 0 {
			v.AddField("reapplied", fmt.Sprintf("and %d more; -o json lists all", more))
		}
		if e.Suspended > 0 {
			v.AddField("suspended", fmt.Sprintf("%d whose revocation no known member has signed", e.Suspended))
		}
		for _, l := range e.Unproven {
			v.AddField("unproven", l)
		}
		if e.Lost > 0 {
			v.AddField("lost", fmt.Sprintf("%d revoked or suspended versions that this state lacks: their key pairs cannot sign again", e.Lost))
		}
		for _, l := range e.Look {
			v.AddField("look at", l)
		}
		for _, l := range e.NotLifted {
			v.AddField("not lifted", l)
		}
		for _, f := range e.Refused {
			v.AddField("ignored", f)
		}
		for _, l := range e.LostProposals {
			v.AddField("lost proposal", l)
		}
	}
	if p.ApprovalRules {
		since := "the entry above"
		if p.Restored {
			since = "the backup"
		}
		v.AddField("proposals", "those opened after "+since+" are lost, including removals of compromised credentials, which still work; "+
			"request them again, and also those that were open")
	}
	if p.Restored {
		v.AddField("newer certificates", "OCSP reports those issued after the backup as unknown, and servers that check it reject them; log in as the requester, and renew each with: chancery cert renew FILE --key-file KEY")
	}
	if p.Done {
		v.AddField("next", "systemctl start chancery")
		if p.Restored {
			v.AddField("then", "clients need the CA certificates of the new node: chancery cluster ca --config FILE --out ca.pem")
		}
	} else if hasAdminKey {
		v.AddField("next", "run this command again without --plan")
	} else {
		v.AddField("next", "run this command again without --plan, and with --kit or --sign-as")
	}
	return v
}

func signAsFlag() cmdutil.Flag {
	return cmdutil.InputFile("sign-as",
		"authorize the recovery with the admin's private key in `FILE`, such as admin.key")
}

func evidenceFlag() cmdutil.Flag {
	return cmdutil.String("evidence",
		"recover lost revocations from `DIR`, which holds copies of other nodes' backups or data directories")
}
