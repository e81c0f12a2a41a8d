package manifest

import (
	"context"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
)

func (p *planner) planIssuers() {
	for _, name := range sortedKeys(p.file.issuers) {
		e := p.file.issuers[name]
		if !p.canRead(e.at, permission.KeyRead, name) {
			continue
		}
		key, exists := p.state.keys[name]
		is, isIssuer := p.state.issuers[name]
		switch {
		case !exists:
			p.createIssuer(name, e)
		case !isIssuer:
			p.addf(e.at, "a key with purpose %s has this name; key names cannot be reused", key.Purpose)
		default:
			want := e.over(Issuer{is.Hierarchy, key.Material, is.Terms, key.Metadata})
			p.rejectChanges(e.at, diff(is.Hierarchy, &want.Hierarchy), "create an issuer with another name, or use chancery issuer move")
			p.checkExisting(e.at, name, key, want.Material)
			p.updateTerms(name, is, want.Terms)
			p.updateMetadata(Issuers, name, key.Key, want.Metadata)
			if is.External && !is.certified && !key.retired {
				p.plan.Warnf("%s", p.uncertified(name))
			} else if key.starting || !is.certified && !key.rotated && !key.retired {
				p.plan.Starting = append(p.plan.Starting, name)
			}
		}
	}
}

// uncertified suggests a ceremony for an issuer with escrow, because the layout with a kit has one.
func (p *planner) uncertified(issuer string) string {
	next := "chancery issuer csr " + issuer + ", then chancery issuer import " + issuer
	e := p.file.issuers[issuer]
	if (e != nil && e.spec.Escrow != "") || p.state.keys[issuer].Escrow != "" || p.state.escrowKey != nil {
		next = "chancery ceremony request --out FILE; without a kit, run " + next
	}
	return "issuer " + issuer + " needs a certificate from its external CA: run " + next
}

func (p *planner) createIssuer(name string, e *entry[Issuer]) {
	kind, unshared := e.spec.kind(), lifecycle.Distributed
	if kind == lifecycle.RootIssuer {
		unshared = lifecycle.Singleton
	}
	material := p.withDefaults(e.spec.Material, unshared, len(e.spec.Policy.Require) == 0)
	if material.Custody == lifecycle.Singleton && len(material.Nodes) == 0 {
		material.Nodes = p.state.defaultHolder()
	}
	policy := compose.KeyPolicy(lifecycle.ForCertificate, material.Alg, material.Custody)
	defaults := Issuer{Terms: termsOf(lifecycle.DefaultIssuerTerms(kind, name)), Metadata: Metadata{Policy: policy}}
	want := e.over(defaults)
	want.Material = material
	// The request that creates an issuer has no labels and no policy, so a second one sets them.
	key := Key{Usage{Purpose: lifecycle.ForCertificate}, material, Metadata{Owner: want.Owner, Reason: want.Reason, Policy: policy}}
	c := p.add(Create, Issuers, name, initial(defaults, Issuer{want.Hierarchy, material, want.Terms, key.Metadata}))
	p.issuers[name], p.issuerChanges[name] = issuerState{want.Hierarchy, want.Terms, !want.External}, c
	if !want.creatable() {
		c.skipf("it has create = false; import it with chancery issuer create --file, or remove that field to generate a new CA")
		return
	}
	switch {
	case want.Root && want.External, (want.Root || want.External) == (want.Parent != ""):
		p.addf(e.at, "a new issuer requires exactly one of root = true, parent and external = true")
		return
	case want.Custody != lifecycle.Shared && want.Custody != unshared:
		p.addf(e.at.with("custody"), "must be %s or %s for this kind of issuer", unshared, lifecycle.Shared)
		return
	case want.Alg == lifecycle.EdDSA:
		p.addf(e.at.with("alg"), "an issuer cannot use EdDSA")
		return
	}
	intent, ok := p.checkNewKey(c, key, want.Parent)
	if !ok {
		return
	}
	p.checkTerms(c, want.Hierarchy, Terms{}, want.Terms)
	// The request has no policy, so it must specify the custody that the policy requires.
	var custody lifecycle.Custody
	chosen := e.spec.Custody != "" || len(e.spec.Nodes) > 0 || len(want.Policy.Require) > 0
	declined := chosen && want.Custody != lifecycle.Shared
	if declined && p.state.format >= command.Format10 {
		custody, intent.DeclinedSharing = want.Custody, true
	}
	c.intent = &command.CreateIssuer{Of: kind, Parent: lifecycle.KeyID(want.Parent), Key: *intent, Terms: want.stored()}
	c.send = func(ctx context.Context, conn *client.Client, _ string, opts ...client.Option) (*wire.Operation, error) {
		if declined { // a node may have lied about the format
			opts = append(slices.Clip(opts), client.RefuseSharedCA())
		}
		return conn.CreateIssuer(ctx, wire.CreateIssuer{
			Name: name, Kind: kind, Parent: want.Parent, Alg: string(want.Alg), Bits: want.Bits, Custody: custody, Node: want.node(), Sharing: want.sharing(),
			Owner: want.Owner, Reason: want.Reason, Terms: want.Terms.request(Terms{}),
		}, opts...)
	}
	p.followURLs(c)
	if c.External = want.External; c.External {
		p.plan.Warnf("%s", p.uncertified(name))
	}
	p.updateMetadata(Issuers, name, key, want.Metadata).needs(c)
}

