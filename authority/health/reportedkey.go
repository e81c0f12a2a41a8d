package health

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// reportedKeys reports the compromised keys that principals and identity providers still have.
func (p *problems) reportedKeys() {
	for _, k := range p.View.RegisteredReportedKeys() {
		name, kind := k.Holder.Name(), "principal"
		hint := replaceKeyHint(k)
		if k.Holder.Kind() == lifecycle.FromIDP {
			kind, hint = "identity provider", "replace the key at the provider, then check chancery idp show "+name
		}
		level, effect := critical, "still works"
		switch {
		case k.Blocked:
			level, effect = warning, "is rejected"
		case k.LastAdmin:
			effect = "still works, because the last admin would be locked out without it"
		}
		p.add(level, codeCompromisedLogin, name, hint, "%s %s has the key %s, which was reported as compromised and %s", kind, name, k.Key.Name(), effect)
	}
	p.earlierReports()
}

// atFormatRaise says when the reports from before format 10 take effect.
const atFormatRaise = "when the state format is raised"

// earlierReports lists the logins and proposals that will stop when the format reaches 10.
func (p *problems) earlierReports() {
	if p.View.Cluster().Format >= command.Format10 {
		return
	}
	logins, err := p.View.EarlierReportedLogins()
	if err != nil {
		p.add(warning, codeCompromisedLogin, "", "check this node's disk", "cannot tell whether a login certificate was reported as compromised: %v", err)
	}
	for _, k := range logins {
		name := k.Holder.Name()
		p.add(critical, codeCompromisedLogin, name, replaceKeyHint(k),
			"principal %s has the key %s, whose certificate was revoked as compromised; it still works, and will stop with its tokens %s, unless that locks out the last admin",
			name, k.Key.Name(), atFormatRaise)
	}
	for _, proposal := range p.View.ProposalsOfEarlierReports() {
		p.add(warning, codeCompromisePending, proposal.RequestedBy, "have an approver run chancery proposal reject "+proposal.ID,
			"a credential of %s was reported as compromised after it opened proposal %s, which will be rejected %s", proposal.RequestedBy, proposal.ID, atFormatRaise)
	}
}

func replaceKeyHint(k state.ReportedKey) string {
	return fmt.Sprintf("grant a new key, then run chancery principal ungrant %s %s --compromised", k.Holder.Name(), credentialFlag(k.Key))
}
