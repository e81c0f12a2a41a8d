package health

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// consumerTokens reports the consumers that can no longer confirm, or soon cannot. That is a problem
// for a required consumer, which then blocks rotations, and a notice for any other.
func (p *problems) consumerTokens(required bool) {
	consumers := slices.DeleteFunc(p.View.Consumers(), func(c *lifecycle.Consumer) bool {
		return c.RetiredAt != 0 || (c.Class == lifecycle.Required) != required || p.hasOtherCredential(c.Name)
	})
	if len(consumers) == 0 {
		return
	}
	last := map[string]*lifecycle.Token{} // the valid token that expires last; nil if all have expired or were revoked
	for _, t := range p.View.Tokens() {
		if t.Account != nil {
			continue
		}
		best := last[t.Principal]
		if t.RevokedAt == 0 && !t.Ended(p.Now) && (best == nil || t.ExpiresAt > best.ExpiresAt) {
			best = t
		}
		last[t.Principal] = best
	}
	for _, c := range consumers {
		hint := fmt.Sprintf("chancery consumer register %[1]s --again --out FILE, then on its machine: chancery consumer enrol %[1]s --enrolment FILE --out TOKEN_FILE", c.Name)
		wasInUse := c.EnrolledAt != 0 || p.lostJWTRule(c.Name)
		switch t, hadToken := last[c.Name]; {
		case t == nil && (hadToken || wasInUse):
			p.add(warning, codeConsumerTokenInvalid, c.Name, hint+"; if it is no longer needed: chancery consumer retire "+c.Name,
				"consumer %s of %s has no valid token, so it cannot confirm rotations or revocations", c.Name, c.Owner)
		case t != nil && t.ExpiresAt > t.Created.At.Add(lifecycle.Day) && p.expiresSoon(t.Created.At, t.ExpiresAt):
			p.record(Problem{Code: codeConsumerTokenExpiring, Deadline: t.ExpiresAt, Hint: hint,
				Message: fmt.Sprintf("the last token of consumer %s of %s expires %s", c.Name, c.Owner, p.countdown(t.ExpiresAt))}, c.Name, "")
		}
	}
}

// hasOtherCredential reports whether a principal can authenticate without an API token.
func (p *problems) hasOtherCredential(name string) bool {
	who := p.View.Principal(name)
	return who != nil && who.RevokedAt == 0 && len(who.Certs)+len(who.SSHKeys)+len(who.Identities) > 0
}

// lostJWTRule reports whether a rule was removed from a consumer. Nothing else narrows its principal.
func (p *problems) lostJWTRule(consumer string) bool {
	who := p.View.Principal(consumer)
	return who != nil && who.Narrowed != 0
}
