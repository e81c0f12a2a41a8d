package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// holderMap maps each SSH key, client certificate and JWT rule to the principals that have or had it.
// Client certificates count as one if their sources are equal, which any caller who can register a
// certificate can arrange.
type holderMap map[lifecycle.Source][]*lifecycle.Principal

func (r rows) credentialHolders() holderMap {
	h := holderMap{}
	ascend(r.hot, TablePrincipals, "", func(p *lifecycle.Principal) bool {
		for _, s := range CredentialsOf(p) {
			h.add(s, p)
		}
		return true
	})
	ascend(r.hot, TableRevokedSources, "", func(removed *lifecycle.RevokedSource) bool {
		if p := get[lifecycle.Principal](r.hot, TablePrincipals, removed.Principal); p != nil {
			h.add(removed.Source.Credential(), p)
		}
		return true
	})
	return h
}

func (h holderMap) add(credential lifecycle.Source, p *lifecycle.Principal) {
	if !h.has(credential, p.Name) {
		h[credential] = append(h[credential], p)
	}
}

func (h holderMap) has(credential lifecycle.Source, principal string) bool {
	return slices.ContainsFunc(h[credential], func(p *lifecycle.Principal) bool { return p.Name == principal })
}

// shared reports whether a report of p's credential in format 6 would affect another principal. Revoked
// ones count only for a team's account, whose lead could otherwise reach what they had created.
func (h holderMap) shared(credential lifecycle.Source, p *lifecycle.Principal) bool {
	return slices.ContainsFunc(h[credential], func(other *lifecycle.Principal) bool {
		return other.Name != p.Name && (other.RevokedAt == 0 || p.Team != "")
	})
}

// mayCreateTokens is false for a team's account, unless an admin has given it a role that leads cannot.
func mayCreateTokens(p *lifecycle.Principal) bool { return p.Team == "" || governs(p.Grants) }

// usesBy returns a token's source with the principal that used it. Before format 7, that principal was
// not recorded for an ACME account, or when the token in between was collected. The result then has
// every holder that could have created the token.
func (h holderMap) usesBy(t *lifecycle.Token) (uses []lifecycle.Source) {
	if !t.Source.Shareable() || t.Source.Principal() != "" || t.Account == nil && h.has(t.Source, t.Created.By) {
		return []lifecycle.Source{t.Source.UsedBy(t.Created.By)}
	}
	for _, p := range h[t.Source] {
		if p.Created.At <= t.Created.At && mayCreateTokens(p) {
			uses = append(uses, t.Source.UsedBy(p.Name))
		}
	}
	return uses
}

// credentialsEver returns the current and the removed credentials of a principal.
func (r rows) credentialsEver(p *lifecycle.Principal) []lifecycle.Source {
	sources := CredentialsOf(p)
	for _, removed := range list[lifecycle.RevokedSource](r.hot, TableRevokedSources, "") {
		if s := removed.Source.Credential(); removed.Principal == p.Name && !slices.Contains(sources, s) {
			sources = append(sources, s)
		}
	}
	return sources
}

// LimitToPrincipal limits each of a principal's credentials among the sources to its use by that
// principal. Older nodes cannot read the result, so before format 7 it limits only shared credentials.
func (v *View) LimitToPrincipal(sources []lifecycle.Source, principal string) []lifecycle.Source {
	limited, h := slices.Clone(sources), v.credentialHolders()
	for i, s := range sources {
		if h.has(s, principal) && (v.Cluster().Format >= command.Format7 || h.shared(s, v.Principal(principal))) {
			limited[i] = s.UsedBy(principal)
		}
	}
	return limited
}

// A Bystander is a principal that has or had a revoked credential too. It keeps what it obtained with it.
type Bystander struct {
	Principal  string
	Credential lifecycle.Source
	Current    bool // it still has the credential
}

// Bystanders returns the other holders of the credentials in d.Sources, except for revoked principals.
func (d *Derived) Bystanders() (found []Bystander) {
	for _, s := range d.Sources {
		for _, p := range d.holders[s.Credential()] {
			b := Bystander{p.Name, s.Credential(), slices.Contains(CredentialsOf(p), s.Credential())}
			if p.RevokedAt == 0 && !d.Includes(b.Credential.UsedBy(p.Name)) && !slices.Contains(found, b) {
				found = append(found, b)
			}
		}
	}
	return found
}
