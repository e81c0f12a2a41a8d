package manifest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
)

// planSettings plans up to two changes. Most settings come first, because new CA certificates contain
// public_url. The approval rules come later, because they refer to principals.
func (p *planner) planSettings() {
	e, have := p.file.settings, p.state.settings
	if e == nil || !p.check(e.at, p.file.settingsErr) {
		return
	}
	want := e.over(have)
	keepEquivalent(have, &want)
	p.matchRedactedURLs(e.at.with("webhooks"), &want)
	for _, w := range want.Webhooks {
		if w.Owners != nil && len(w.Owners) == 0 { // diff would take it for an omitted list
			p.addf(e.at.with("webhooks"), "the owners of %s "+emptyValue, w.Name)
			return
		}
	}
	if len(diff(have, &want)) == 0 || !p.check(e.at, (&command.SetSettings{Settings: want}).Check()) {
		return
	}
	if want.Backup != nil {
		var current []string
		if have.Backup != nil {
			current = have.Backup.Recipients
		}
		p.checkFormerKit(e.at.with("backup"), current, want.Backup.Recipients, "the setting backup")
	}
	p.settings = want
	general := want
	general.Approvals, general.BreakGlass = have.Approvals, have.BreakGlass
	if p.general = settingsChange(have, general); p.general != nil {
		p.plan.Changes = append(p.plan.Changes, p.general)
	}
	p.rules = settingsChange(general, want)
	p.rules.follows(p.general)
	p.require(cmp.Or(p.general, p.rules), permission.ClusterEdit, "")
}

// checkFormerKit rejects a key in want that would give a replaced kit its access back. The file from an
// earlier release's cluster bootstrap contains the keys of the first kit.
func (p *planner) checkFormerKit(at path, have, want []string, toDelete string) {
	for _, key := range lifecycle.Intersect(want, p.state.formerKitKeys) {
		if !slices.Contains(have, key) {
			p.addf(at, "%s belongs to a kit that was replaced: delete %s from the file, because chancery cluster set-kit manages the kit's keys", key, toDelete)
		}
	}
}

// matchRedactedURLs compares a webhook URL that the caller cannot read by its scheme and host.
func (p *planner) matchRedactedURLs(at path, want *lifecycle.Settings) {
	if p.file.settings.spec.Webhooks == nil {
		return
	}
	want.Webhooks = slices.Clone(want.Webhooks)
	for i, w := range want.Webhooks {
		switch have := p.state.settings.Webhook(w.Name); {
		case have != nil && have.URL == w.RedactedURL():
			want.Webhooks[i].URL = have.URL
			p.plan.Warnf("only the scheme and host of webhook %s were compared, because reading its whole URL requires %s", w.Name, permission.ClusterEdit)
		case have != nil && w.Format == lifecycle.WebhookSlack && w.URL == have.RedactedURL(): // as export writes it
			want.Webhooks[i].URL = have.URL
		case w.Format == lifecycle.WebhookSlack && w.URL == w.RedactedURL():
			p.addf(at, "the url of %s is redacted, and the cluster has no such webhook: write the whole url", w.Name)
		case w.URL == w.RedactedURL():
			p.addf(at, "the url of %s is redacted: write the whole url, or export the file as an admin", w.Name)
		}
	}
}

// keepEquivalent undoes changes between a default and the same value spelled out.
func keepEquivalent(have lifecycle.Settings, want *lifecycle.Settings) {
	lease, age := want.SigningTerms()
	for _, restore := range []func(*lifecycle.Settings){
		func(s *lifecycle.Settings) { s.Lease = have.Lease },
		func(s *lifecycle.Settings) { s.RequestAge = have.RequestAge },
	} {
		kept := *want
		restore(&kept)
		if l, a := kept.SigningTerms(); l == lease && a == age {
			*want = kept
		}
	}
	if have.Backup != nil && want.Backup != nil {
		b := *want.Backup
		oldEvery, oldKeep := have.Backup.Terms()
		every, keep := b.Terms()
		if every == oldEvery {
			b.Every = have.Backup.Every
		}
		if keep == oldKeep {
			b.Keep = have.Backup.Keep
		}
		want.Backup = &b
	}
}

