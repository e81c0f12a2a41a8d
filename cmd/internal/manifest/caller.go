package manifest

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
)

const clusterAdmin = string(lifecycle.Admin) + ":*"

// checkCaller rejects a plan after which the caller could not undo it.
func (p *planner) checkCaller() {
	if p.ReadOnly {
		return
	}
	// Callers who cannot read principals cannot change principals, providers or settings either.
	// The plan does not know their registered keys, so one dry run checks the signing key.
	if !p.state.seesCluster() {
		i := slices.IndexFunc(p.plan.Changes, func(c *Change) bool { return c.Status == Planned && !c.narrows && !c.dependent })
		if i >= 0 {
			p.plan.Changes[i].signDryRun = p.state.settings.RequiresSignatures()
		}
		return
	}
	me := p.state.Caller
	have, want := p.state.principals[me.Principal], p.principals[me.Principal]
	at := pathOf(Principals, me.Principal)
	lockout := func(at path, what string) {
		p.addf(at, "%s would lose %s; apply never removes the caller's own access, so another admin must make this change", me.Principal, what)
	}
	if slices.Contains(have.Roles, clusterAdmin) && !slices.Contains(want.Roles, clusterAdmin) {
		if p.file.principals[me.Principal] == nil {
			p.addf(at, "--prune would remove your own admin role; add this table to the file")
		} else {
			lockout(at.with("roles"), "the admin role")
		}
	}
	if want.SSOOnly && me.Person == "" {
		lockout(at.with("sso_only"), "the credential that authenticates this command")
	}
	lostCerts := without(have.Certs, want.Certs)
	switch provider := string(me.IDP); {
	case provider != "":
		if p.idpChanges[provider] != nil && !stillAccepts(p.state.idps[provider], p.idps[provider]) {
			lockout(pathOf(IDPs, provider), "the identity provider that authenticates this command")
		}
		// The cluster does not report which rule matched.
		if slices.ContainsFunc(without(have.JWTs, want.JWTs), func(rule string) bool { return providerOf(rule) == provider }) {
			lockout(at.with("jwts"), "a rule that may authenticate this command")
		}
	case me.TokenID != "":
		if len(have.SSHKeys)+len(have.Certs) > 0 && len(want.SSHKeys)+len(want.Certs) == 0 {
			lockout(at, "every SSH key and certificate")
		}
	case slices.Contains(lostCerts, me.Cert) || me.Cert == "" && len(lostCerts) > 0:
		lockout(at.with("certs"), "the certificate that authenticates this command")
	}
	p.checkSigningKey(have, want)
	p.checkApprovable()
}

// stillAccepts reports whether a provider certainly accepts the JWTs that it accepted before.
func stillAccepts(have, want IDP) bool {
	if have.Issuer != want.Issuer || have.Audience != want.Audience || have.CA != want.CA || have.PersonClaim != want.PersonClaim {
		return false
	}
	old, oldErr := parseJWKS(have.JWKS)
	now, nowErr := parseJWKS(want.JWKS)
	return have.JWKS == want.JWKS || oldErr == nil && nowErr == nil && !lifecycle.KeysLost(old, now)
}

func (p *planner) checkSigningKey(have, want Principal) {
	before, after := p.state.settings.RequiresSignatures(), p.settings.RequiresSignatures()
	widens := slices.ContainsFunc(p.plan.Changes, func(c *Change) bool { return !c.narrows })
	losesKey := len(without(have.SSHKeys, want.SSHKeys))+len(without(have.Certs, want.Certs)) > 0
	if !before && !after || !widens && !losesKey {
		return
	}
	at, name := pathOf(Settings, "").with("signed_changes"), p.state.Caller.Principal
	switch key, err := p.SigningKey(); {
	case err != nil && widens:
		p.addf(at, "these changes must be signed, but %v; use a client certificate, add an SSH key of %s to ssh-agent, or pass --sign-as FILE", err, name)
	case err != nil:
	case key.String() == p.state.Caller.TokenKey:
		if after && len(want.SSHKeys) > 0 && len(p.plan.Changes) > 1 {
			p.addf(pathOf(Principals, name), "an SSH key replaces the token's key, which signs this command's changes; first run chancery principal grant %s --ssh-key FILE, and then sign with that key", name)
		}
	case !holds(have, key):
		p.addf(at, "these changes must be signed, but the signing key %s is not a key of %s", key.Fingerprint(), name)
	case after && !holds(want, key):
		p.addf(pathOf(Principals, name), "%s would lose the key that signs this command's changes; sign with a key that the file keeps", name)
	}
}

func holds(p Principal, key sshsig.Key) bool {
	return slices.Contains(p.Certs, key.SPKIHash()) || slices.ContainsFunc(p.SSHKeys, func(line string) bool { return sshKeyID(line) == key.String() })
}

// checkApprovable rejects new rules under which the caller could never change the rules again.
func (p *planner) checkApprovable() {
	me := p.state.Caller.Principal
	rule := lifecycle.Rule(p.settings.Approvals, lifecycle.ApproveCluster)
	if p.rules == nil || rule == nil || slices.Contains(p.settings.BreakGlass, me) {
		return
	}
	if others := len(without(rule.Approvers, []string{me})); others < rule.Needs {
		p.addf(pathOf(Settings, "").with("approvals"), "%s could never change the rules again: cluster.write needs %d approvals, but lists %d other approvers", me, rule.Needs, others)
	}
}
