package reminder

import (
	"context"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Collect returns the topic's list for each webhook that subscribes to it, by name. It reads the state
// once for all of them. With an error, it returns what it has read, marked as incomplete.
func (t Topic) Collect(ctx context.Context, v *state.View, now lifecycle.Instant) (map[string]Summary, error) {
	c := &collector{Cluster: health.Cluster{View: v, Now: now, Lists: t.Lists}, kind: t.Kind, summaries: map[string]Summary{}}
	for _, w := range v.Cluster().Settings.Webhooks {
		if t.WantedBy(&w) {
			c.hooks = append(c.hooks, &w)
			c.until = max(c.until, now.Add(notice(&w)))
		}
	}
	var err error
	switch t.Kind {
	case leakedKey:
		c.leakedKeys()
	case approval:
		c.approvals()
	case rotation:
		c.rotations()
	default:
		err = c.renewals(ctx)
	}
	for _, w := range c.hooks {
		s := c.summaries[w.Name]
		s.Warnings = c.warnings
		if err != nil {
			s.markIncomplete()
		}
		c.summaries[w.Name] = s
	}
	return c.summaries, err
}

type collector struct {
	health.Cluster
	kind      Kind
	hooks     []*lifecycle.Webhook
	until     lifecycle.Instant // the end of the longest notice period
	summaries map[string]Summary
	warnings  []string // every webhook receives them, so they must not name any owner's objects
}

func (c *collector) add(item Item) {
	for _, w := range c.hooks {
		due := c.kind == approval || item.Deadline <= c.Now.Add(notice(w))
		if due && w.WantsOwners(item.Owners) {
			s := c.summaries[w.Name]
			s.add(item)
			c.summaries[w.Name] = s
		}
	}
}

func (c *collector) leakedKeys() {
	c.View.EachKey("", func(k *lifecycle.Key) bool {
		leaked := c.Leaked(k.ID)
		for _, h := range c.View.Holdouts(leaked, c.Now) {
			c.add(Item{
				Name:     fmt.Sprintf("consumer %s, key %s", h.Consumer.Name, k.ID),
				Owners:   Owners(c.View, k.ID, h.Consumer.Name),
				Deadline: leaked.At,
				Revoked:  true,
				Next:     fmt.Sprintf("chancery report revocations --key %s --verifiers", k.ID),
			})
		}
		return true
	})
	c.leakedCertificates()
}

func (c *collector) approvals() {
	for _, p := range c.View.Proposals() {
		if p.Status.Ended() || p.Set != "" || c.Now >= p.ExpiresAt || c.View.ApprovalCount(p) >= p.Needs {
			continue
		}
		c.add(Item{
			Name:     fmt.Sprintf("proposal %s by %s: %s", p.ID, p.RequestedBy, strings.TrimSpace(string(p.Verb)+" "+p.Subject)),
			Owners:   Owners(c.View, p.Key, ""),
			Deadline: p.ExpiresAt,
			Next:     "chancery proposal show " + p.ID,
		})
	}
}

func (c *collector) rotations() {
	report.Keys(c.View, c.Now, "", func(r *report.KeyReport) bool {
		for _, f := range r.Findings {
			if f.Code == report.RotationOverdue {
				c.add(Item{Name: "key " + string(r.Key.ID), Owners: []string{r.Key.Owner}, Deadline: r.DueAt, Next: f.Hint})
			}
		}
		return true
	})
}

// renewals lists certificates and tokens only once they are late, because their clients renew most of them.
func (c *collector) renewals(ctx context.Context) error {
	q, allKeys := health.RenewalQuery{Until: c.until}, func(lifecycle.KeyID) bool { return true }
	switch c.kind {
	case renewal(report.RenewToken):
		q.Tokens, q.OnlyLate = c.View.Tokens(), true
	case renewal(report.RenewCertificate):
		q.Certificates, q.Keys, q.OnlyLate = true, allKeys, true
	case renewal(report.RenewConfirmation):
		q.Keys = allKeys
	default:
		q.CAs = true
	}
	due, err := c.Renewals(ctx, q)
	c.warnings = due.Warnings
	if len(due.CAWarnings) > 0 && c.kind == renewal(report.RenewRoot) {
		c.warnings = []string{"older copies of a root may expire earlier: chancery report renewals"}
	}
	for _, r := range due.Items {
		if renewal(r.Kind) == c.kind {
			c.add(c.renewalItem(r))
		}
	}
	return err
}

func (c *collector) renewalItem(r health.Renewal) Item {
	item := Item{Name: r.Name, Owners: []string{r.Owner}, Deadline: r.Due, Next: r.Action}
	if r.ID != "" {
		item.Name += " (" + r.ID + ")"
	}
	if r.Kind == report.RenewToken {
		item.Owners = distinct(append([]string{r.Owner, r.Name, teamLead(c.View, r.Name)}, Owners(c.View, "", r.Name)...))
	}
	if cert := r.Certificate; cert != nil {
		item.Name, item.Owners, item.lateAt = CertificateName(cert, r.ID), CertificateOwners(c.View, cert), r.LateAt
		if !r.WaitsForCA { // otherwise the action is that of the CA
			item.Next = certificateNext(cert, r.ID, c.Now)
		}
	}
	return item
}

// certificateNext returns how to replace a late certificate.
func certificateNext(cert *lifecycle.Certificate, serial string, now lifecycle.Instant) string {
	const expired = "an expired certificate cannot be renewed, so %s; if it is no longer needed, see chancery report renewals"
	hasOwnClient := cert.SSH() || cert.Account != "" || command.IsVaultRequestID(cert.RequestID)
	switch {
	case now > cert.NotAfter && hasOwnClient:
		return fmt.Sprintf(expired, "its holder has to request a new one: chancery cert show "+serial)
	case now > cert.NotAfter:
		return fmt.Sprintf(expired, "issue a new one: chancery cert issue NAME --issuer "+string(cert.Issuer))
	case hasOwnClient:
		return "chancery cert show " + serial
	}
	return "chancery cert renew FILE --key-file KEY"
}
