package issuercmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/principalnames"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdProfile returns the profile command group.
func NewCmdProfile() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "profile",
		Category: cmdutil.CategoryCertificates,
		Summary:  "manage certificate profiles",
		Description: `
			A profile is a certificate template. It sets the key types, usages and lifetime. It also
			controls who may request which names.`,
		Subcommands: []*cmdutil.Command{
			newCmdProfileList(),
			newCmdProfileShow(),
			newCmdProfileSet(),
			newCmdProfileDrop(),
			newCmdProfileCheck(),
		},
	}
}

func newCmdProfileList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "list",
		Summary: "list profiles",
		Description: `
			On a terminal, the list omits the profiles that store the names of single principals, which
			'chancery principal add --dns' creates. Pipes and other formats always include them.`,
		Examples: []string{"chancery profile list"},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("all", "include the profiles of single principals"),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: listProfiles,
	}
}

func listProfiles(s *cmdutil.Session) error {
	omitted := 0
	list := (*client.Client).Profiles
	if s.IsText() && !s.Bool("all") {
		list = cmdutil.Matching(s, list, func(p wire.Profile) bool {
			_, _, ofPrincipal := principalnames.Parse(&p)
			if ofPrincipal {
				omitted++
			}
			return !ofPrincipal
		})
	}
	table := output.View{Header: []string{"NAME", "VERSION", "FOR", "KEYS", "LIFETIME", "AT MOST"}}
	err := cmdutil.ListAction(list, table, func(p wire.Profile) []string {
		return []string{p.Name, profileVersion(&p), output.OrDash(strings.Join(p.Terms.ExtendedUsage, " ")), strings.Join(p.Terms.Keys, " "), p.Terms.DefaultValidity.String(), p.Terms.MaxValidity.String()}
	})(s)
	if err == nil && omitted > 0 {
		s.Notef("Not shown: %s from principal add --dns. To include them, add --all.", output.Count(omitted, "profile"))
	}
	return err
}

func newCmdProfileShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "NAME",
		Summary:  "show a profile",
		Examples: []string{"chancery profile show server"},
		Complete: []cmdutil.Completer{cmdutil.ProfileNames},
		Run:      cmdutil.ShowAction((*client.Client).Profile, profileView),
	}
}

func newCmdProfileSet() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "set",
		Args:    "NAME",
		Summary: "create or replace a profile",
		Description: `
			With --store=false, the profile's certificates are recorded only in the audit journal of
			the node that issues them. Issuing is faster and uses less disk space, but you need a
			certificate's file to revoke it. If you pass --store without --file, the profile keeps
			all its other settings.`,
		Examples: []string{
			"chancery profile show server -o toml > web.toml",
			"chancery profile set web --file web.toml",
			"chancery profile set ssh-login --store=false",
		},
		Flags: []cmdutil.Flag{
			profileFileFlag(),
			cmdutil.Bool("store", "store the profile's certificates in the cluster").DefaultText("the value in --file, otherwise true"),
			cmdutil.ProposalCommentFlag(),
			operation.FenceOrApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.ProfileNames},
		Mutates:  true,
		Sentence: "Saved profile {name}",
		Run:      runProfileSet,
	}
}

func runProfileSet(s *cmdutil.Session) error {
	terms, opts, err := baseProfile(s)
	if err != nil {
		return err
	}
	if s.IsSet("store") {
		terms.Store = new(s.Bool("store"))
	}
	if err := completeProfile(s, s.Arg(0), &terms); err != nil {
		return err
	}
	return operation.RunAndWait(s, cmdutil.WithName(s, (*client.Client).SetProfile, wire.SetProfile{Terms: terms, Comment: s.String("comment")}), opts...)
}

// baseProfile returns the settings in --file, or the profile's current settings with the option
// that makes the change depend on them.
func baseProfile(s *cmdutil.Session) (terms lifecycle.ProfileTerms, opts []client.Option, err error) {
	switch {
	case s.String("file") != "":
		terms, err = profileFile(s)
		return terms, nil, err
	case !s.IsSet("store"):
		return terms, nil, cmdutil.Usagef("profile set requires --file FILE or --store")
	}
	p, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Profile, s.Arg(0)), client.Consistency(wire.Linearizable))
	if err != nil {
		return terms, nil, err
	}
	if dormant := pki.DormantPatterns(p.Terms.Names); len(dormant) > 0 {
		return terms, nil, fmt.Errorf("the patterns %q of profile %s match nothing now, but would after this change: "+
			"review the output of chancery profile show %[2]s -o toml, and pass it with --file", dormant, p.Name)
	}
	return compose.ExplicitProfile(p.Terms), []client.Option{client.BasedOn(p)}, nil
}

