package clustercmd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const adminOfAllKeys = string(lifecycle.Admin) + ":*"

func newCmdClusterSetKit() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "set-kit",
		Summary: "give the cluster a kit, and turn on backups",
		Description: `
			Run this command on your workstation. It adds the kit's recovery admin, encrypts backups to
			the kit, and makes it the escrow of new keys. Other backup recipients stay.

			Without --kit, the command creates a kit without a root CA. It prompts for the kit's
			passphrase, or generates one if there is no terminal. If the command is interrupted or
			needs approvals, run it again: it continues with the same kit.

			If the cluster has another kit, that kit loses its admin and cannot decrypt new backups.
			Existing keys keep their escrow key until you rotate them.`,
		Examples: []string{"chancery cluster set-kit", "chancery cluster set-kit --kit kit.pub"},
		Flags: []cmdutil.Flag{
			cmdutil.InputFile("kit", "use the public kit `FILE` from 'chancery ceremony init'"),
			cmdutil.String("dir", "create the kit in `DIR`").DefaultText("CLUSTER-kit"),
			cmdutil.YesFlag(),
			cmdutil.ProposalCommentFlag(),
			operation.BreakGlassFlag(),
		},
		Sentence: "Changed the kit of cluster {name}",
		Run:      runClusterSetKit,
	}
}

// setKitResult is the output of cluster set-kit.
type setKitResult struct {
	Fingerprint   kit.Fingerprint `json:"fingerprint"`
	RecoveryAdmin string          `json:"recovery_admin"`
	Dir           string          `json:"dir,omitempty"` // empty with --kit
}

