package authcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/principalnames"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxNameAttempts limits how often a change of names is rebuilt because another command was faster.
const maxNameAttempts = 20

// certificateNames reads --dns, --ip and --uri.
func certificateNames(s *cmdutil.Session) (pki.Names, error) {
	names, err := principalnames.Normalize(pki.Names{
		DNS:  config.Split(s.StringSlice("dns")...),
		IPs:  config.Split(s.StringSlice("ip")...),
		URIs: s.StringSlice("uri"),
	})
	if err != nil {
		return names, cmdutil.Usagef("%v", err)
	}
	return names, nil
}

// storedNames is what the cluster stores under the name of a principal's profile.
type storedNames struct {
	profile     *wire.Profile // nil if it does not exist
	names       pki.Names
	handWritten bool // the profile was written or edited with other commands, and names is empty
}

func readNames(s *cmdutil.Session, principal string, opts ...client.Option) (storedNames, error) {
	profile, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Profile, principalnames.ProfileName(principal)), opts...)
	if wire.CodeOf(err) == wire.ProfileNotFound {
		return storedNames{}, nil
	}
	if err != nil {
		return storedNames{}, err
	}
	owner, names, ok := principalnames.Parse(profile)
	if !ok || owner != principal {
		return storedNames{profile: profile, handWritten: true}, nil
	}
	return storedNames{profile: profile, names: names}, nil
}

// A namesChange adds, removes or replaces the certificate names of a principal.
type namesChange struct {
	s         *cmdutil.Session
	principal wire.AddPrincipal // its Add and Take fields select the operation
	names     pki.Names         // from the command line
	stored    storedNames

	// The method warnings sets these fields.
	forbidden pki.Names      // the names for which no issuer would give the principal a certificate
	issuers   grantedIssuers // on which the principal has the signer role
	requester pki.Requester  // the principal, as the rules of a profile see it
	profiles  []wire.Profile // of the whole cluster
}

func (n *namesChange) read(opts ...client.Option) (err error) {
	n.stored, err = readNames(n.s, n.principal.Name, append(opts, client.Consistency(wire.Linearizable))...)
	return err
}

// wanted returns the names that the principal has after the change.
func (n *namesChange) wanted() pki.Names {
	switch {
	case n.principal.Add:
		return principalnames.Union(n.stored.names, n.names)
	case n.principal.Take:
		return principalnames.Difference(n.stored.names, n.names)
	}
	return n.names
}

func (n *namesChange) added() pki.Names { return principalnames.Difference(n.wanted(), n.stored.names) }
func (n *namesChange) removed() pki.Names {
	return principalnames.Difference(n.stored.names, n.wanted())
}

// check refuses a change that does not fit the stored profile.
func (n *namesChange) check() error {
	name := n.principal.Name
	if n.stored.handWritten {
		return wire.Errorf(wire.Invalid, "profile %s was written or edited by hand, so --dns, --ip and --uri do not change it", n.stored.profile.Name).
			WithHint("edit the output of chancery profile show %[1]s -o toml, and pass it to chancery profile set %[1]s --file FILE", n.stored.profile.Name)
	}
	if absent := principalnames.Difference(n.names, n.stored.names); n.principal.Take && !absent.Empty() {
		return wire.Errorf(wire.Invalid, "%s was not granted %s; another profile may permit it", name, output.List(principalnames.All(absent))).
			WithHint("chancery principal show %s", name)
	}
	wanted := n.wanted()
	if most := lifecycle.MaxNamesInList; max(len(wanted.DNS), len(wanted.IPs), len(wanted.URIs)) > most {
		return wire.Errorf(wire.Invalid, "a principal can have at most %d names of each kind", most).
			WithHint("write a profile with a pattern instead: chancery profile set --help")
	}
	return nil
}

// send stores the names. If the profile has changed since it was read, send applies the change to
// the new content, so that concurrent grants neither fail nor undo each other.
func (n *namesChange) send(c *client.Client, ctx context.Context, opts ...client.Option) (*wire.Operation, error) {
	for attempt := 1; ; attempt++ {
		if err := n.check(); err != nil {
			return nil, err
		}
		op, err := n.sendOnce(c, ctx, append(slices.Clone(opts), client.BasedOn(n.stored.profile)))
		if wire.CodeOf(err) != wire.PreconditionFailed || attempt == maxNameAttempts || n.s.RequestID() != "" {
			return op, err
		}
		if err := n.read(); err != nil {
			return nil, err
		}
	}
}

