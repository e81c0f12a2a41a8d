package manifest

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func (p *planner) planIDPs() {
	for _, name := range sortedKeys(p.file.idps) {
		e := p.file.idps[name]
		if !p.canRead(e.at, permission.PrincipalRead, "") {
			continue
		}
		have, exists := p.state.idps[name]
		want := e.over(have)
		if want.SSO {
			want.PersonClaim = cmp.Or(want.PersonClaim, lifecycle.EmailClaim)
		} else if have.SSO { // the stored settings end with sso
			want = e.over(IDP{Issuer: have.Issuer, Audience: have.Audience, JWKS: have.JWKS, CA: have.CA})
		}
		action, fields := compare(exists, have, &want)
		if action == "" {
			continue
		}
		p.checkRemoval(e.at.with("ca"), have.CA, want.CA, e.none)
		request := wire.AddIDP{Name: name, Issuer: want.Issuer, Audience: want.Audience, CA: want.CA, Replace: exists,
			SSO: want.SSO, Scopes: want.Scopes, PersonClaim: want.PersonClaim, ClientSecret: want.ClientSecret}
		sso, err := translate.SSO(&request)
		p.check(e.at, err)
		row := lifecycle.IDP{Name: name, Issuer: want.Issuer, Audience: want.Audience, CA: want.CA, SSO: sso}
		if isURL(want.JWKS) {
			request.JWKSURL, row.Source = want.JWKS, want.JWKS
		} else if want.JWKS != "" {
			request.JWKS, row.Source = want.JWKS, lifecycle.FixedKeys
		}
		p.check(e.at, row.Check())
		c := p.add(action, IDPs, name, hideClientSecret(fields))
		if exists {
			read := p.state.idpReads[name]
			if read.Keys = append([]wire.IDPKey{}, read.Keys...); e.set["jwks"] {
				read.Keys = nil
			}
			c.before, c.reload, c.basedOn = have, reloadIDP(name), client.BasedOn(&read)
		} else if want.JWKS == emptyJWKS {
			c.skipf("a new identity provider needs at least one key in jwks")
		}
		c.send = func(ctx context.Context, conn *client.Client, comment string, opts ...client.Option) (*wire.Operation, error) {
			request.Comment = comment
			return conn.AddIDP(ctx, request, opts...)
		}
		p.require(c, permission.PrincipalEdit, "")
		p.idps[name], p.idpChanges[name] = want, c
	}
}

// hideClientSecret keeps the secret out of the plan, which CI systems log.
func hideClientSecret(fields []FieldChange) []FieldChange {
	hide := func(value any) any {
		if secret, _ := value.(string); secret != "" {
			return "(hidden)"
		}
		return value
	}
	for i, f := range fields {
		if f.Field == "client_secret" {
			fields[i].Old, fields[i].New = hide(f.Old), hide(f.New)
		}
	}
	return fields
}

// compare returns the action that turns have into want, or "" if they are equal.
func compare[T any](exists bool, have T, want *T) (Action, []FieldChange) {
	if !exists {
		return Create, initial(have, *want)
	}
	if fields := diff(have, want); len(fields) > 0 {
		return Update, fields
	}
	return "", nil
}

func reloadIDP(name string) func(context.Context, *client.Client, ...client.Option) (any, uint64, error) {
	return func(ctx context.Context, conn *client.Client, opts ...client.Option) (any, uint64, error) {
		provider, err := conn.IDP(ctx, name, opts...)
		if err != nil {
			return nil, 0, err
		}
		current, err := idpOf(provider)
		return current, 0, err
	}
}

