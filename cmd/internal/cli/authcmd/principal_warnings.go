package authcmd

import (
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/principalnames"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// warnings returns what the caller may not expect of the change. It refuses to grant names to a
// principal that is revoked or does not exist, because a later principal of that name would get them.
// Any other failed read only causes a warning, because --replace may also remove access.
func (n *namesChange) warnings() ([]string, error) {
	name, roles := n.principal.Name, n.principal.Roles
	var warnings []string
	if removed := n.removed(); !removed.Empty() {
		warnings = append(warnings, fmt.Sprintf("removing %s stops the renewal of existing certificates, but does not revoke them; to list them: chancery cert list --requester %s",
			output.List(principalnames.All(removed)), name))
	}
	if n.principal.Take || n.names.Empty() {
		return warnings, nil
	}
	readPrincipal := cmdutil.WithArg((*client.Client).Principal, name)
	switch {
	case n.principal.Add:
		existing, err := cmdutil.Call(n.s, readPrincipal, client.Consistency(wire.Linearizable))
		if err != nil {
			return nil, err
		}
		if existing.RevokedAt != 0 {
			return nil, wire.Errorf(wire.PrincipalNotFound, "principal %s was revoked", name).WithHint("add another one: chancery principal add NAME%s", nameFlags(n.names))
		}
		roles = slices.Concat(roles, existing.Roles)
		warnings = append(warnings, n.teamWarnings(existing)...)
	case n.principal.Replace:
		existing, err := cmdutil.Call(n.s, readPrincipal, n.briefly())
		if err == nil {
			warnings = append(warnings, n.teamWarnings(existing)...)
		} else if wire.CodeOf(err) != wire.PrincipalNotFound {
			warnings = append(warnings, failedCheck("whether "+name+" belongs to a team", err, "chancery principal show "+name))
		}
	}
	var grantee lifecycle.Principal
	n.requester = pki.Requester{Name: name}
	for _, role := range roles {
		grant, err := lifecycle.ParseGrant(role)
		if err != nil {
			return nil, err
		}
		grantee.Grants = append(grantee.Grants, grant)
		n.requester.Roles = append(n.requester.Roles, grant.Role)
	}
	return slices.Concat(warnings, n.reservedWarnings(), n.issuerWarnings(&grantee), n.profileWarnings()), nil
}

// briefly limits a read that only serves a warning, so that it leaves time for the change.
func (n *namesChange) briefly() client.Option {
	return client.Patience(min(2*time.Second, n.s.Timeout/8))
}

func failedCheck(what string, err error, command string) string {
	return fmt.Sprintf("could not check %s (%v); to find out: %s", what, err, command)
}

// teamWarnings warns that a team lead gains the names that are added to the team's account.
func (n *namesChange) teamWarnings(p *wire.Principal) []string {
	added := principalnames.All(n.added())
	if p.Team == "" || len(added) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s belongs to team %s, whose lead may hold its credentials, and can then request certificates for %s too",
		p.Name, p.Team, output.List(added))}
}

// reservedWarnings warns about names that only the cluster's nodes can get.
func (n *namesChange) reservedWarnings() []string {
	if len(n.names.DNS) == 0 {
		return nil
	}
	cluster, err := cmdutil.Call(n.s, (*client.Client).Cluster, n.briefly())
	if err != nil {
		return []string{failedCheck("whether the setting tls_names reserves these names", err, "chancery cluster show")}
	}
	var warnings []string
	for _, name := range n.names.DNS {
		if err := cluster.Settings.CheckNotReserved(name); err != nil {
			n.forbidden.DNS = append(n.forbidden.DNS, name)
			warnings = append(warnings, fmt.Sprintf("%s cannot get a certificate: %v", n.principal.Name, err))
		}
	}
	return warnings
}

// issuerWarnings warns unless the grantee can request the names from exactly one issuer.
func (n *namesChange) issuerWarnings(grantee *lifecycle.Principal) []string {
	name := n.principal.Name
	all, err := cmdutil.ListAll(n.s, (*client.Client).Issuers, n.briefly())
	if err != nil {
		return []string{failedCheck("which issuers "+name+" can use", err, "chancery issuer list")}
	}
	n.issuers = newGrantedIssuers(all.Items, grantee)
	usable := n.issuers.names()
	if len(usable) == 0 {
		n.forbidden = n.names
		return []string{fmt.Sprintf("%[1]s cannot request certificates until it has the signer role on an active issuer: chancery principal grant %[1]s --role signer:ISSUER", name)}
	}
	var constrained pki.Names
	for _, text := range principalnames.All(n.names) {
		if one := onlyName(n.names, text); len(n.issuers.signersOf(one)) == 0 {
			constrained = principalnames.Union(constrained, one)
		}
	}
	var warnings []string
	if !constrained.Empty() {
		n.forbidden = principalnames.Union(n.forbidden, constrained)
		warnings = append(warnings, fmt.Sprintf("%s cannot get a certificate for %s with its own profile, because of the name constraints or extended key usage of %s; to see them: chancery issuer show %s",
			name, output.List(principalnames.All(constrained)), output.List(usable), usable[0]))
	}
	if signers := n.issuers.signersOf(principalnames.Difference(n.names, n.forbidden)); len(signers) > 1 {
		warnings = append(warnings, fmt.Sprintf("%s can request these names from %d issuers: %s", name, len(signers), output.List(signers)))
	}
	return warnings
}

// profileWarnings warns about added names that other principals were granted before.
func (n *namesChange) profileWarnings() []string {
	profiles, err := cmdutil.ListAll(n.s, (*client.Client).Profiles, n.briefly())
	if err != nil {
		return []string{failedCheck("whether other principals have these names", err, "chancery profile list --all")}
	}
	n.profiles = profiles.Items
	added := principalnames.All(n.added())
	owners := map[string][]string{} // by certificate name
	for _, profile := range profiles.Items {
		owner, names, ok := principalnames.Parse(&profile)
		if !ok || owner == n.principal.Name {
			continue
		}
		for _, name := range principalnames.All(names) {
			if slices.Contains(added, name) {
				owners[name] = append(owners[name], owner)
			}
		}
	}
	if len(owners) == 0 {
		return nil
	}
	revoked := n.revokedPrincipals()
	var warnings []string
	for _, name := range added {
		live := slices.DeleteFunc(owners[name], func(owner string) bool { return revoked[owner] })
		if len(live) == 0 {
			continue
		}
		others := live[0]
		if len(live) > 1 {
			others += " and " + output.Count(len(live)-1, "other principal")
		}
		warnings = append(warnings, fmt.Sprintf("%s is also granted to %s; if that is not intended: chancery principal ungrant %s%s",
			name, others, live[0], nameFlags(onlyName(n.names, name))))
	}
	return warnings
}

// revokedPrincipals is needed because a profile outlives its principal. If the read fails, all count as live.
func (n *namesChange) revokedPrincipals() map[string]bool {
	principals, err := cmdutil.ListAll(n.s, (*client.Client).Principals, n.briefly())
	if err != nil {
		return nil
	}
	revoked := map[string]bool{}
	for _, p := range principals.Items {
		revoked[p.Name] = p.RevokedAt != 0
	}
	return revoked
}

// onlyName returns one of the names, in the list for its kind.
func onlyName(names pki.Names, name string) pki.Names {
	switch {
	case slices.Contains(names.DNS, name):
		return pki.Names{DNS: []string{name}}
	case slices.Contains(names.IPs, name):
		return pki.Names{IPs: []string{name}}
	}
	return pki.Names{URIs: []string{name}}
}
