package authcmd

import (
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/principalnames"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// grantedIssuers predicts which issuers would sign a principal's names. The names that a command
// promises, its warnings and the command that it suggests all follow from this prediction.
type grantedIssuers struct {
	all     []wire.Issuer
	issuing []string // the issuing CAs on which the principal has the signer role
	roots   []string // the roots on which it has that role
}

func newGrantedIssuers(all []wire.Issuer, grantee *lifecycle.Principal) grantedIssuers {
	g := grantedIssuers{all: all}
	for _, issuer := range all {
		switch {
		case !grantee.SignsWith(lifecycle.KeyID(issuer.Name)), cmdutil.IsRetiredIssuer(issuer):
		case issuer.Kind == lifecycle.RootIssuer:
			g.roots = append(g.roots, issuer.Name)
		default:
			g.issuing = append(g.issuing, issuer.Name)
		}
	}
	return g
}

// names returns the issuing CAs, followed by the roots.
func (g grantedIssuers) names() []string { return slices.Concat(g.issuing, g.roots) }

// signersOf returns the issuers that would sign at least one of the names, with the roots last.
func (g grantedIssuers) signersOf(names pki.Names) []string {
	return slices.DeleteFunc(g.names(), func(issuer string) bool {
		return !slices.ContainsFunc(principalnames.All(names), func(name string) bool { return g.permits(issuer, onlyName(names, name)) })
	})
}

// issuerFlag returns the flag that cert issue needs for a name, or "" if its default issuer would sign it.
func (g grantedIssuers) issuerFlag(name pki.Names) string {
	signers := g.signersOf(name)
	if len(signers) == 0 || slices.Equal(g.issuing, signers[:1]) {
		return ""
	}
	return " --issuer " + signers[0]
}

// permits reports whether an issuer and its parents allow the names, for the purposes of a principal's profile.
func (g grantedIssuers) permits(issuer string, names pki.Names) bool {
	allows := func(scope pki.CAScope) bool {
		lacks := func(purpose string) bool { return !slices.Contains(scope.ExtendedUsage, purpose) }
		return scope.Permits(names) && (len(scope.ExtendedUsage) == 0 || !slices.ContainsFunc(principalnames.Purposes(), lacks))
	}
	for range g.all { // no chain is longer
		i := slices.IndexFunc(g.all, func(other wire.Issuer) bool { return other.Name == issuer })
		if i < 0 {
			break
		}
		if !slices.ContainsFunc(scopesOf(&g.all[i]), allows) {
			return false
		}
		issuer = g.all[i].Parent
	}
	return true
}

// scopesOf returns the scopes of an issuer's active CA certificates, or of its settings if it has none yet.
func scopesOf(issuer *wire.Issuer) []pki.CAScope {
	var scopes []pki.CAScope
	for _, instance := range issuer.Instances {
		if instance.State != lifecycle.Active.String() {
			continue
		}
		if cert, err := userinput.CA(issuer.Name, []byte(instance.PEM)); err == nil {
			scopes = append(scopes, pki.ScopeOf(cert))
		}
	}
	if len(scopes) == 0 {
		return []pki.CAScope{pki.ScopeOfTerms(&issuer.Terms)}
	}
	return scopes
}
