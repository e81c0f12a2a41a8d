package api

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
)

// seesWebhookURLs reports whether the caller may read the paths and queries of webhook URLs, which
// often contain a secret.
func (c *call) seesWebhookURLs() bool {
	return access.Decide(c.snap.Principal(c.caller.Principal), permission.ClusterEdit, "").Allowed
}

// visibleIntent returns a proposal's intent as the caller may read it. The proposal's approvers
// get the exact lines, because they sign them.
func (c *call) visibleIntent(p *lifecycle.Proposal) []string {
	if c.seesWebhookURLs() || p.Approver(c.caller.Principal) != nil {
		return p.Intent
	}
	return redactLines(p.Intent)
}

func redactSettings(s lifecycle.Settings) lifecycle.Settings {
	s.Webhooks = slices.Clone(s.Webhooks)
	for i, w := range s.Webhooks {
		s.Webhooks[i].URL = w.RedactedURL()
	}
	return s
}

// redactLines redacts the lines "webhook: NAME URL KINDS" of an intent or statement. Their format
// never changes, because it is signed.
func redactLines(lines []string) []string {
	lines = slices.Clone(lines)
	for i, line := range lines {
		if words := strings.Split(line, " "); len(words) > 2 && words[0] == "webhook:" {
			words[2] = (&lifecycle.Webhook{URL: words[2]}).RedactedURL()
			lines[i] = strings.Join(words, " ")
		}
	}
	return lines
}

// settingsEffects describes how the settings would change.
func settingsEffects(p *planned, next lifecycle.Settings) {
	old := p.v.Cluster().Settings
	for _, w := range next.Webhooks {
		hidden := p.redacts || w.Format == lifecycle.WebhookSlack
		if was := old.Webhook(w.Name); hidden && was != nil && was.URL != w.URL {
			p.say("settings: the URL of webhook %s would change", w.Name)
		}
	}
	old, next = old.WithoutSlackURLs(), next.WithoutSlackURLs()
	if p.redacts {
		old, next = redactSettings(old), redactSettings(next)
	}
	differences(p.say, "settings", old, next, "reset to its default")
}