// settingsChange returns nil if the settings are equal.
func settingsChange(have, want lifecycle.Settings) *Change {
	fields := diff(have, &want)
	if len(fields) == 0 {
		return nil
	}
	for i, f := range fields {
		if f.Field == "webhooks" {
			fields[i].Old, fields[i].New = printableWebhooks(have), printableWebhooks(want)
		}
	}
	c := newChange(Update, Settings, "", fields)
	c.before, c.basedOn = have, client.BasedOn(&wire.Cluster{Settings: have})
	c.body = &command.SetSettings{Settings: want}
	c.reload = func(ctx context.Context, conn *client.Client, opts ...client.Option) (any, uint64, error) {
		cluster, err := conn.Cluster(ctx, opts...)
		if err != nil {
			return nil, 0, err
		}
		return cluster.Settings, cluster.Revision, nil
	}
	c.send = func(ctx context.Context, conn *client.Client, comment string, opts ...client.Option) (*wire.Operation, error) {
		return conn.SetCluster(ctx, wire.SetCluster{Settings: want, Comment: comment}, opts...)
	}
	return c
}

// printableWebhooks keeps Slack URLs out of the plan, which CI systems log. A digest shows whether they change.
func printableWebhooks(s lifecycle.Settings) any {
	hooks := s.WithoutSlackURLs().Webhooks
	for i, w := range s.Webhooks {
		if hooks[i].URL != w.URL {
			hooks[i].URL += fmt.Sprintf(" (SHA-256 %.8x)", sha256.Sum256([]byte(w.URL)))
		}
	}
	return plainOf(hooks)
}

// A policyChange creates or updates the policy of a key or issuer.
type policyChange struct {
	*Change
	have, want []lifecycle.ApprovalRule
}

// linkApprovals checks and orders the changes around approval rules: an approver must exist before a
// rule lists them, and the cluster must have rules for as long as a key has its own.
func (p *planner) linkApprovals() {
	have, want := p.state.settings, p.settings
	at := pathOf(Settings, "")
	if !lifecycle.SameRules(have.Approvals, want.Approvals) {
		p.linkApprovers(p.rules, at.with("approvals"), want.Approvals)
	}
	for _, name := range want.BreakGlass {
		if !slices.Contains(have.BreakGlass, name) {
			if p.state.seesCluster() && !slices.Contains(p.principals[name].Roles, clusterAdmin) {
				p.addf(at.with("break_glass"), "%s must be a principal with the admin role for all keys", name)
			}
			p.rules.needs(p.accessChanges[name])
		}
	}
	for _, c := range p.policyChanges {
		switch field := c.path().with("policy", "approvals"); {
		case len(c.want) > 0 && len(want.Approvals) == 0:
			p.addf(field, "requires approval rules for cluster.write and principal.write in [settings]")
		case len(c.want) > 0 && !lifecycle.SameRules(c.have, c.want):
			p.linkApprovers(c.Change, field, c.want)
			if len(have.Approvals) == 0 {
				c.needs(p.rules)
			}
		case len(c.have) > 0 && len(want.Approvals) == 0:
			p.rules.needs(c.Change)
		}
	}
	for _, name := range sortedKeys(p.accessChanges) {
		if !canApprove(p.state.principals[name]) || canApprove(p.principals[name]) {
			continue
		}
		listed := func(r lifecycle.ApprovalRule) bool { return r.Names(name) }
		if slices.ContainsFunc(want.Approvals, listed) {
			p.addf(pathOf(Principals, name), "must keep the approver role and an SSH key while an approval rule in the settings lists it")
		} else if slices.ContainsFunc(have.Approvals, listed) {
			p.accessChanges[name].needs(p.rules)
		}
	}
}

func (p *planner) linkApprovers(c *Change, at path, rules []lifecycle.ApprovalRule) {
	if !p.state.seesCluster() {
		return
	}
	var names []string
	for _, r := range rules {
		names = append(names, r.Approvers...)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if approver, ok := p.principals[name]; !ok {
			p.addf(at, "approver %s does not exist or was revoked", name)
		} else if !canApprove(approver) {
			p.addf(at, "approver %s must have the approver role and an SSH key", name)
		}
		c.needs(p.accessChanges[name])
	}
}

func canApprove(p Principal) bool {
	return len(p.SSHKeys) > 0 && slices.ContainsFunc(grants(p.Roles), func(g lifecycle.Grant) bool { return g.Role == lifecycle.Approver })
}
