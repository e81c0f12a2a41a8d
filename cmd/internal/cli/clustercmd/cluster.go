package clustercmd

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdCluster returns the cluster command group.
func NewCmdCluster() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "cluster",
		Category: cmdutil.CategoryCluster,
		Summary:  "bootstrap a cluster, and view or change its settings",
		Subcommands: []*cmdutil.Command{
			newCmdClusterBootstrap(),
			newCmdClusterShow(),
			newCmdClusterCA(),
			newCmdClusterSet(),
			newCmdClusterSetKit(),
			newCmdClusterRaiseFormat(),
			newCmdClusterConfirmRecovery(),
			newCmdClusterRotateGossipKey(),
			newCmdClusterRotateCA(),
		},
	}
}

func newCmdClusterShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Summary:  "show the cluster and its settings",
		Examples: []string{"chancery cluster show"},
		Run:      runClusterShow,
	}
}

func runClusterShow(s *cmdutil.Session) error {
	cl, err := cmdutil.Call(s, (*client.Client).Cluster)
	if err != nil {
		return err
	}
	v, err := clusterView(cl)
	if err != nil {
		return err
	}
	return s.Print(v)
}

func newCmdClusterCA() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "ca",
		Summary: "export the cluster's CA bundle",
		Description: `
			Each node has its own TLS CA, and the bundle contains all of them. After a node joins,
			give the new bundle to programs such as curl.

			The CLI keeps its own copy of the bundle, which every command updates. With --cached,
			this command exports that copy and needs no running node.`,
		Examples: []string{"chancery cluster ca --out ca.pem", "chancery cluster ca --cached --out ca.pem"},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("cached", "export the node CAs that this client last verified, without contacting the cluster"),
			cmdutil.OutputFile("out", "write the bundle to `FILE`, or - for stdout").Default("-"),
		},
		Run: runClusterCA,
	}
}

func runClusterCA(s *cmdutil.Session) error {
	if s.Bool("cached") {
		return exportCachedCAs(s)
	}
	format, err := s.CABundleFormat(s.String("out"))
	if err != nil {
		return err
	}
	cl, err := cmdutil.Call(s, (*client.Client).Cluster)
	if err != nil {
		return err
	}
	return s.WritePEMAs(s.String("out"), format, []byte(cl.CABundle))
}

func newCmdClusterRaiseFormat() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "raise-format",
		Summary: "finish an upgrade by switching the cluster's data to the newest format",
		Description: `
			Older versions of Chancery cannot read the new format, so you cannot downgrade
			afterward. If you do not run this command, the cluster enables the new format
			automatically one day after the last node is upgraded. To prevent both, set hold_format
			in the configuration of any node.

			A new format can affect clients. First read the upgrade notes in
			docs/operations/upgrading.md, and preview the warnings with --plan.`,
		Examples: []string{"chancery cluster raise-format"},
		Mutates:  true,
		Sentence: "Raised the cluster's state format",
		Run:      runClusterRaiseFormat,
	}
}

func runClusterRaiseFormat(s *cmdutil.Session) error {
	return operation.Run(s, "", (*client.Client).RaiseFormat)
}

func newCmdClusterConfirmRecovery() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "confirm-recovery",
		Summary: "allow keys to sign again after a recovery",
		Description: `
			A recovery or restore can lose recent revocations. Before you run this command, reapply
			every revocation that was lost.`,
		Examples: []string{"chancery cluster confirm-recovery --comment 'nothing else was revoked'"},
		Flags: []cmdutil.Flag{
			cmdutil.CommentFlag(),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Mutates:  true,
		Sentence: "Confirmed the recovery",
		Run:      runClusterConfirmRecovery,
	}
}

func runClusterConfirmRecovery(s *cmdutil.Session) error {
	return operation.Run(s, "", cmdutil.WithArg((*client.Client).ConfirmRecovery, wire.ConfirmRecovery{Comment: s.String("comment")}))
}

func newCmdClusterRotateGossipKey() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "rotate-gossip-key",
		Summary:     "rotate the key that encrypts node discovery traffic (gossip)",
		Description: "The nodes switch to the new key automatically.",
		Examples:    []string{"chancery cluster rotate-gossip-key"},
		Mutates:     true,
		Sentence:    "Started the rotation of the gossip key",
		Run:         runClusterRotateGossipKey,
	}
}

func runClusterRotateGossipKey(s *cmdutil.Session) error {
	return operation.Run(s, "", (*client.Client).RotateGossipKey)
}

