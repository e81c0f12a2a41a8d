package keycmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdKey returns the key command group.
func NewCmdKey() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "key",
		Category: cmdutil.CategoryKeys,
		Summary:  "create, rotate and revoke signing keys",
		Description: `
			Each rotation creates a new version of a key. Only the active version signs. By default,
			a version consists of several key pairs, one on each node. Each key pair is called an
			instance. A key's trust set is the set of public keys that verifiers should accept,
			published as a JWKS.`,
		Subcommands: []*cmdutil.Command{
			newCmdKeyCreate(),
			newCmdKeyImport(),
			newCmdKeyAdopt(),
			newCmdKeyList(),
			newCmdKeyShow(),
			newCmdKeyVersions(),
			newCmdKeyStatus(),
			newCmdKeyHistory(),
			newCmdKeyExport(),
			newCmdKeyShare(),
			newCmdKeyRewrap(),
			newCmdKeyPolicy(),
			newCmdKeyReassign(),
			newCmdKeyConfirm(),
			newCmdKeyRotate(),
			newCmdKeyWait(),
			newCmdKeyActivate(),
			newCmdKeySuspend(),
			newCmdKeyResume(),
			newCmdKeyDeactivate(),
			newCmdKeyRevoke(),
			newCmdKeyReplace(),
			newCmdKeyDestroy(),
		},
	}
}

func stateNames() (names []string) {
	for _, s := range lifecycle.States {
		names = append(names, s.String())
	}
	return names
}

func newCmdKeyList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "list",
		Summary: "list keys",
		Examples: []string{
			"chancery key list --purpose token",
			"chancery key list -o csv > keys.csv",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("selector", "filter by label `SELECTOR`, such as team=release,tier!=dev").List().
				Alias("l").Query(wire.QuerySelector),
			cmdutil.Enum("purpose", "filter by `PURPOSE`", lifecycle.Purposes...).Lenient().AllowEmpty().Query(wire.QueryPurpose),
			cmdutil.Enum("state", "filter by the `STATE` of each key's current version", stateNames()...).
				Lenient().Query(wire.QueryState),
			cmdutil.Text("owner", "filter by `OWNER`").Query(wire.QueryOwner),
			cmdutil.String("match", "search names, owners and business reasons for `TEXT`").Query(wire.QueryMatch),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: listKeys,
	}
}

func listKeys(s *cmdutil.Session) error {
	return cmdutil.ListAction((*client.Client).Keys, output.View{Columns: 7, Header: []string{"NAME", "PURPOSE", "ALG", "VERSION", "STATE", "INSTANCES", "OWNER", "CUSTODY", "ACTIVATED", "OVERDUE", "LABELS", "PROVENANCE", "UNAVAILABLE"},
		Splits: map[string]output.Split{"INSTANCES": {Separator: "/", First: "instances_ready", Second: "instances"}}}, func(k wire.KeySummary) []string {
		state := k.State.String()
		if k.Unavailable && s.Format == output.FormatTable {
			state += ",unavailable"
		}
		return []string{k.Name, string(k.Purpose), string(k.Alg), output.Number(k.ActiveVersion), state, fmt.Sprintf("%d/%d", k.InstancesOK, k.Instances),
			k.Owner, string(k.Custody), output.Time(k.ActivatedAt), output.YesNo(k.Overdue), output.Labels(k.Labels), string(k.Provenance), output.YesNo(k.Unavailable)}
	})(s)
}

func newCmdKeyShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "NAME",
		Summary:  "show a key, its versions and each node's key pairs",
		Examples: []string{"chancery key show ci"},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      runKeyShow,
	}
}

func runKeyShow(s *cmdutil.Session) error {
	k, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Key, s.Arg(0)))
	if err != nil {
		return err
	}
	// Signing clients also read the key, so only the list of versions waits for the other nodes' health.
	versions, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Versions, s.Arg(0)), client.Patience(time.Second))
	warnings := versions.Warnings
	if err != nil {
		warnings = []string{"cannot check whether the signature counts are complete: " + err.Error()}
	}
	s.Warn(warnings)
	v := keyView(k)
	v.Value = struct {
		*wire.Key
		Warnings []string `json:"warnings,omitempty"`
	}{k, warnings}
	return s.Print(v)
}

func newCmdKeyVersions() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "versions",
		Args:     "NAME",
		Summary:  "list a key's versions, newest first",
		Examples: []string{"chancery key versions ci"},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      runKeyVersions,
	}
}

func runKeyVersions(s *cmdutil.Session) error {
	l, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Versions, s.Arg(0)))
	if err != nil {
		return err
	}
	s.Warn(l.Warnings)
	return s.Print(versionsView(l))
}

func newCmdKeyConfirm() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "confirm",
		Args:    "NAME",
		Summary: "confirm that a key is still needed",
		Description: `
			Owners must regularly review whether their keys are still needed. This command records
			such a review. The cluster setting business_reason_confirm sets how often a review is
			due.`,
		Examples: []string{"chancery key confirm ci --reason 'release tarballs are still signed'"},
		Flags: []cmdutil.Flag{
			cmdutil.Text("reason", "record `TEXT` as the reason why the key is still needed").Required(),
			cmdutil.FutureTime("until", "schedule the next review for `TIME`"),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Confirmed that key {name} is still needed",
		Run:      runKeyConfirm,
	}
}

