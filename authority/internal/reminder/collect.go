package reminder

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Collect returns the topic's list for each webhook that subscribes to it, by name. It reads the state
// once for all of them. With an error, it returns what it has read, marked as incomplete.
func (t Topic) Collect(ctx context.Context, v *state.View, now lifecycle.Instant) (map[string]Summary, error) {
	c := &collector{Cluster: health.Cluster{View: v, Now: now}, kind: t.Kind, summaries: map[string]Summary{}}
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
	case renewal(report.RenewToken):
		c.addRenewals(report.TokenRenewals(v, v.Tokens(), now))
	case renewal(report.RenewConfirmation):
		c.keyRenewals()
	case renewal(report.RenewCertificate):
		c.keyRenewals()
		err = c.certificates(ctx)
	default:
		err = c.caRenewals()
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
				Next:     fmt.Sprintf("chancery report revocations --key %s --verifiers", k.ID),
			})
		}
		return true
	})
}

func (c *collector) approvals() {
	for _, p := range c.View.Proposals() {
		if p.Status.Ended() || c.Now >= p.ExpiresAt || c.View.ApprovalCount(p) >= p.Needs {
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

func (c *collector) keyRenewals() {
	c.View.EachKey("", func(k *lifecycle.Key) bool {
		c.addRenewals(report.KeyRenewals(c.View, k))
		return true
	})
}

func (c *collector) caRenewals() error {
	all, unknownDates, err := report.CARenewals(c.View, c.Now)
	if len(unknownDates) > 0 && c.kind == renewal(report.RenewRoot) {
		c.warnings = []string{"older copies of a root may expire earlier: chancery report renewals"}
	}
	c.addRenewals(all)
	return err
}

func (c *collector) addRenewals(all []report.Renewal) {
	seen := map[report.Renewal]bool{}
	for _, r := range all {
		if renewal(r.Kind) != c.kind || seen[r] {
			continue
		}
		seen[r] = true
		item := Item{Name: r.Name, Owners: []string{r.Owner}, Deadline: r.Due, Next: r.Action}
		if r.ID != "" {
			item.Name += " (" + r.ID + ")"
		}
		if r.Kind == report.RenewToken {
			item.Owners = distinct(append([]string{r.Owner, r.Name, teamLead(c.View, r.Name)}, Owners(c.View, "", r.Name)...))
		}
		c.add(item)
	}
}

func (c *collector) certificates(ctx context.Context) error {
	c.warnings = c.UncountedWarnings("")
	validity := c.Validity()
	q := state.CertQuery{From: c.Now, To: validity.LastExpiry(0, c.until), ToRenew: true, Limit: state.MaxCertPage}
	for cert, err := range c.View.AllCertificates(q) {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		c.addCertificate(cert, cert.Serial.String(), validity.End(cert))
	}
	// The chain of an imported certificate may fail at any time before it expires.
	var ids []lifecycle.UntrackedID
	_, err := c.View.ImportedToRenew(c.Now, math.MaxInt64, func(id lifecycle.UntrackedID, _, _ lifecycle.Instant) { ids = append(ids, id) })
	if err != nil {
		return err
	}
	for _, id := range ids {
		imported, err := c.View.ImportedCertificate(id)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if imported == nil { // it was archived after the scan
			continue
		}
		cert, _, err := health.ImportedRow(c.View, imported)
		if err != nil {
			return err
		}
		end := validity.End(cert)
		if end > c.until {
			continue
		}
		renewed, err := validity.ImportedRenewed(cert)
		if err != nil {
			return err
		}
		if !renewed {
			c.addCertificate(cert, string(id.Serial), end)
		}
	}
	return validity.Err()
}

func (c *collector) addCertificate(cert *lifecycle.Certificate, serial string, end lifecycle.Instant) {
	next := "chancery cert renew FILE --key-file KEY"
	if cert.SSH() || cert.Account != "" { // its holder has to request a new one
		next = "chancery cert show " + serial
	}
	c.add(Item{Name: CertificateName(cert, serial), Owners: CertificateOwners(c.View, cert), Deadline: end, Next: next})
}
