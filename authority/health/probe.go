package health

import (
	"fmt"
	"slices"
	"sync"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ProbeNotices returns the required consumers that might not follow a revocation, or could not show that
// they do. A consumer has at most one notice with each code.
func (c Cluster) ProbeNotices() []Finding {
	p := &problems{Status: Status{Cluster: c}, topic: AboutConsumers}
	unrepeated := sync.OnceValue(c.StillAccepting().unrepeatedTests)
	for _, con := range c.View.Consumers() {
		if con.RetiredAt == 0 && con.Class == lifecycle.Required {
			p.probes(con, unrepeated)
		}
	}
	return p.found
}

// unrepeatedTests returns the machines that were tested for an unexpired certificate, and whose probe can no
// longer repeat that.
func (a *Acceptance) unrepeatedTests() map[machineID]bool {
	found := map[machineID]bool{}
	a.cluster.View.EachKey("", func(k *lifecycle.Key) bool {
		if !signsCertificates(k) {
			return true
		}
		for _, r := range a.certificateRevocations(k.ID) {
			for _, m := range a.cluster.View.ActiveVerifiers(r, a.cluster.Now) {
				if m.Unrepeated {
					found[machineID{m.Consumer.Name, m.Key, m.Instance}] = true
				}
			}
		}
		return true
	})
	return found
}

// missesSample is a cheap precondition of unrepeatedTests, which reads revocation lists.
func missesSample(e lifecycle.ProbedEndpoint) bool {
	return slices.ContainsFunc(e.Result.Rejected, func(s lifecycle.ProbedSample) bool { return s.MissingSince != 0 })
}

// hasLostUnexpiredSample reports whether an endpoint no longer repeats its rejection of an unexpired
// certificate, or of a later one. unrepeatedTests misses that if a newer revocation was never tested.
func (p *problems) hasLostUnexpiredSample(e lifecycle.ProbedEndpoint) bool {
	isLost := func(s lifecycle.ProbedSample) bool { return s.MissingSince != 0 && p.Now >= s.MissingSince }
	return slices.ContainsFunc(e.Result.Rejected, func(s lifecycle.ProbedSample) bool {
		standsForIt := func(other lifecycle.ProbedSample) bool {
			return !isLost(other) && other.KID == s.KID && (other.Index == 0 || other.Index >= s.Index)
		}
		if s.Test || slices.ContainsFunc(e.Result.Rejected, standsForIt) {
			return false
		}
		serial, _ := lifecycle.ParseSerial(s.Serial) // no row has the zero serial
		cert, err := p.View.Certificate(serial)
		return err == nil && cert != nil && cert.Revocation != nil && p.Now <= cert.NotAfter
	})
}

func (p *problems) probes(c *lifecycle.Consumer, unrepeated func() map[machineID]bool) {
	var failing, keeping, outdated []*lifecycle.Confirmation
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
		isOutdated := func(e lifecycle.ProbedEndpoint) bool {
			return missesSample(e) && (p.hasLostUnexpiredSample(e) || unrepeated()[machineID{c.Name, row.Key, row.Instance}])
		}
		if slices.ContainsFunc(row.Report.Endpoints, isOutdated) {
			outdated = append(outdated, row)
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
	if len(outdated) > 0 {
		add(codeTestOutdated, outdated[0].Key, p.testIdentityHint(c),
			"the probe of consumer %s of %s can no longer test a revoked certificate of %s on %s", c.Name, c.Owner, outdated[0].Key, machineNames(outdated))
	}
	inUse := c.EnrolledAt != 0 || len(rows) > 0
	if inUse && !hasRejected && !c.NoProbe && slices.ContainsFunc(c.Keys, p.canBeProbed) {
		add(codeConsumerUntested, "", p.untestedHint(c, rows),
			"no probe has seen consumer %s of %s reject a key or certificate", c.Name, c.Owner)
	}
}

func (p *problems) testIdentityHint(c *lifecycle.Consumer) string {
	if p.View.TestIdentity(c.Name) != nil {
		return "chancery consumer show " + c.Name
	}
	return "give it a test identity: chancery consumer register " + c.Name + " --replace ... --probe-as NAME"
}

func (p *problems) untestedHint(c *lifecycle.Consumer, rows []*lifecycle.Confirmation) string {
	switch {
	case c.TestIdentity != nil && c.TestIdentity.Pending != nil:
		return "accept its enrolment with the command that consumer enrol printed: chancery consumer register " + c.Name + " --replace --accept-enrolment DIGEST"
	case !slices.ContainsFunc(rows, func(row *lifecycle.Confirmation) bool { return row.Reported().Probe != nil }):
		return "give its agent a probe: docs/guides/verifiers.md; if none exists for it, chancery consumer register " + c.Name + " --replace ... --no-probe"
	case slices.ContainsFunc(c.Keys, func(id lifecycle.KeyID) bool { return signsCertificates(p.View.Key(id)) }):
		return p.testIdentityHint(c)
	}
	return "wait for the next rotation of its key, which tests it, and check its probe: chancery consumer show " + c.Name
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

// ReportText describes the result of a machine's probe. It returns "" if there is none.
func ReportText(r lifecycle.VerifierReport) string {
	switch {
	case len(r.Endpoints) == 1:
		return EndpointText(r.Endpoints[0])
	case len(r.Endpoints) == 0 || hasFault(r.Probe):
		return ProbeText(r.Probe)
	}
	rejecting := 0
	for _, e := range r.Endpoints {
		if e.Result.HasRejected {
			rejecting++
		}
	}
	return fmt.Sprintf("%d of %d endpoints have rejected something revoked, and none has failed", rejecting, len(r.Endpoints))
}

func hasFault(p *lifecycle.ProbeResult) bool {
	return p.Failed() || len(p.RefusedKeys)+len(p.Withdrawn) > 0
}

// EndpointFails reports whether EndpointText describes a fault.
func EndpointFails(e lifecycle.ProbedEndpoint) bool { return e.IsRemoved() || hasFault(&e.Result) }

// EndpointText describes the result of probing one endpoint.
func EndpointText(e lifecycle.ProbedEndpoint) string {
	isRepeated := func(s lifecycle.ProbedSample) bool { return s.MissingSince == 0 }
	switch {
	case e.IsRemoved():
		return "accepted a revoked key or certificate, and is no longer probed"
	case len(e.Result.Accepted) > 0:
		return "accepted a revoked key or certificate"
	case hasFault(&e.Result):
		return ProbeText(&e.Result)
	case !e.HasControl:
		return "no result: the probe has not finished, or has no valid key or certificate to compare with"
	case len(e.Result.Rejected) > 0 && !slices.ContainsFunc(e.Result.Rejected, isRepeated):
		return "accepts what is valid; the revoked certificates that it rejected are no longer available"
	case e.Result.HasRejected:
		return "accepts what is valid, and rejected what is revoked"
	}
	return "accepts what is valid; nothing revoked has been tested yet"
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