func (p *planner) planPrincipals() {
	for _, name := range sortedKeys(p.file.principals) {
		e := p.file.principals[name]
		if !p.canRead(e.at, permission.PrincipalRead, "") {
			continue
		}
		if why := p.state.reserved[name]; why != "" {
			p.addf(e.at, "this principal %s; remove its table from the file", why)
			continue
		}
		have := p.state.principals[name]
		want := e.over(have)
		want.Kind = cmp.Or(want.Kind, have.Kind, compose.PrincipalKind(&command.PrincipalRecord{SSHKeys: want.SSHKeys}))
		p.checkCompromised(e.at, have, e.spec)
		p.checkFormerKit(e.at.with("certs"), have.Certs, want.Certs, "this principal")
		want.SSHKeys = preferStored(have.SSHKeys, want.SSHKeys, sshKeyID)
		want.JWTs = preferStoredRules(have.JWTs, want.JWTs)
		p.setPrincipal(name, want)
	}
}

// checkCompromised rejects the keys in a principal's table that were reported as compromised. It only
// warns about a key that the principal has, because the file does not change that.
func (p *planner) checkCompromised(at path, have, want Principal) {
	check := func(field path, registered bool, sources ...lifecycle.Source) {
		const problem = "the key %s was reported as compromised; remove it from the file"
		switch {
		case len(lifecycle.Intersect(sources, p.state.compromised)) == 0:
		case registered:
			p.plan.Warnf("%s: "+problem, p.file.locate(field), sources[0].Name())
		default:
			p.addf(field, problem, sources[0].Name())
		}
	}
	for i, line := range want.SSHKeys {
		if key, err := sshsig.ParseAuthorizedKey(line); err == nil {
			registered := slices.ContainsFunc(have.SSHKeys, func(stored string) bool { return sshKeyID(stored) == key.String() })
			check(at.with("ssh_keys", index(i)), registered, lifecycle.FromSSHKey.Of(key.Fingerprint()), lifecycle.ClientCertSource(key.SPKIHash()))
		}
	}
	for i, hash := range want.Certs {
		check(at.with("certs", index(i)), slices.Contains(have.Certs, hash), lifecycle.ClientCertSource(hash))
	}
}

// preferStored replaces each wanted value with the stored one that has the same id.
func preferStored(stored, wanted []string, id func(string) string) (out []string) {
	byID, seen := map[string]string{}, map[string]bool{}
	for _, value := range stored {
		byID[id(value)] = value
	}
	for _, value := range wanted {
		key := id(value)
		if !slices.Contains(stored, value) {
			if value = cmp.Or(byID[key], value); seen[key] {
				continue
			}
		}
		seen[key], out = true, append(out, value)
	}
	return out
}

func preferStoredRules(stored, wanted []string) []string {
	wanted = preferStored(stored, wanted, ruleID)
	return preferStored(stored, wanted, func(text string) string { return exactRuleID(stored, text) })
}

// sshKeyID ignores the comment of an authorized_keys line.
func sshKeyID(line string) string {
	if key, err := sshsig.ParseAuthorizedKey(line); err == nil {
		return key.String()
	}
	return line
}

// ruleID ignores the order of a JWT rule's claims.
func ruleID(text string) string {
	rule, err := lifecycle.ParseRule(text)
	if err != nil {
		return text
	}
	slices.SortFunc(rule.Claims, func(a, b lifecycle.Claim) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Value, b.Value))
	})
	return rule.Rule()
}

// exactRuleID identifies a rule with its stored exact form, which the cluster would keep. See
// compose.StaysExact.
func exactRuleID(stored []string, text string) string {
	if rule, err := lifecycle.ParseRule(text); err == nil && !slices.Contains(stored, text) && slices.Contains(stored, rule.Exact().Rule()) {
		return rule.Exact().Rule()
	}
	return text
}