func newCmdClusterRotateCA() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "rotate-ca",
		Summary: "explain how to replace the cluster's internal CA",
		Description: `
			The CA cannot be rotated in place. Each node creates its own CA certificate when it
			joins, and these certificates together form the cluster's CA. To get new CA
			certificates, you must replace the nodes one by one. The command only prints the steps,
			and then exits with code 1.`,
		Examples: []string{"chancery cluster rotate-ca"},
		Run:      runClusterRotateCA,
	}
}

func runClusterRotateCA(*cmdutil.Session) error {
	return wire.Errorf(wire.NotAvailable, "the cluster's CA cannot be rotated in place: each node creates its own ten-year CA certificate when it joins").
		WithHint("replace the nodes one by one (chancery node remove, then join with a new data directory), and give clients the new bundle: chancery cluster ca")
}

func clusterView(cl *wire.Cluster) (output.View, error) {
	v := output.View{Value: cl, Names: []string{cl.Name}}
	v.AddField("cluster", cl.Name)
	v.AddField("id", cl.ID)
	v.AddField("epoch", output.Number(cl.Epoch))
	v.AddField("format", output.Number(cl.Format))
	v.AddField("created", output.Time(cl.Created.At))
	if k := cl.Gossip; k != nil {
		v.AddField("gossip key", fmt.Sprintf("generation %d, drawn %s by %s", k.Generation, output.Time(k.Rotated.At), k.Rotated.By))
	}
	fields, err := settingFields(cl.Settings.WithoutSlackURLs())
	if err != nil {
		return v, err
	}
	lease, age := cl.Settings.SigningTerms()
	fields["lease"], fields["request_age"] = lease.String(), age.String()
	for _, name := range retentionSettings {
		if fields[name] == nil {
			fields[name] = keepForever
		}
	}
	for _, name := range output.SortedKeys(fields) {
		v.AddField(name, output.Cell(fields[name]))
	}
	return v, nil
}

func settingFields(set lifecycle.Settings) (map[string]any, error) {
	b, err := json.Marshal(set)
	if err != nil {
		return nil, fmt.Errorf("encode the settings: %w", err)
	}
	var fields map[string]any
	if err := json.Unmarshal(b, &fields); err != nil {
		return nil, fmt.Errorf("encode the settings: %w", err)
	}
	return fields, nil
}

// SettingTypes returns all settings by name, including those that answers omit because they
// have their default value.
func SettingTypes() map[string]reflect.Type {
	types := map[string]reflect.Type{}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[lifecycle.Settings]()) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		types[name] = f.Type
	}
	return types
}

func newCmdClusterSet() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "set",
		Args:    "[NAME=VALUE] ...",
		Summary: "change cluster settings",
		Description: `
			With --file, list only the settings that you want to change. You can also pass an edited
			copy of the output of 'chancery cluster show'. A webhook's ca and a backup recipient can be
			file names, relative to that file.

			To remove approvals, backup, break_glass, public_url, public_urls, region_urls, tls_issuer,
			tls_names, vault_mounts or webhooks, pass the value 'none', as in backup=none. An empty value
			resets break_glass, console_url, leader_regions, public_url, public_urls, region_urls, timing
			or a retention period, and is an error for all other settings.`,
		Examples: []string{
			"chancery cluster set max_token_ttl=90d",
			"chancery cluster set public_url=http://pki.example.com lease=5s",
			"chancery cluster set --file rules.json",
			"chancery cluster set --file webhooks.json",
		},
		Terms: settingTerms(),
		Flags: []cmdutil.Flag{
			cmdutil.InputFile("file", "read settings from `FILE` (JSON, TOML or YAML)"),
			cmdutil.Uint64("if-match", "apply the change only if the settings are still at revision `N`"),
			cmdutil.ProposalCommentFlag(),
			operation.FenceOrApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{settingNames},
		Mutates:  true,
		Sentence: "Changed {name}",
		Run:      setCluster,
	}
}