// followURLs orders the creation of a certificate after a change of the links that it will contain.
func (p *planner) followURLs(c *Change) {
	if p.general != nil && slices.ContainsFunc(p.general.Fields, func(f FieldChange) bool {
		return strings.HasPrefix(f.Field, "public_url") || f.Field == "region_urls"
	}) {
		c.follows(p.general)
	}
}

func (p *planner) updateTerms(name string, have issuerState, want Terms) {
	if len(want.ACMEChallenges) == 0 {
		want.ACMENetworks, want.ACMEAs = nil, ""
	}
	replacesOrganization := new(want.stored()).SubjectHasOrganization()
	if replacesOrganization && want.Organization == have.Organization {
		want.Organization = ""
	}
	fields := diff(have.Terms, &want)
	if len(fields) == 0 {
		return
	}
	c := p.add(Update, Issuers, name, fields)
	if have.Organization != "" && want.Organization == "" && !replacesOrganization {
		p.addf(c.path().with("organization"), "cannot be removed once it is set")
	}
	p.checkTerms(c, have.Hierarchy, have.Terms, want)
	c.before, c.basedOn = have.Terms, client.BasedOn(&wire.Issuer{Name: name, Terms: have.stored()})
	c.reload = func(ctx context.Context, conn *client.Client, opts ...client.Option) (any, uint64, error) {
		is, err := conn.Issuer(ctx, name, opts...)
		if err != nil {
			return nil, 0, err
		}
		return termsOf(is.Terms), 0, nil
	}
	c.send = func(ctx context.Context, conn *client.Client, _ string, opts ...client.Option) (*wire.Operation, error) {
		return conn.SetIssuer(ctx, name, *want.request(have.Terms), opts...)
	}
	c.preview = func(ctx context.Context, conn *client.Client, opts ...client.Option) (*wire.Operation, error) {
		all := want.request(have.Terms)
		return conn.SetIssuer(ctx, name, wire.IssuerTerms{Names: all.Names, ExtendedUsage: all.ExtendedUsage, CAValidity: all.CAValidity}, opts...)
	}
	c.intent = &command.SetIssuer{Issuer: lifecycle.KeyID(name), Terms: want.stored()}
	p.issuers[name], p.issuerChanges[name] = issuerState{have.Hierarchy, want, have.certified}, c
}

// checkTerms validates new terms and the caller's permission to set them.
func (p *planner) checkTerms(c *Change, h Hierarchy, have, want Terms) {
	at := c.path()
	if challenges := len(want.ACMEChallenges) > 0; challenges != (len(want.ACMENetworks) > 0) || challenges != (want.ACMEAs != "") {
		p.addf(at, "acme_challenges, acme_networks and acme_as must be set together")
		return
	}
	p.check(at, pki.CheckTerms(new(want.stored())))
	if want.CN != have.CN {
		for _, warning := range pki.CACommonNameWarnings(want.CN, "subject") {
			p.plan.Warnf("%s: %s", c.Object(), warning)
		}
	}
	for _, network := range want.ACMENetworks {
		p.check(at.with("acme_networks"), checkNetwork(network))
	}
	p.require(c, permission.IssuerEdit, c.Name)
	var certified, challenges bool
	for _, f := range diff(have, &want) {
		certified = certified || slices.Contains([]string{"cn", "organization", "subject", "path_len", "validity", "extended_usage"}, f.Field) ||
			strings.HasPrefix(f.Field, "permit_") || strings.HasPrefix(f.Field, "exclude_")
		challenges = challenges || slices.Contains([]string{"acme_challenges", "acme_networks", "acme_as"}, f.Field)
	}
	if certified && !h.Root { // an external issuer has no parent, and needs the permission on all keys
		p.require(c, permission.IssuerEdit, h.Parent)
	}
	if challenges && want.ACMEAs != "" {
		p.require(c, permission.TokenEdit, "")
	}
}

// request returns the request that replaces have with t.
func (t Terms) request(have Terms) *wire.IssuerTerms {
	s := t.stored()
	var purposes *[]string
	if len(t.ExtendedUsage)+len(have.ExtendedUsage) > 0 {
		purposes = new(append([]string{}, t.ExtendedUsage...))
	}
	var subject *[]string
	if len(t.Subject)+len(have.Subject) > 0 {
		subject = new(append([]string{}, t.Subject...))
	}
	if s.ACMEChallenges == nil {
		s.ACMEChallenges = &lifecycle.ACMEChallenges{}
	}
	return &wire.IssuerTerms{
		CommonName: s.CommonName, Organization: s.Organization, Subject: subject, PathLen: &s.PathLen, Names: &s.Names, CAValidity: s.CAValidity,
		CRLEvery: s.CRLEvery, CRLValid: s.CRLValid, OCSPValid: s.OCSPValid, ShardCRL: &s.ShardCRL, StrictIssuance: &s.StrictIssuance,
		ACME: new(append([]string{}, s.ACME...)), ACMETerms: &s.ACMETerms, ACMEChallenges: s.ACMEChallenges, ExtendedUsage: purposes,
	}
}