func runClusterSetKit(s *cmdutil.Session) (err error) {
	var public *kit.Public
	var result setKitResult
	if s.IsSet("kit") {
		if s.IsSet("dir") {
			return cmdutil.Usagef("--kit and --dir cannot be used together")
		}
		if public, err = custody.ReadPublicKit(s, s.String("kit")); err != nil {
			return err
		}
	}
	conn, err := s.Client()
	if err != nil {
		return err
	}
	cluster, err := conn.Cluster(s.Ctx, client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	if public == nil {
		if public, result.Dir, err = createKitFor(s, conn, cluster); err != nil {
			return err
		}
	}
	custody.ExtendTimeout(s)
	result.Fingerprint = public.Fingerprint()
	result.RecoveryAdmin, err = setKit(s, public, func() error {
		if slices.Contains(cluster.FormerKitKeys, public.RecoveryKeySHA256()) {
			return s.Confirm("This kit was replaced and may have leaked, but would get its access back", cluster.Name)
		}
		return s.Confirm("This replaces the cluster's kit, which then cannot restore new backups", cluster.Name)
	})
	if err != nil {
		return err
	}
	v := output.View{Value: result, Names: []string{cluster.Name}, Summary: s.Summary(cluster.Name)}
	v.AddField("fingerprint", string(result.Fingerprint))
	v.AddField("recovery admin", result.RecoveryAdmin)
	v.Summary.AddRows(v)
	return s.Print(v)
}

// createKitFor creates a kit for a cluster that has none, or returns the kit of an earlier run.
func createKitFor(s *cmdutil.Session, conn *client.Client, cluster *wire.Cluster) (public *kit.Public, dir string, err error) {
	if err := lifecycle.CheckName("cluster", cluster.Name); err != nil { // it becomes a file name
		return nil, "", err
	}
	dir = cmp.Or(s.String("dir"), cluster.Name+"-kit")
	if _, err := os.Stat(filepath.Join(dir, kit.PublicFileName)); err != nil && cluster.Kit != nil {
		return nil, "", cmdutil.Usagef("cluster %s already has a kit: pass its public file, or that of a new kit, with --kit", cluster.Name)
	}
	founders, err := currentMembers(s, conn)
	if err != nil {
		return nil, "", err
	}
	if public, err = custody.EnsureKit(s, dir, founders); err != nil {
		return nil, "", err
	}
	if advice := custody.KitAdvice(dir); advice != "" {
		s.Notef("warning: %s", advice)
	}
	return public, dir, nil
}

// currentMembers returns the nodes whose backups a new kit accepts.
func currentMembers(s *cmdutil.Session, conn *client.Client) (members kit.Founders, err error) {
	for cursor := ""; ; {
		page, err := conn.Nodes(s.Ctx, client.Consistency(wire.Linearizable), client.Page(wire.MaxListLimit, cursor))
		if err != nil {
			return kit.Founders{}, err
		}
		for _, n := range page.Items {
			members.LastJoin = max(members.LastJoin, lifecycle.Instant(n.Joined.At))
			drained := n.Status == lifecycle.Quarantined && n.DrainedUntil != 0
			if n.Status == lifecycle.Member || drained {
				members.Keys = append(members.Keys, lifecycle.NodeID(n.ID))
			}
		}
		if cursor = string(page.Next); cursor == "" {
			return members, nil
		}
	}
}

// setKit makes the changes that the cluster still needs to use a kit, and returns the name of its
// recovery admin. It replaces another kit only if mayReplace returns nil.
func setKit(s *cmdutil.Session, public *kit.Public, mayReplace func() error) (admin string, err error) {
	record, err := public.Record()
	if err != nil {
		return "", err
	}
	conn, err := s.Client()
	if err != nil {
		return "", err
	}
	cluster, err := conn.Cluster(s.Ctx, client.Consistency(wire.Linearizable))
	if err != nil {
		return "", err
	}
	wasReplaced := slices.Contains(cluster.FormerKitKeys, record.RecoveryKeySHA256) // after a recovery, it is still recorded
	if wasReplaced || (cluster.Kit != nil && !cluster.Kit.SameKeys(&record)) {
		if err := mayReplace(); err != nil {
			return "", err
		}
	}
	// The record comes last, because a second run finds the former kit's keys only in it.
	if admin, err = setRecoveryAdmin(s, conn, cluster.Kit, &record); err != nil {
		return "", err
	}
	set := wire.SetCluster{Settings: cluster.Settings, Comment: kitComment(s)}
	set.Settings.Backup = backupsForKit(cluster.Settings.Backup, cluster.Kit, &record)
	if cluster.Format < command.Format10 {
		record.EscrowKey = nil
		s.Notef("warning: new keys are not escrowed to the kit until the upgrade is complete; chancery status will then tell you to run this command again")
	}
	if !reflect.DeepEqual(cluster.Kit, &record) {
		set.Kit = &record
	}
	if set.Kit == nil && reflect.DeepEqual(set.Settings, cluster.Settings) {
		return admin, nil
	}
	op, err := conn.SetCluster(s.Ctx, set, kitChangeOptions(s, client.IfMatch(cluster.Revision), client.BasedOn(cluster))...)
	return admin, operation.ChangeError(op, err)
}

// backupsForKit returns the setting backup with the next kit's recipient in place of the former kit's.
// current and former may be nil.
func backupsForKit(current *lifecycle.Backup, former, next *lifecycle.Kit) *lifecycle.Backup {
	var b lifecycle.Backup // the cluster uses the interval and retention from before a recovery, or the defaults
	if current != nil {
		b = *current
	}
	b.Recipients = slices.Clone(b.Recipients)
	if former != nil && former.BackupRecipient != next.BackupRecipient {
		b.Recipients = slices.DeleteFunc(b.Recipients, func(r string) bool { return r == former.BackupRecipient })
	}
	if !slices.Contains(b.Recipients, next.BackupRecipient) {
		b.Recipients = append(b.Recipients, next.BackupRecipient)
	}
	return &b
}

// setRecoveryAdmin gives the next kit's recovery key to an admin, and takes away the former kit's.
func setRecoveryAdmin(s *cmdutil.Session, conn *client.Client, former, next *lifecycle.Kit) (name string, err error) {
	var principals []wire.Principal
	for cursor := ""; ; {
		page, err := conn.Principals(s.Ctx, client.Page(wire.MaxListLimit, cursor))
		if err != nil {
			return "", err
		}
		principals = append(principals, page.Items...)
		if cursor = string(page.Next); cursor == "" {
			break
		}
	}
	name, changes, err := planRecoveryAdmin(principals, former, next)
	if err != nil {
		return "", err
	}
	for _, change := range changes {
		change.Comment = kitComment(s)
		if err := operation.ChangeError(conn.AddPrincipal(s.Ctx, change, kitChangeOptions(s)...)); err != nil {
			return "", fmt.Errorf("change the kit's admin %s: %w", change.Name, err)
		}
	}
	return name, nil
}

// planRecoveryAdmin returns the name of the next kit's admin, and the changes for setRecoveryAdmin.
func planRecoveryAdmin(principals []wire.Principal, former, next *lifecycle.Kit) (name string, changes []wire.AddPrincipal, err error) {
	holder := func(k *lifecycle.Kit) *wire.Principal {
		for i, p := range principals {
			if k != nil && p.RevokedAt == 0 && slices.Contains(p.Certs, k.RecoveryKeySHA256) {
				return &principals[i]
			}
		}
		return nil
	}
	roles, certs := []string{adminOfAllKeys}, []string{next.RecoveryKeySHA256}
	current, previous := holder(next), holder(former)
	switch {
	case current != nil:
		name = current.Name
		if !slices.Contains(current.Roles, adminOfAllKeys) {
			// Anyone who can edit a principal can register the hash of this public key.
			return "", nil, fmt.Errorf("the principal %[1]s has the kit's recovery key, but is not an admin of all keys: check it with chancery principal show %[1]s, "+
				"then run chancery principal grant %[1]s --role admin if it is the kit's, or else chancery principal revoke %[1]s", name)
		}
	case previous != nil && slices.Contains(previous.Roles, adminOfAllKeys):
		name = previous.Name
		changes = append(changes, wire.AddPrincipal{Name: name, Certs: certs, Add: true})
	default:
		name = unusedRecoveryName(principals)
		changes = append(changes, wire.AddPrincipal{Name: name, Kind: lifecycle.Person, Roles: roles, Certs: certs})
	}
	if previous != nil && former.RecoveryKeySHA256 != next.RecoveryKeySHA256 {
		changes = append(changes, wire.AddPrincipal{Name: previous.Name, Certs: []string{former.RecoveryKeySHA256}, Take: true})
	}
	return name, changes, nil
}

// unusedRecoveryName returns the first of recovery, recovery2 and so on that no principal has had.
func unusedRecoveryName(principals []wire.Principal) string {
	name := lifecycle.RecoveryAdminName
	for n := 2; slices.ContainsFunc(principals, func(p wire.Principal) bool { return p.Name == name }); n++ {
		name = lifecycle.RecoveryAdminName + strconv.Itoa(n)
	}
	return name
}

func kitComment(s *cmdutil.Session) string { return cmp.Or(s.String("comment"), "set the kit") }

// kitChangeOptions omits --request-id, because one ID cannot serve several changes.
func kitChangeOptions(s *cmdutil.Session, opts ...client.Option) []client.Option {
	if why := s.String("break-glass"); why != "" {
		opts = append(opts, client.BreakGlass(why))
	}
	return opts
}
