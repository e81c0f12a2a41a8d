package state

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// sourceDetail describes a source as it is registered, or as it was at its removal. It returns nil if
// the state has nothing but the source's name.
func (r rows) sourceDetail(s lifecycle.Source) *lifecycle.SourceDetail {
	if t := get[lifecycle.Token](r.hot, TableTokens, s.Name()); s.Kind() == lifecycle.FromToken && t != nil && t.Account != nil {
		return &lifecycle.SourceDetail{KeyHashes: []string{hashSPKI(t.Account.SPKI)}}
	}
	if p := r.IDP(s.Name()); s.Kind() == lifecycle.FromIDP && p != nil {
		return providerDetail(p)
	}
	var detail *lifecycle.SourceDetail
	if p := get[lifecycle.Principal](r.hot, TablePrincipals, s.Principal()); p != nil {
		detail = credentialDetail(p, s.Credential())
	}
	if row := get[lifecycle.RevokedSource](r.hot, TableRevokedSources, string(s.Credential())); row != nil {
		detail = mergeDetails(detail, row.Removed)
	}
	return detail
}

func providerDetail(p *lifecycle.IDP) *lifecycle.SourceDetail {
	detail := &lifecycle.SourceDetail{Issuer: p.Issuer}
	for _, key := range providerKeys(p) {
		detail.KeyHashes = append(detail.KeyHashes, key.spkiHash)
	}
	return detail
}

// credentialDetail describes an SSH key or a JWT rule of p. It returns nil for any other source.
func credentialDetail(p *lifecycle.Principal, s lifecycle.Source) *lifecycle.SourceDetail {
	for _, k := range sshKeys(p) {
		if key := keyFromSSH(k); key.source == s && key.spkiHash != "" {
			return &lifecycle.SourceDetail{KeyHashes: []string{key.spkiHash}}
		}
	}
	var detail *lifecycle.SourceDetail
	for _, rule := range p.Identities {
		if rule.Source() == s {
			detail = mergeDetails(detail, &lifecycle.SourceDetail{Rule: &rule})
		}
	}
	return detail
}

// mergeDetails adds to what earlier reports recorded, and never narrows it. Both may be nil.
func mergeDetails(old, added *lifecycle.SourceDetail) *lifecycle.SourceDetail {
	if old == nil || added == nil {
		return cmp.Or(old, added)
	}
	merged := &lifecycle.SourceDetail{Issuer: cmp.Or(old.Issuer, added.Issuer), Rule: cmp.Or(old.Rule, added.Rule), KeyHashes: slices.Clone(old.KeyHashes)}
	if added.Rule != nil && added.Rule.Extended { // both forms of a rule have one source, and this one matches more
		merged.Rule = added.Rule
	}
	for _, hash := range added.KeyHashes {
		if !slices.Contains(merged.KeyHashes, hash) {
			merged.KeyHashes = append(merged.KeyHashes, hash)
		}
	}
	return merged
}