// completeProfile fills in the omitted fields of a profile and validates it.
func completeProfile(s *cmdutil.Session, name string, t *lifecycle.ProfileTerms) error {
	omitted := len(t.ExtendedUsage) == 0
	pki.Complete(name, t)
	if err := pki.CheckProfile(t); err != nil {
		return err
	}
	if omitted && len(t.ExtendedUsage) > 0 {
		s.Notef("extended_usage is omitted, so the certificates are valid only for %s", strings.Join(t.ExtendedUsage, " and "))
	}
	return nil
}

func newCmdProfileDrop() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "drop",
		Args:        "NAME",
		Summary:     "delete a profile",
		Description: "If the profile overrides a built-in profile of the same name, deleting it restores the built-in profile.",
		Examples:    []string{"chancery profile drop web"},
		Flags: []cmdutil.Flag{
			cmdutil.ProposalCommentFlag(),
			operation.FenceOrApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.ProfileNames},
		Mutates:  true,
		Sentence: "Deleted profile {name}",
		Run:      runProfileDrop,
	}
}

func runProfileDrop(s *cmdutil.Session) error {
	return operation.RunAndWait(s, cmdutil.WithName(s, (*client.Client).DropProfile, wire.DropProfile{Comment: s.String("comment")}))
}

func newCmdProfileCheck() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "check",
		Summary:  "validate a profile file offline",
		Examples: []string{"chancery profile check --file web.toml"},
		Flags: []cmdutil.Flag{
			profileFileFlag().Required(),
		},
		Run: runProfileCheck,
	}
}

func runProfileCheck(s *cmdutil.Session) error {
	terms, err := profileFile(s)
	if err != nil {
		return err
	}
	if err := completeProfile(s, "", &terms); err != nil {
		return err
	}
	for _, w := range pki.ProfileWarnings(&terms) {
		s.Notef("warning: %s", w)
	}
	v := output.View{Value: terms, Summary: &output.Summary{Status: output.Done, Sentence: "The profile is valid."}}
	v.AddField("profile", "good")
	return s.Print(v)
}

// profileFile reads a profile that a person wrote or that `profile show` printed.
func profileFile(s *cmdutil.Session) (t lifecycle.ProfileTerms, err error) {
	f, err := s.ReadDocument(s.String("file"), pki.MaxProfileBytes)
	if err != nil {
		return t, err
	}
	if err := f.CheckEmpty("terms", "common_name", "der", "text"); err != nil {
		return t, err
	}
	shown := wire.Profile{Terms: lifecycle.ProfileTerms{Backdate: lifecycle.Backdate}}
	if f.Object("terms") != nil {
		if err = f.Decode(&shown); err != nil {
			err = fmt.Errorf("%w; this file has the table terms, which must contain all of the profile's settings", err)
		}
	} else {
		err = f.Decode(&shown.Terms)
	}
	return shown.Terms, err
}

func profileVersion(p *wire.Profile) string {
	if p.Builtin {
		return "built in"
	}
	return output.Number(p.Version)
}

func profileView(p *wire.Profile) output.View {
	v := output.View{Value: p, Names: []string{p.Name}}
	v.AddField("profile", p.Name)
	v.AddField("version", profileVersion(p))
	v.AddField("usage", strings.Join(p.Terms.Usage, " "))
	v.AddField("extended usage", output.OrDash(strings.Join(p.Terms.ExtendedUsage, " ")))
	v.AddField("keys", strings.Join(p.Terms.Keys, " "))
	v.AddField("lifetime", fmt.Sprintf("%s, at most %s", p.Terms.DefaultValidity, p.Terms.MaxValidity))
	if limit := p.Terms.MaxKeyLifetime; limit != 0 {
		v.AddField("key lifetime", "at most "+limit.String())
	}
	for _, r := range p.Terms.Names {
		v.AddField("names of "+r.Requester, output.OrDash(strings.Join(pki.DescribeRule(&r), " ")))
	}
	if !p.Terms.Stored() {
		v.AddField("store", "false")
	}
	v.AddField("always has", strings.Join(pki.DescribeContent(&p.Terms), ", "))
	if ca := p.Terms.CA; ca != nil {
		n := &ca.Names
		v.AddField("ca", fmt.Sprintf("path length %d", ca.PathLen))
		v.AddField("permitted", strings.Join(slices.Concat(n.PermittedDNS, n.PermittedIPs, n.PermittedEmails, n.PermittedURIs), " "))
		v.AddField("excluded", strings.Join(slices.Concat(n.ExcludedDNS, n.ExcludedIPs, n.ExcludedEmails, n.ExcludedURIs), " "))
		v.AddField("requesters", strings.Join(ca.Requesters, " "))
	}
	return v
}

func profileFileFlag() cmdutil.Flag {
	return cmdutil.InputFile("file", "read the profile from `FILE` (JSON, TOML or YAML), or - for stdin").Alias("f")
}
