package pki

import (
	"fmt"
	"slices"
)

// AllowsClient explains why the profile would not give a requester a certificate with this common name
// and these alternative names. It returns nil if it would.
func (p *Profile) AllowsClient(r Requester, cn string, n Names) error {
	forClients := len(p.Terms.ExtendedUsage) == 0 || slices.Contains(p.Terms.ExtendedUsage, "clientAuth")
	if !forClients || p.ForSSH() || p.Terms.CA != nil {
		return p.refusef("profile %s does not issue client certificates", p.Name)
	}
	if err := p.Allows(r, n); err != nil {
		return err
	}
	names, err := n.Normalize()
	if err != nil {
		return err
	}
	fixed, err := p.fixedSubject(r)
	if err != nil {
		return err
	}
	for _, e := range p.Terms.Extensions {
		if _, err := r.expandExtension(e); err != nil {
			return err
		}
	}
	given := fixed.commonName()
	if given == "" {
		if given, err = commonName(Order{Request: &Request{CommonName: cn}, Requester: r, Profile: p}, &names); err != nil {
			return err
		}
	}
	if given != cn {
		return fmt.Errorf("%w: profile %s would give %s the common name %q instead of %q", ErrName, p.Name, r.Name, given, cn)
	}
	return nil
}

// AllowsLogin is AllowsClient for the login in an SSH certificate.
func (p *Profile) AllowsLogin(r Requester, login string) error {
	return p.allowLogins(r, []string{login})
}