func (n *namesChange) sendOnce(c *client.Client, ctx context.Context, opts []client.Option) (*wire.Operation, error) {
	profile, wanted := principalnames.ProfileName(n.principal.Name), n.wanted()
	if wanted.Empty() {
		return c.DropProfile(ctx, profile, wire.DropProfile{Comment: n.principal.Comment}, opts...)
	}
	return c.SetProfile(ctx, profile, wire.SetProfile{Terms: principalnames.Terms(n.principal.Name, wanted), Comment: n.principal.Comment}, opts...)
}

// commands returns the command lines that make only this change.
func (n *namesChange) commands() []string {
	var commands []string
	if removed := n.removed(); !removed.Empty() {
		commands = append(commands, "chancery principal ungrant "+n.principal.Name+nameFlags(removed))
	}
	added := n.added()
	if n.principal.Add {
		added = n.names
	}
	if !added.Empty() {
		commands = append(commands, "chancery principal grant "+n.principal.Name+nameFlags(added))
	}
	return commands
}

func nameFlags(names pki.Names) string {
	var flags strings.Builder
	add := func(flag string, values []string) {
		for _, value := range values {
			flags.WriteString(" --" + flag + " " + shell.Quote(value))
		}
	}
	add("dns", names.DNS)
	add("ip", names.IPs)
	add("uri", names.URIs)
	return flags.String()
}

// issueCommand returns the command with which the principal gets a certificate for its first DNS
// name or IP address, or "" if it can get none.
func (n *namesChange) issueCommand() string {
	usable := principalnames.Difference(n.wanted(), n.forbidden)
	hosts := slices.Concat(usable.DNS, usable.IPs)
	if len(hosts) == 0 {
		return ""
	}
	first, own := onlyName(usable, hosts[0]), principalnames.ProfileName(n.principal.Name)
	command := "cert issue " + shell.Quote(hosts[0]) + n.issuers.issuerFlag(first)
	for _, p := range n.profiles {
		if p.Name == own || !slices.Contains(p.Terms.ExtendedUsage, "serverAuth") {
			continue
		}
		other := pki.Profile{Name: p.Name, Terms: p.Terms}
		if other.Allows(n.requester, first) == nil {
			return command + " --profile " + own // cert issue would not choose it by itself
		}
	}
	return command
}

// checkRemoved fails if another profile still permits the principal one of the names that it has lost.
func (n *namesChange) checkRemoved() error {
	name := n.principal.Name
	done := fmt.Sprintf("removed %s from the profile of %s", output.List(principalnames.All(n.names)), name)
	permitting, err := n.permittingProfiles()
	if err != nil {
		return fmt.Errorf("%s, but could not check the other profiles: %w", done, err)
	}
	if len(permitting) == 0 {
		return nil
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{
		Message: fmt.Sprintf("%s, but it can still get such a certificate with the %s %s", done, output.Plural(len(permitting), "profile", "profiles"), output.List(permitting)),
		Hint:    "narrow the rule that matches " + name + ": chancery profile show " + shell.Quote(permitting[0]),
	}}
}

// permittingProfiles returns the profiles with which the principal can request any of the names.
func (n *namesChange) permittingProfiles() ([]string, error) {
	latest := client.Consistency(wire.Linearizable)
	principal, err := cmdutil.Call(n.s, cmdutil.WithArg((*client.Client).Principal, n.principal.Name), latest)
	if wire.CodeOf(err) == wire.PrincipalNotFound || (err == nil && principal.RevokedAt != 0) {
		return nil, nil // a profile outlives its principal
	}
	if err != nil {
		return nil, err
	}
	requester := pki.Requester{Name: principal.Name}
	for _, role := range principal.Roles {
		grant, err := lifecycle.ParseGrant(role)
		if err != nil {
			return nil, err
		}
		requester.Roles = append(requester.Roles, grant.Role)
	}
	if len(requester.Roles) == 0 {
		return nil, nil
	}
	profiles, err := cmdutil.ListAll(n.s, (*client.Client).Profiles, latest)
	if err != nil {
		return nil, err
	}
	var permitting []string
	for _, p := range profiles.Items {
		profile := pki.Profile{Name: p.Name, Terms: p.Terms}
		allows := func(text string) bool { return profile.Allows(requester, onlyName(n.names, text)) == nil }
		if slices.ContainsFunc(principalnames.All(n.names), allows) {
			permitting = append(permitting, p.Name)
		}
	}
	return permitting, nil
}