func (p *planner) setPrincipal(name string, want Principal) {
	have, exists := p.state.principals[name]
	action, fields := compare(exists, have, &want)
	if action == "" {
		return
	}
	request := wire.AddPrincipal{Name: name, Kind: want.Kind, Roles: append([]string{}, want.Roles...),
		SSHKeys: want.SSHKeys, Certs: want.Certs, JWTs: want.JWTs, SSOOnly: want.SSOOnly, Replace: exists}
	c := p.add(action, Principals, name, fields)
	if record, err := translate.Principal(&request); p.check(c.path(), err) {
		c.body = &command.AddPrincipal{Principal: record, Replace: exists}
		p.check(c.path(), c.body.Check())
	}
	if exists {
		c.before, c.basedOn = have, client.BasedOn(new(p.state.principalReads[name]))
		c.narrows = have.Kind == want.Kind && (want.SSOOnly || !have.SSOOnly) && !lifecycle.GrantsLost(grants(want.Roles), grants(have.Roles)) &&
			len(slices.Concat(without(want.SSHKeys, have.SSHKeys), without(want.Certs, have.Certs), without(want.JWTs, have.JWTs))) == 0
		c.reload = func(ctx context.Context, conn *client.Client, opts ...client.Option) (any, uint64, error) {
			principal, err := conn.Principal(ctx, name, opts...)
			if err != nil {
				return nil, 0, err
			}
			return principalOf(principal), 0, nil
		}
	}
	c.send = func(ctx context.Context, conn *client.Client, comment string, opts ...client.Option) (*wire.Operation, error) {
		request.Comment = comment
		return conn.AddPrincipal(ctx, request, opts...)
	}
	p.require(c, permission.PrincipalEdit, "")
	p.principals[name], p.accessChanges[name] = want, c
}

// without returns the elements of list that are not in other.
func without(list, other []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(other, s) })
}

func providerOf(rule string) string {
	name, _, _ := strings.Cut(rule, " ")
	return name
}

// linkPrincipals checks the credentials of principals against the other objects.
func (p *planner) linkPrincipals() {
	oldOwners, owners := map[string]string{}, map[string]string{}
	for name, principal := range p.state.principals {
		for _, cert := range principal.Certs {
			if oldOwners[cert] = name; slices.Contains(p.principals[name].Certs, cert) {
				owners[cert] = name
			}
		}
	}
	for _, name := range sortedKeys(p.principals) {
		have, want, c := p.state.principals[name], p.principals[name], p.accessChanges[name]
		at := pathOf(Principals, name)
		for _, cert := range without(want.Certs, have.Certs) {
			if owner := owners[cert]; owner != "" {
				p.addf(at.with("certs"), "certificate %.16s belongs to principal %s", cert, owner)
			}
			owners[cert] = name
			c.needs(p.accessChanges[oldOwners[cert]])
		}
		for _, text := range have.JWTs {
			if removal := p.idpChanges[providerOf(text)]; removal != nil && removal.Action == Delete {
				removal.follows(c) // the removal edits the principal
			}
		}
		for _, text := range want.JWTs {
			provider, exists := p.idps[providerOf(text)]
			switch {
			case !exists && p.file.principals[name] != nil:
				p.addf(at.with("jwts"), "identity provider %s is not in the file%s", providerOf(text), p.orInCluster())
			case exists && !slices.Contains(have.JWTs, text):
				if rule, ok := p.checkNewRule(at.with("jwts"), text, provider); ok {
					p.linkConsumerRules(c, provider, rule)
				}
				c.needs(p.idpChanges[providerOf(text)])
			case want.SSOOnly && !have.SSOOnly:
				c.needs(p.idpChanges[providerOf(text)]) // it may turn on sso
			}
		}
	}
}

// checkNewRule validates a JWT rule that the plan adds. ok is false if it does not parse.
func (p *planner) checkNewRule(at path, text string, provider IDP) (rule lifecycle.Identity, ok bool) {
	rule, err := lifecycle.ParseRule(text)
	if !p.check(at, err) {
		return rule, false
	}
	if rule.Extended {
		p.check(at, rule.CheckTypos())
	}
	p.check(at, rule.CheckTenant(provider.Issuer))
	return rule, true
}

// orInCluster completes the error for a reference to a kind of object that pruning removes.
func (p *planner) orInCluster() string {
	if p.Prune {
		return ", which --prune requires"
	}
	return " or in the cluster"
}
