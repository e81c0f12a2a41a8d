package manifest

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/consumerrule"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func registrationOf(v *wire.ConsumerView) Registration {
	r := Registration{Owner: v.Owner, Contact: v.Contact, Class: v.Class, Expect: v.Expect, Lifetime: v.Lifetime, Ephemeral: v.Ephemeral,
		ClientsOnly: v.ClientsOnly, NoProbe: v.NoProbe}
	r.setTestIdentity(cmp.Or(v.TestIdentity, new(wire.TestIdentity)))
	for _, k := range v.Keys {
		r.Keys = append(r.Keys, k.Key)
	}
	return r
}

func (r *Registration) setTestIdentity(t *wire.TestIdentity) {
	r.ProbeAs, r.ProbeDNS, r.ProbeURIs, r.ProbeAudience, r.ProbeIssuer = t.Name, t.DNS, t.URIs, t.Audience, t.Issuer
}

// testIdentity returns nil without probe_as.
func (r *Registration) testIdentity() *wire.TestIdentity {
	if r.ProbeAs == "" {
		return nil
	}
	return &wire.TestIdentity{Name: r.ProbeAs, DNS: r.ProbeDNS, URIs: r.ProbeURIs, Audience: r.ProbeAudience, Issuer: r.ProbeIssuer}
}

// loginOf returns the JWT rules with which a principal can log in before the plan is applied.
func (s *State) loginOf(name string) Login {
	read := s.principalReads[name]
	if read.RevokedAt != 0 {
		return Login{}
	}
	return Login{consumerrule.Of(&read)}
}

// planConsumers must run after the keys, providers and principals are planned and pruned.
func (p *planner) planConsumers() {
	rules := map[string][]string{} // of every principal, after the plan is applied
	for name, principal := range p.principals {
		rules[name] = principal.JWTs
	}
	for name := range p.state.consumers {
		rules[name] = p.state.loginOf(name).JWTs
	}
	var withRules []string
	for _, name := range sortedKeys(p.file.consumers) {
		e := p.file.consumers[name]
		if !p.canRead(e.at, permission.ConsumerRead, "") || !p.checkConsumerName(e.at, name) {
			continue
		}
		want, registration := p.planRegistration(name, e)
		if e.set["jwts"] && p.canRead(e.at.with("jwts"), permission.PrincipalRead, "") {
			rules[name] = preferStoredRules(rules[name], e.spec.JWTs)
			p.planLogin(name, want.Keys, Login{rules[name]}, registration)
			withRules = append(withRules, name)
		}
	}
	for _, name := range withRules {
		p.linkLogin(name, rules)
	}
}

func (p *planner) checkConsumerName(at path, name string) bool {
	read, exists := p.state.consumers[name]
	_, isPrincipal := p.principals[name]
	switch {
	case read.RetiredAt != 0:
		p.addf(at, "this consumer was retired, and its name cannot be used again; remove its table from the file")
	case isPrincipal, !exists && p.state.reserved[name] != "":
		p.addf(at, "a principal has this name; choose another")
	default:
		return true
	}
	return false
}

