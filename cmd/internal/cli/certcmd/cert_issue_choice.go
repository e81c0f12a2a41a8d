package certcmd

import (
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/principalnames"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

const defaultProfile = "server"

// chooseIssuerAndProfile sets --issuer and --profile if they are omitted. The choice grants nothing:
// the cluster authorizes the request as if the user had typed both flags.
func chooseIssuerAndProfile(s *cmdutil.Session, names pki.Names) error {
	if s.IsSet("issuer") && s.IsSet("profile") {
		return nil
	}
	who, err := identifyCaller(s)
	if err != nil {
		return err
	}
	if !s.IsSet("issuer") {
		issuer, err := chooseIssuer(who)
		if err != nil {
			return err
		}
		if err := s.Set("issuer", issuer); err != nil {
			return err
		}
	} else if usable, err := who.usableKeys("cert issue", []string{s.String("issuer")}); err != nil || len(usable) == 0 {
		return err // if the role is missing, the cluster's refusal says how to get it
	}
	if s.IsSet("profile") {
		return nil
	}
	profile, err := chooseProfile(who, s.String("issuer"), names)
	if err != nil {
		return err
	}
	return s.Set("profile", profile)
}

// chooseIssuer returns the only issuing CA that the caller may use.
func chooseIssuer(who *caller) (string, error) {
	all, err := cmdutil.ListAll(who.s, (*client.Client).Issuers)
	if err != nil {
		return "", err
	}
	var issuing, roots []string
	for _, issuer := range all.Items {
		switch {
		case cmdutil.IsRetiredIssuer(issuer):
		case issuer.Kind == lifecycle.RootIssuer:
			roots = append(roots, issuer.Name)
		default:
			issuing = append(issuing, issuer.Name)
		}
	}
	usable, err := who.usableKeys("cert issue", issuing)
	switch {
	case err != nil:
		return "", err
	case len(usable) == 1:
		return usable[0], nil
	case len(usable) > 1:
		return "", withHint(cmdutil.Usagef("you may use several issuers: %s", listChoices(usable)), "choose one with --issuer, such as --issuer "+shell.Quote(usable[0]))
	case len(issuing) > 0:
		return "", who.missingSignerRole("issuing CA", issuing)
	case len(roots) == 0 && !who.readsAllCAs():
		return "", who.missingSignerRole("issuing CA", nil)
	case len(roots) > 0:
		return "", wire.Errorf(wire.IssuerNotFound, "the cluster has no issuing CA, and a root is never the default: %s", listChoices(roots)).
			WithHint("choose a root with --issuer, or have an admin run: chancery issuer create NAME --parent %s --owner OWNER --reason TEXT", shell.Quote(roots[0]))
	}
	return "", wire.Errorf(wire.IssuerNotFound, "the cluster has no certificate authority").
		WithHint("an admin can create one: chancery issuer create NAME --owner OWNER --reason TEXT")
}

// chooseProfile returns the default profile if it permits the names, and otherwise the only stored
// profile for TLS servers that does.
func chooseProfile(who *caller, issuer string, names pki.Names) (string, error) {
	server, err := cmdutil.Call(who.s, cmdutil.WithArg((*client.Client).Profile, defaultProfile))
	if err != nil {
		return "", err
	}
	check := nameCheck{requester: who.requester(issuer), hasClaims: who.IDP != ""}
	if check.permits(*server, names) {
		return defaultProfile, nil
	}
	all, err := cmdutil.ListAll(who.s, (*client.Client).Profiles)
	if err != nil {
		return "", err
	}
	stored := slices.DeleteFunc(all.Items, func(p wire.Profile) bool { return p.Builtin || !isForTLSServers(p.Terms) })
	var permitting []string
	for _, p := range stored {
		if check.permits(p, names) {
			permitting = append(permitting, p.Name)
		}
	}
	switch len(permitting) {
	case 0:
		return "", check.refusal(append(stored, *server), names)
	case 1:
		return permitting[0], nil
	}
	suggested := permitting[0]
	if own := principalnames.ProfileName(who.Principal); slices.Contains(permitting, own) {
		suggested = own // it serves for mutual TLS too
	}
	return "", withHint(cmdutil.Usagef("several profiles permit these names: %s", listChoices(permitting)),
		"choose one with --profile, such as --profile "+shell.Quote(suggested))
}

// isForTLSServers reports whether a profile's purposes are serverAuth, alone or with clientAuth.
func isForTLSServers(t lifecycle.ProfileTerms) bool {
	isOther := func(purpose string) bool { return purpose != "serverAuth" && purpose != "clientAuth" }
	return t.CA == nil && slices.Contains(t.ExtendedUsage, "serverAuth") && !slices.ContainsFunc(t.ExtendedUsage, isOther)
}

// A nameCheck predicts which names the cluster permits the caller to request.
type nameCheck struct {
	requester pki.Requester
	hasClaims bool // the caller's token is from an identity provider
}

// permits also returns true if the result depends on claims, which only the cluster evaluates.
func (c nameCheck) permits(p wire.Profile, names pki.Names) bool {
	profile := pki.Profile{Name: p.Name, Terms: p.Terms}
	if c.hasClaims && profile.UsesClaims(c.requester) {
		return true
	}
	return profile.Allows(c.requester, names) == nil
}

// A flaggedName is one name, and the flag with which principal grant permits it.
type flaggedName struct {
	flag, text string // flag is empty if principal grant has none for this kind of name
	alone      pki.Names
}

func splitNames(n pki.Names) (all []flaggedName) {
	for _, name := range n.DNS {
		all = append(all, flaggedName{"--dns", name, pki.Names{DNS: []string{name}}})
	}
	for _, name := range n.IPs {
		all = append(all, flaggedName{"--ip", name, pki.Names{IPs: []string{name}}})
	}
	for _, name := range n.URIs {
		all = append(all, flaggedName{"--uri", name, pki.Names{URIs: []string{name}}})
	}
	for _, name := range n.Emails {
		all = append(all, flaggedName{"", name, pki.Names{Emails: []string{name}}})
	}
	for _, name := range n.UPNs {
		all = append(all, flaggedName{"", name, pki.Names{UPNs: []string{name}}})
	}
	return all
}

// refusal reports the first name that none of the profiles permits, and how an admin can permit it.
func (c nameCheck) refusal(profiles []wire.Profile, names pki.Names) error {
	principal := c.requester.Name
	ownProfile := principalnames.ProfileName(principal)
	var refused, elsewhere []flaggedName
	for _, name := range splitNames(names) {
		permits := func(p wire.Profile) bool { return c.permits(p, name.alone) }
		granted := func(p wire.Profile) bool { return p.Name == ownProfile && permits(p) }
		switch {
		case slices.ContainsFunc(profiles, granted):
		case slices.ContainsFunc(profiles, permits):
			elsewhere = append(elsewhere, name)
		default:
			refused = append(refused, name)
		}
	}
	err := wire.Errorf(wire.CertificateRefused, "no single profile permits %s to request all of these names", principal)
	if len(refused) > 0 {
		err = wire.Errorf(wire.CertificateRefused, "%s may not request a certificate for %s", principal, refused[0].text)
	}
	// One profile must permit all names, so the command includes those that another one permits.
	command := "chancery principal grant " + shell.Quote(principal)
	for _, name := range slices.Concat(refused, elsewhere) {
		if name.flag == "" {
			return err.WithHint("choose a profile with --profile, or have an admin write one: chancery profile set NAME --file FILE")
		}
		command += " " + name.flag + " " + shell.Quote(name.text)
	}
	return err.WithHint("an admin can permit it: %s", command)
}

// listChoices joins the choices for an error message.
func listChoices(names []string) string { return listAtMost(10, names) }