func runKeyConfirm(s *cmdutil.Session) error {
	r := wire.ConfirmPurpose{BusinessReason: s.String("reason")}
	var err error
	if r.ConfirmBy, err = s.FutureTime("until"); err != nil {
		return err
	}
	return operation.Run(s, wire.Committed, cmdutil.WithName(s, (*client.Client).ConfirmPurpose, r))
}

func keyView(k *wire.Key) output.View {
	v := output.View{Value: k, Names: []string{k.Name}}
	v.AddField("key", k.Name)
	v.AddField("purpose", string(k.Purpose))
	v.AddField("algorithm", algorithmText(k.Alg, k.Bits))
	v.AddField("custody", strings.TrimSpace(string(k.Custody)+" "+k.Node))
	if k.Issuer != "" {
		v.AddField("certified by", k.Issuer)
	}
	v.AddField("owner", k.Owner)
	v.AddField("business reason", k.BusinessReason)
	v.AddField("labels", output.Labels(k.Labels))
	v.AddField("created", output.Time(k.Created.At)+" by "+k.Created.By)
	v.AddField("active version", output.Number(k.ActiveVersion))
	v.AddField("trust set", fmt.Sprintf("%s, cached for at most %d s", k.TrustSet.Digest, k.TrustSet.MaxAgeSeconds))
	v.AddField("published at", k.TrustSet.URL)
	if k.Rotation != nil {
		rotationPairs(&v, k.Rotation)
	}
	for _, ver := range k.Versions {
		v.AddField(fmt.Sprintf("version %d", ver.Version), versionText(&ver))
		v.AddField("  algorithm", algorithmText(ver.Alg, ver.Bits))
		addCustodyFields(&v, &ver)
		for _, i := range ver.Instances {
			v.AddField("  on "+i.Node, fmt.Sprintf("%s %s, %d signatures", output.OrDash(output.ShortID(string(i.KID))), conditionText(&i), i.Signatures))
		}
	}
	return v
}

func algorithmText(alg lifecycle.Algorithm, bits int) string {
	if bits > 0 {
		return fmt.Sprintf("%s (%d bits)", alg, bits)
	}
	return string(alg)
}

func addCustodyFields(v *output.View, version *wire.Version) {
	v.AddField("  provenance", string(version.Provenance))
	shared := version.Shared
	if shared == nil {
		return
	}
	escrow := "none"
	if shared.EscrowKeySHA256 != "" {
		escrow = "sha256:" + shared.EscrowKeySHA256
	}
	v.AddField("  imported kid", shared.ImportedKID)
	v.AddField("  object", shared.Object)
	v.AddField("  escrow key", escrow)
	v.AddField("  holders", output.OrDash(strings.Join(shared.Holders, ", ")))
	v.AddField("  past holders", strings.Join(shared.PastHolders, ", "))
	v.AddField("  exposed on", strings.Join(shared.Exposed, ", "))
}

func versionText(v *wire.Version) string {
	s := fmt.Sprintf("%s since %s", v.State, output.Time(v.Since))
	if v.InTrustSet {
		s += ", in the trust set"
	} else if v.WithdrawnAt != 0 {
		s += ", out of the trust set since " + output.Time(v.WithdrawnAt)
	}
	if v.Emergency {
		s += ", made by an emergency"
	}
	if v.Revocation != nil {
		s += fmt.Sprintf(", revoked by %s (%s)", v.Revocation.By, v.Revocation.Reason)
	}
	if v.EraseAt != 0 {
		s += ", erasure of private keys from " + output.Time(v.EraseAt)
	}
	if v.DestroyAt != 0 {
		s += ", to be destroyed after " + output.Time(v.DestroyAt)
	}
	return s
}

func conditionText(i *wire.Instance) string {
	s := i.Condition.String()
	if i.Condition == lifecycle.Ready && !i.MaySign {
		s += " (does not sign)"
	}
	if i.Detail != "" {
		s += ": " + i.Detail
	}
	return s
}

func versionsView(l wire.List[wire.Version]) output.View {
	v := output.View{Value: l, Columns: 6, Header: []string{"VERSION", "STATE", "SINCE", "TRUSTED", "NODE", "KID", "CONDITION", "DRIVER", "CKA_ID", "SIGNATURES", "PROVENANCE"}}
	for _, ver := range l.Items {
		if len(ver.Instances) == 0 {
			v.AddRow(output.Number(ver.Version), output.Number(ver.Version), ver.State.String(), output.Time(ver.Since), output.YesNo(ver.InTrustSet))
		}
		for _, i := range ver.Instances {
			trusted := ver.InTrustSet && i.Condition != lifecycle.InstanceBad && i.Condition != lifecycle.Pending
			v.Rows = append(v.Rows, []string{output.Number(ver.Version), ver.State.String(), output.Time(ver.Since), output.YesNo(trusted), i.Node, output.OrDash(output.ShortID(string(i.KID))),
				i.Condition.String(), string(i.Driver), i.CKAID, fmt.Sprint(i.Signatures), string(ver.Provenance)})
			v.Names = append(v.Names, string(i.KID))
		}
	}
	return v
}

func newCmdKeyHistory() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "history",
		Args:     "NAME",
		Summary:  "list a key's events, oldest first",
		Examples: []string{"chancery key history ci"},
		Flags: []cmdutil.Flag{
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      keyHistory,
	}
}

func keyHistory(s *cmdutil.Session) error {
	return cmdutil.PrintList(s, cmdutil.WithArg((*client.Client).History, s.Arg(0)), output.EventListView)
}