// linkCertifier orders the creation of a key or issuer after the issuer that signs its certificates.
func (p *planner) linkCertifier(c *Change, field, issuer string) {
	is, ok := p.issuers[issuer]
	switch {
	case !ok && p.file.issuers[issuer] == nil:
		p.addf(c.path().with(field), "issuer %.80q is not in the file or in the cluster", issuer)
	case is.External && !is.certified:
		c.skipf("%s", p.uncertified(issuer))
	}
	c.needs(p.issuerChanges[issuer])
	p.followURLs(c)
}

// linkIssuers checks the references of every issuer that the plan affects.
func (p *planner) linkIssuers() {
	for _, name := range sortedKeys(p.issuers) {
		is, c := p.issuers[name], p.issuerChanges[name]
		if c != nil && c.Status == Skipped {
			continue
		}
		if c != nil && c.Action == Create && is.Parent != "" {
			p.linkCertifier(c, "parent", is.Parent)
			p.linkLimits(is, c)
		}
		p.linkPathLen(name, is, c)
		p.linkACME(name, is, c)
	}
}

// linkLimits orders the creation of an issuer after changes to the limits of the issuers above it,
// which decide whether it is valid. The cluster then cannot check it in advance, so this checks
// the settings.
func (p *planner) linkLimits(is issuerState, c *Change) {
	var above pki.ChainLimits
	for name := is.Parent; len(above) < lifecycle.MaxPathLen; name = p.issuers[name].Parent { // a file may contain a cycle
		ancestor, ok := p.issuers[name]
		if !ok {
			break
		}
		above = append(above, pki.LimitsOfTerms(new(ancestor.stored())))
		old, exists := p.state.issuers[name]
		if exists && len(pki.ScopeOfTerms(new(old.stored())).Changes(pki.ScopeOfTerms(new(ancestor.stored())))) > 0 {
			c.needs(p.issuerChanges[name])
		}
	}
	if !c.dependent || len(above) == 0 {
		return
	}
	terms := is.stored()
	if violation := above.CheckCA(&terms); violation != nil && violation.Kind != pki.LimitPathLen { // linkPathLen reports that
		p.plan.Warnf("%s: %s cannot certify it with these settings: %s. Change the file", c.Object(), is.Parent, violation.Reason)
	} else if kinds := append(above, pki.LimitsOfTerms(&terms)).Contradictions(); len(kinds) > 0 {
		p.plan.Warnf("%s: it can issue no certificate with %s, because the constraints above it permit none of its own. Change the file", c.Object(), strings.Join(kinds, " or "))
	}
}

func (p *planner) linkPathLen(name string, is issuerState, c *Change) {
	parent, ok := p.issuers[is.Parent]
	above := p.issuerChanges[is.Parent]
	old, exists := p.state.issuers[name]
	oldParent := p.state.issuers[is.Parent]
	switch {
	case !ok || c == nil && above == nil:
	case is.PathLen >= parent.PathLen:
		p.addf(pathOf(Issuers, name).with("path_len"), "must be lower than the path_len of its parent %s, which is %d; got %d", is.Parent, parent.PathLen, is.PathLen)
	case exists && is.PathLen >= oldParent.PathLen:
		c.needs(above)
	case exists && old.PathLen >= parent.PathLen:
		above.needs(c)
	}
}

func (p *planner) linkACME(name string, is issuerState, c *Change) {
	at := pathOf(Issuers, name)
	for _, profile := range p.state.issuers[name].ACME {
		if removal := p.profileChanges[profile]; removal != nil && removal.Action == Delete {
			removal.follows(c)
		}
	}
	for _, profile := range is.ACME {
		change := p.profileChanges[profile]
		switch terms, ok := p.profiles[profile]; {
		case c == nil && change == nil:
		case !ok:
			p.addf(at.with("acme"), "profile %.80q is not in the file%s", profile, p.orInCluster())
		case terms.CA != nil || slices.Contains(terms.Usage, compose.UsageSSHLogin) || slices.Contains(terms.Usage, compose.UsageSSHHost):
			p.addf(at.with("acme"), "profile %s issues CA or SSH certificates, which ACME clients cannot get", profile)
		case change != nil && change.Action != Delete:
			c.needs(change)
		}
	}
	if is.ACMEAs == "" || !p.state.seesCluster() || c == nil && p.accessChanges[is.ACMEAs] == nil {
		return
	}
	signer := lifecycle.Principal{Grants: grants(p.principals[is.ACMEAs].Roles)}
	if !signer.SignsWith(lifecycle.KeyID(name)) {
		p.addf(at.with("acme_as"), "%.80s must be a principal with the role signer:%s", is.ACMEAs, name)
	}
	c.needs(p.accessChanges[is.ACMEAs])
}
