package health

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ProbeNotices returns the required consumers that might not follow a revocation, or could not show that
// they do. A consumer has at most one notice with each code.
func (c Cluster) ProbeNotices() []Finding {
	p := &problems{Status: Status{Cluster: c}, topic: AboutConsumers}
	for _, con := range c.View.Consumers() {
		if con.RetiredAt == 0 && con.Class == lifecycle.Required {
			p.probes(con)
		}
	}
	return p.found
}

func (p *problems) probes(c *lifecycle.Consumer) {
	var failing, keeping []*lifecycle.Confirmation
	hasRejected := false
	rows := p.View.Confirmations(c.Name)
	for _, row := range rows {
		probe := row.Reported().Probe
		if probe == nil || isGone(c, row, p.Now) {
			continue
		}
		if probe.Inconclusive != "" || len(probe.RefusedKeys) > 0 {
			failing = append(failing, row)
		}
		if len(probe.Withdrawn) > 0 {
			keeping = append(keeping, row)
		}
		hasRejected = hasRejected || probe.HasRejected || len(probe.Rejected) > 0
	}
	// A notice with a key is visible only to the readers of that key.
	add := func(code Code, key lifecycle.KeyID, hint, format string, args ...any) {
		p.record(Problem{Code: code, Key: key, Message: fmt.Sprintf(format, args...), Hint: hint}, c.Name, "")
	}
	if len(failing) > 0 {
		add(codeProbeFailing, failing[0].Key, "chancery consumer show "+c.Name,
			"the probe of consumer %s of %s is inconclusive or refuses a trusted key on %s", c.Name, c.Owner, machineNames(failing))
	}
	if len(keeping) > 0 {
		add(codeWithdrawnAccepted, keeping[0].Key, "make the service replace its keys when it reloads, or it would keep a revoked key too",
			"consumer %s of %s still accepts a withdrawn version of %s on %s", c.Name, c.Owner, keeping[0].Key, machineNames(keeping))
	}
	inUse := c.EnrolledAt != 0 || len(rows) > 0
	if inUse && !hasRejected && slices.ContainsFunc(c.Keys, p.canBeProbed) {
		add(codeConsumerUntested, "", "give its agent a probe, and rehearse a revocation: docs/guides/verifiers.md#rehearse",
			"no probe has seen consumer %s of %s reject a key or certificate", c.Name, c.Owner)
	}
}

func (p *problems) canBeProbed(id lifecycle.KeyID) bool {
	key := p.View.Key(id)
	return key != nil && key.Purpose != lifecycle.ForTimestamp
}

func machineNames(rows []*lifecycle.Confirmation) string {
	if len(rows) == 1 {
		return rows[0].Instance
	}
	return fmt.Sprintf("%s and %d more", rows[0].Instance, len(rows)-1)
}

// ProbeText describes the result of a probe. It returns "" if p is nil.
func ProbeText(p *lifecycle.ProbeResult) string {
	switch {
	case p == nil:
		return ""
	case len(p.Accepted) > 0:
		return "accepted a revoked sample"
	case p.Inconclusive != "":
		return "inconclusive: " + p.Inconclusive
	case len(p.RefusedKeys) > 0:
		return "refuses the trusted key " + p.RefusedKeys[0] + ": make the service reload its keys"
	case len(p.Withdrawn) > 0:
		return "accepts the withdrawn key " + p.Withdrawn[0]
	case len(p.Rejected) > 0 || p.HasRejected:
		return "rejected every sample"
	}
	return "accepted a control; there are no samples"
}