// planRegistration returns a nil change if the registration matches the file.
func (p *planner) planRegistration(name string, e *entry[Consumer]) (Registration, *Change) {
	have := Registration{Class: lifecycle.Required, Expect: 1, Lifetime: lifecycle.DefaultConfirmation}
	read, exists := p.state.consumers[name]
	if exists {
		have = registrationOf(&read)
	}
	want := e.over(Consumer{Registration: have}).Registration
	hasDetails := len(want.ProbeDNS)+len(want.ProbeURIs) > 0 || want.ProbeAudience != "" || want.ProbeIssuer != ""
	if hasDetails && want.ProbeAs == "" {
		p.addf(e.at, "probe_dns, probe_uris, probe_audience and probe_issuer require probe_as")
	}
	if read.HiddenKeys > 0 {
		p.checkSharedConsumer(e, have, want, read.HiddenKeys)
		return want, nil
	}
	action, fields := compare(exists, have, &want)
	if action == "" {
		return want, nil
	}
	c := p.add(action, Consumers, name, fields)
	c.Unfenced, c.Ungoverned = true, !exists && want.ProbeAs == ""
	request := wire.RegisterConsumer{Name: name, Owner: want.Owner, Contact: want.Contact, Keys: want.Keys, Class: want.Class,
		Expect: want.Expect, Lifetime: want.Lifetime, Ephemeral: want.Ephemeral, TestIdentity: want.testIdentity(), ClientsOnly: want.ClientsOnly, NoProbe: want.NoProbe}
	request.NoToken = !exists
	record := translate.Consumer(name, &request)
	record.Class, record.Expect, record.Lifetime = want.Class, want.Expect, want.Lifetime // in a file, zero selects no default
	update := &command.UpdateConsumer{Consumer: record}
	p.check(e.at, update.Check())
	p.planTestIdentity(c, e.at, have, record)
	if read.TestCredentials != nil && want.ProbeAs != "" && !record.TestIdentity.Equal(translate.TestIdentity(read.TestIdentity)) {
		covered := without(have.Keys, read.TestCredentials.ExcludedKeys)
		p.checkProbeNamesStated(e, want, without(want.Keys, covered))
	}
	if exists {
		c.before, c.reload, c.basedOn, c.intent = have, reloadRegistration(name), client.BasedOn(&read), update
	} else if len(e.spec.JWTs) == 0 {
		p.plan.Warnf("%s has no credential; to get its enrolment token, run chancery consumer register %s --again --out FILE", e.at, name)
	}
	c.send = func(ctx context.Context, conn *client.Client, _ string, opts ...client.Option) (*wire.Operation, error) {
		if exists {
			return withoutToken(conn.ChangeConsumer(ctx, name, request, opts...))
		}
		return withoutToken(conn.RegisterConsumer(ctx, request, opts...))
	}
	added := without(want.Keys, have.Keys)
	for _, key := range slices.Concat(have.Keys, added) {
		p.require(c, permission.ConsumerEdit, key)
	}
	for _, key := range added {
		p.linkConsumerKey(c, key)
	}
	return want, c
}

// planTestIdentity completes a change if its record has a test identity.
func (p *planner) planTestIdentity(c *Change, at path, have Registration, record command.ConsumerRecord) {
	switch {
	case record.TestIdentity == nil:
	case c.Action == Create:
		c.intent = &command.RegisterConsumer{Consumer: record}
	case !record.TestIdentity.Equal(translate.TestIdentity(have.testIdentity())):
		p.plan.Warnf("%s gets a new test identity; if its probe needs a key or JWTs, run chancery consumer register %s --again --out FILE, and enrol again", at, record.Name)
	}
}

// checkSharedConsumer requires that the file matches a consumer of which the caller cannot read some keys.
// A change would need a role on those keys too.
func (p *planner) checkSharedConsumer(e *entry[Consumer], have, want Registration, hidden int) {
	unreadable := slices.DeleteFunc(without(want.Keys, have.Keys), func(key string) bool {
		return p.state.decide(permission.ConsumerRead, key).Allowed
	})
	have.Keys = slices.Concat(have.Keys, unreadable)
	action, _ := compare(true, have, &want)
	switch {
	case action != "", e.set["keys"] && len(unreadable) != hidden:
		p.addf(e.at, "the file differs from this consumer, which also has keys that your roles do not cover: ask an admin of all its keys to apply the file")
	case len(unreadable) > 0:
		p.plan.Warnf("%s: your roles do not cover %s, so the consumer may have other keys instead", e.at, strings.Join(unreadable, ", "))
	}
}

// checkProbeNamesStated keeps a new test identity from taking names that only the cluster has stored to
// keys that the previous identity did not cover.
func (p *planner) checkProbeNamesStated(e *entry[Consumer], want Registration, newKeys []string) {
	hasValue := map[string]bool{
		"probe_as":       want.ProbeAs != "",
		"probe_dns":      len(want.ProbeDNS) > 0,
		"probe_uris":     len(want.ProbeURIs) > 0,
		"probe_audience": want.ProbeAudience != "",
		"probe_issuer":   want.ProbeIssuer != "",
	}
	for _, field := range sortedKeys(hasValue) {
		if len(newKeys) > 0 && hasValue[field] && !e.set[field] {
			p.addf(e.at, "the new test identity would also cover %s, so the file must contain all its names: add %s", newKeys[0], field)
		}
	}
}

// withoutToken discards the enrolment token that formats before 8 always create, because CI systems log
// the output of apply.
func withoutToken(r *wire.ConsumerRegistration, err error) (*wire.Operation, error) {
	if err != nil {
		return nil, err
	}
	return &r.Operation, nil
}

