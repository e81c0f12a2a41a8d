package keycmd

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdKeyPolicy() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "policy",
		Summary: "view and change a key's policy",
		Subcommands: []*cmdutil.Command{
			newCmdKeyPolicyGet(),
			newCmdKeyPolicySet(),
		},
	}
}

func newCmdKeyPolicyGet() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "get",
		Args:     "NAME",
		Summary:  "show a key's policy",
		Examples: []string{"chancery key policy get ci -o json > policy.json"},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      runKeyPolicyGet,
	}
}

func runKeyPolicyGet(s *cmdutil.Session) error {
	p, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Policy, s.Arg(0)))
	if err != nil {
		return err
	}
	v, err := policyView(p)
	if err != nil {
		return err
	}
	return s.Print(v)
}

func policyView(p *wire.Policy) (output.View, error) {
	v := output.View{Value: p, Names: []string{p.Key}}
	v.AddField("key", p.Key)
	v.AddField("policy version", output.Number(p.Version))
	v.AddField("owner", p.Owner)
	v.AddField("business reason", p.BusinessReason)
	v.AddField("labels", output.Labels(p.Labels))
	b, err := json.Marshal(p.Policy)
	if err != nil {
		return v, fmt.Errorf("encode the policy: %w", err)
	}
	var fields map[string]any
	if err := json.Unmarshal(b, &fields); err != nil {
		return v, fmt.Errorf("encode the policy: %w", err)
	}
	for _, name := range output.SortedKeys(fields) {
		v.AddField(name, output.Cell(fields[name]))
	}
	return v, nil
}

func newCmdKeyPolicySet() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "set",
		Args:    "NAME",
		Summary: "change a key's policy, owner, business reason or labels",
		Description: `
			In the policy file, list only the fields that you want to change. You can also pass the
			edited output of 'chancery key policy get'. To remove the policy's issuer, set it to "none".`,
		Examples: []string{"chancery key policy set ci --policy policy.json --plan"},
		Flags: []cmdutil.Flag{
			cmdutil.InputFile("policy", "read policy fields from `FILE` (JSON, TOML or YAML)"),
			cmdutil.Text("owner", "change the owner to `OWNER`"),
			cmdutil.Text("reason", "record `TEXT` as the reason why the key is needed"),
			cmdutil.StringSlice("label", "replace all existing labels with the `KEY=VALUE` labels that you specify"),
			cmdutil.Uint64("if-match", "fail unless the current policy version is `N`"),
			cmdutil.ProposalCommentFlag(),
			operation.FenceOrApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Updated the policy of {name}",
		Run:      setPolicy,
	}
}

func setPolicy(s *cmdutil.Session) error {
	set := wire.SetPolicy{Comment: s.String("comment"), Owner: s.String("owner"), BusinessReason: s.String("reason")}
	var err error
	if set.Labels, err = cmdutil.ParseLabels(s.StringSlice("label")); err != nil {
		return err
	}
	changes, whole, err := readPolicy(s, s.String("policy"))
	if err != nil {
		return err
	}
	if whole != nil {
		keepPrinted(s, &set, whole)
	}
	if len(changes) <= len("{}") && set.Owner == "" && set.BusinessReason == "" && len(set.Labels) == 0 {
		return cmdutil.Usagef("nothing to change: specify --policy FILE, --owner, --reason or --label")
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	now, err := c.Policy(s.Ctx, s.Arg(0), client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	basedOn := client.BasedOn(now)
	if set.Policy, err = wire.MergePolicy(now.Policy, changes); err != nil {
		return cmdutil.Usagef("--policy: %v", err)
	}
	if cmdutil.IsEmpty(set.Policy.Issuer) && !cmdutil.IsEmpty(now.Policy.Issuer) {
		return cmdutil.EmptyError(s.String("policy")+": issuer", `to stop requiring `+now.Policy.Issuer+`, write "none"`)
	}
	var warnings []string
	if cmdutil.IsNone(set.Policy.Issuer) {
		if set.Policy.Issuer = ""; now.Policy.Issuer != "" {
			warnings = append(warnings, "this change removes the issuer "+now.Policy.Issuer+": callers can then choose any iss claim")
		}
	}
	version := now.Version
	if s.IsSet("if-match") {
		version = s.Uint64("if-match")
	}
	return operation.RunWithWarnings(s, cmdutil.WithName(s, (*client.Client).SetPolicy, set), warnings,
		client.IfMatch(version), basedOn, client.Patience(cmdutil.LeaderTimeout))
}

// keepPrinted also takes the owner, the reason and the labels from the output of `key policy
// get`, if it is of the same key.
func keepPrinted(s *cmdutil.Session, set *wire.SetPolicy, printed *wire.Policy) {
	if printed.Key != s.Arg(0) {
		s.Notef("%s describes key %s: copying its policy, but not its owner, reason or labels", s.String("policy"), output.OrDash(printed.Key))
		return
	}
	set.Owner, set.BusinessReason = cmp.Or(set.Owner, printed.Owner), cmp.Or(set.BusinessReason, printed.BusinessReason)
	if len(set.Labels) == 0 {
		set.Labels = printed.Labels
	}
}

// maxPolicyFile is far more than a policy needs.
const maxPolicyFile = 1 << 20

// readPolicy reads the policy fields to change. whole is set if the file is the output of
// `key policy get`. Mistakes are reported here, so that the error can name the file.
func readPolicy(s *cmdutil.Session, file string) (changes json.RawMessage, whole *wire.Policy, err error) {
	if file == "" {
		return nil, nil, nil
	}
	changes, whole, err = policyFields(s, file)
	return changes, whole, cmdutil.AsUsageError(err)
}

// readNewPolicy is readPolicy for a new key, where the issuer "none" is the default.
func readNewPolicy(s *cmdutil.Session, file string) (json.RawMessage, error) {
	changes, _, err := readPolicy(s, file)
	if p, _ := wire.MergePolicy(lifecycle.Policy{}, changes); err != nil || !cmdutil.IsNone(p.Issuer) {
		return changes, err // the cluster reports an invalid policy
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(changes, &fields); err != nil {
		return nil, fmt.Errorf("decode the policy: %w", err)
	}
	delete(fields, "issuer")
	if changes, err = json.Marshal(fields); err != nil {
		return nil, fmt.Errorf("encode the policy: %w", err)
	}
	return changes, nil
}

func policyFields(s *cmdutil.Session, file string) (changes json.RawMessage, whole *wire.Policy, err error) {
	f, err := s.ReadDocument(file, maxPolicyFile)
	if err != nil {
		return nil, nil, err
	}
	// key policy get prints both fields, even if they are empty.
	if err := f.CheckEmpty("policy", "issuer", "after_recovery"); err != nil {
		return nil, nil, err
	}
	if changes = f.Object("policy"); changes != nil {
		whole = new(wire.Policy)
		return changes, whole, f.Decode(whole)
	}
	if err := f.Decode(new(lifecycle.Policy)); err != nil {
		return nil, nil, err
	}
	return changes, nil, f.Decode(&changes)
}