func setCluster(s *cmdutil.Session) error {
	changes, err := readSettings(s)
	if err != nil {
		return cmdutil.AsUsageError(err)
	}
	if err := checkNullOwners(changes); err != nil {
		return err
	}
	for _, a := range s.Args().Slice() {
		name, value, found := strings.Cut(a, "=")
		name = strings.TrimSpace(name)
		if SettingTypes()[name] == nil || !found {
			return cmdutil.Usagef("%q: write it like max_token_ttl=90d; the settings are %s", a, strings.Join(output.SortedKeys(SettingTypes()), ", "))
		}
		if changes[name], err = settingValue(name, value); err != nil {
			return err
		}
	}
	if len(changes) == 0 {
		return cmdutil.Usagef("chancery cluster set needs NAME=VALUE, or --file with settings")
	}
	if err := inlineFiles(changes, s.String("file")); err != nil {
		return err
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	s.Object = "the cluster's " + output.Plural(len(changes), "setting ", "settings ") + output.List(output.SortedKeys(changes))
	// The cluster also changes the row by itself, for instance after the old lease duration
	// has passed. So a conflict is retried with the newer settings.
	for try := 1; ; try++ {
		err := setOver(s, c, changes)
		if wire.CodeOf(err) != wire.PreconditionFailed || s.IsSet("if-match") || try == maxSetTries {
			return err
		}
	}
}

const maxSetTries = 5

// setOver changes the given settings and keeps the others.
func setOver(s *cmdutil.Session, c *client.Client, changes map[string]any) error {
	now, err := c.Cluster(s.Ctx, client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	fields, err := settingFields(now.Settings)
	if err != nil {
		return err
	}
	maps.Copy(fields, changes)
	b, err := json.Marshal(fields)
	if err != nil {
		return fmt.Errorf("encode the settings: %w", err)
	}
	set := wire.SetCluster{Comment: s.String("comment")}
	if err := userinput.JSON("the command line", b, &set.Settings); err != nil {
		return cmdutil.Usagef("%v", err)
	}
	revision := now.Revision
	if s.IsSet("if-match") {
		revision = s.Uint64("if-match")
	}
	return operation.RunWithWarnings(s, cmdutil.WithArg((*client.Client).SetCluster, set), removedSafeguards(now.Settings, set.Settings),
		client.IfMatch(revision), client.BasedOn(now), client.Patience(cmdutil.LeaderTimeout))
}

// settingValue parses the value of a setting.
func settingValue(name, value string) (any, error) {
	value, err := cmdutil.CleanText(name, value)
	if err != nil {
		return nil, err
	}
	if value == "" && !slices.Contains(resetByEmpty, name) {
		return nil, emptySettingError(name)
	}
	if slices.Contains(resetByNone, name) && cmdutil.IsNone(value) {
		value = ""
	}
	switch typ := SettingTypes()[name]; {
	case slices.Contains(removedByNone, name) && cmdutil.IsNone(value):
		return nil, nil
	case slices.Contains(retentionSettings, name) && (value == "" || strings.EqualFold(value, keepForever)):
		return lifecycle.Milliseconds(0), nil
	case typ.Kind() == reflect.Bool:
		word, _ := userinput.Word(value, "true", "false", "yes", "no", "on", "off", "1", "0")
		if word == "" {
			return nil, cmdutil.Usagef("%s must be true or false, got %q", name, value)
		}
		return slices.Contains([]string{"true", "yes", "on", "1"}, word), nil
	case typ == reflect.TypeFor[[]string]():
		list := []string{}
		if value == "" {
			return list, nil
		}
		for part := range strings.SplitSeq(value, ",") {
			list = append(list, strings.TrimSpace(part))
		}
		return list, cmdutil.CheckItems(name, value)
	case typ.Kind() == reflect.Slice:
		return nil, cmdutil.Usagef("%s is a list of objects: set it with --file", name)
	case typ.Kind() == reflect.Pointer:
		var object map[string]any
		if err := userinput.JSON(name, []byte(value), &object); err != nil {
			return nil, cmdutil.Usagef("%v", err)
		}
		return object, nil
	}
	return value, nil
}

// readSettings reads the settings of --file: some fields, or the output of `cluster show`.
func readSettings(s *cmdutil.Session) (changes map[string]any, err error) {
	file := s.String("file")
	changes = map[string]any{}
	if file == "" {
		return changes, nil
	}
	f, err := s.ReadDocument(file, maxSettingsFile)
	if err != nil {
		return nil, err
	}
	if err := f.CheckEmpty("settings", slices.Concat(resetByEmpty, resetByNone)...); err != nil {
		return nil, err
	}
	if settings := f.Object("settings"); settings != nil {
		if err := f.Decode(new(wire.Cluster)); err != nil {
			return nil, err
		}
		if err := json.Unmarshal(settings, &changes); err != nil {
			return nil, fmt.Errorf("read the settings of %s: %w", file, err)
		}
		return changes, nil
	}
	if err := f.Decode(new(lifecycle.Settings)); err != nil {
		return nil, err
	}
	var fields map[string]any // stays nil if the file contains null
	err = f.Decode(&fields)
	maps.Copy(changes, fields)
	return changes, err
}

// maxSettingsFile is far more than all settings need.
const maxSettingsFile = 1 << 20