func reloadRegistration(name string) func(context.Context, *client.Client, ...client.Option) (any, uint64, error) {
	return func(ctx context.Context, conn *client.Client, opts ...client.Option) (any, uint64, error) {
		read, err := conn.Consumer(ctx, name, opts...)
		if err != nil {
			return nil, 0, err
		}
		return registrationOf(read), read.Revision, nil
	}
}

func (p *planner) linkConsumerKey(c *Change, key string) {
	if p.state.keyNames[key] {
		return
	}
	if !p.file.Mentions(key) {
		p.addf(c.path().with("keys"), "key %s is not in the file or in the cluster", key)
	}
	for _, other := range p.plan.Changes {
		isKey := other.Table == Keys || other.Table == Issuers
		if isKey && other.Action == Create && other.Name == key {
			c.needs(other)
		}
	}
}

// planLogin plans the change of a consumer's JWT rules. registration may be nil.
func (p *planner) planLogin(name string, keys []string, want Login, registration *Change) {
	have := p.state.loginOf(name)
	fields := diff(have, &want)
	if len(fields) == 0 {
		return
	}
	c := p.add(Update, Consumers, name, fields)
	c.needs(registration)
	request, basedOn := consumerrule.Request(name, keys, want.JWTs, p.state.principalReads[name])
	if record, err := translate.Principal(&request); p.check(c.path(), err) {
		c.body = &command.AddPrincipal{Principal: record, Replace: true}
		p.check(c.path(), c.body.Check())
	}
	c.before, c.basedOn = have, basedOn
	c.narrows = len(without(want.JWTs, have.JWTs)) == 0
	c.reload = func(ctx context.Context, conn *client.Client, opts ...client.Option) (any, uint64, error) {
		principal, err := conn.Principal(ctx, name, opts...)
		if err != nil {
			return nil, 0, err
		}
		return Login{consumerrule.Of(principal)}, 0, nil
	}
	c.send = func(ctx context.Context, conn *client.Client, comment string, opts ...client.Option) (*wire.Operation, error) {
		request.Comment = comment
		return conn.AddPrincipal(ctx, request, opts...)
	}
	p.require(c, permission.PrincipalEdit, "")
	p.accessChanges[name] = c
}

// linkLogin checks a consumer's JWT rules against the providers, and against the rules of all principals.
func (p *planner) linkLogin(name string, rules map[string][]string) {
	at, c, have := pathOf(Consumers, name).with("jwts"), p.accessChanges[name], p.state.loginOf(name).JWTs
	for _, text := range have {
		if removal := p.idpChanges[providerOf(text)]; removal != nil && removal.Action == Delete {
			removal.follows(c) // the removal edits the principal
		}
	}
	for _, text := range rules[name] {
		provider, exists := p.idps[providerOf(text)]
		if !exists {
			p.addf(at, "identity provider %s is not in the file%s", providerOf(text), p.orInCluster())
		}
		if !exists || slices.Contains(have, text) {
			continue
		}
		rule, ok := p.checkNewRule(at, text, provider)
		if !ok {
			continue
		}
		c.needs(p.idpChanges[rule.IDP])
		for _, other := range without(sortedKeys(rules), []string{name}) {
			p.check(at, consumerrule.CheckOverlap(provider.Issuer, rule, other, rules[other]))
			if consumerrule.CheckOverlap(provider.Issuer, rule, other, p.state.loginOf(other).JWTs) != nil {
				c.needs(p.accessChanges[other]) // the file moves the rule
			}
		}
	}
}

// linkConsumerRules checks a rule that c gives to a principal against the stored rules of consumers.
// If the file removes an overlapping rule, c waits for that.
func (p *planner) linkConsumerRules(c *Change, provider IDP, rule lifecycle.Identity) {
	for _, name := range sortedKeys(p.state.consumers) {
		stored := p.state.loginOf(name).JWTs
		err := consumerrule.CheckOverlap(provider.Issuer, rule, name, stored)
		if change := p.accessChanges[name]; err != nil && change != nil {
			c.needs(change)
			err = consumerrule.CheckOverlap(provider.Issuer, rule, name, preferStoredRules(stored, p.file.consumers[name].spec.JWTs))
		}
		p.check(c.path().with("jwts"), err)
	}
}
