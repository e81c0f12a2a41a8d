package consumercmd

import (
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func (w *world) anyListener(is func(*listener) bool) bool {
	return slices.ContainsFunc(w.listeners, is)
}

func (w *world) isSeenAccepting(c *credential) bool {
	return w.anyListener(func(l *listener) bool { return l.isSeenAccepting(c) })
}

func (w *world) hasNotice(code health.Code) bool {
	notices := health.Cluster{View: w.log.View(), Now: w.log.Clock().At()}.ProbeNotices()
	return slices.ContainsFunc(notices, func(f health.Finding) bool { return f.Code == code })
}

func (w *world) requireNotice(code health.Code) {
	w.seen[string(code)]++
	if !w.hasNotice(code) {
		w.broken("notice", "status lacks %s", code)
	}
}

// machine returns the machine's state for a revoked credential. It reads a report once for each log entry
// and time.
func (w *world) machine(c *credential) wire.Verifier {
	if now := (moment{w.log.View().Position().Index, time.Now()}); now != w.reportsAt {
		w.reportsAt, w.reports = now, map[*credential]wire.Verifier{}
	}
	if _, known := w.reports[c]; !known {
		report := w.subject.report(c)
		if len(report) != 1 || len(report[0].Verifiers) != 1 {
			w.broken("listed", "the report on %s is %+v", c.name, report)
		}
		w.reports[c] = report[0].Verifiers[0]
	}
	return w.reports[c]
}

type moment struct {
	index uint64
	at    time.Time
}

// eachReport calls check with the machine's state for each revoked credential.
func (w *world) eachReport(check func(*credential, wire.Verifier)) {
	for _, c := range w.watched {
		if c.isRevoked() {
			check(c, w.machine(c))
		}
	}
}

func (w *world) checkReports() {
	acceptedForgery := w.anyListener(func(l *listener) bool { return l.acceptedForgery })
	w.eachReport(func(c *credential, m wire.Verifier) {
		w.seen[string(m.State)]++
		isSafe := m.State == lifecycle.VerifierLoaded || m.State == lifecycle.VerifierTested
		switch {
		case w.isSeenAccepting(c) && m.State != lifecycle.VerifierTrusts:
			w.broken("accepted-trusts", "the service accepted %s and still does, but is %s: %s", c.name, m.State, m.Detail)
		case acceptedForgery && isSafe:
			w.broken("forgery", "the service accepts forgeries, but is %s for %s", m.State, c.name)
		case m.State == lifecycle.VerifierSilent && w.faults == 0 && !w.ranAt.Before(c.revokedSince()):
			w.broken("silent-cause", "the service never accepted anything invalid, but is silent for %s: %s", c.name, m.Detail)
		case m.State == lifecycle.VerifierTested:
			w.checkTested(c, m)
		case m.Detail == "":
			w.broken("reason", "the machine is %s for %s, without a reason", m.State, c.name)
		}
	})
}

// checkTested requires that a probe met every listener at its reported time, and that this rejected the
// credential then.
func (w *world) checkTested(c *credential, m wire.Verifier) {
	if c.server && !w.clientsOnly {
		w.broken("tested-server", "%s is tested, but no probe has offered it to a client", c.name)
	}
	omitsResumption := c.ca != nil && (!w.logsIn || w.format < resumptionFormat)
	if strings.Contains(m.Detail, "resumption was not tested") != omitsResumption {
		w.broken("tested-omission", "%s is tested with the detail %q", c.name, m.Detail)
	}
	for _, l := range w.listeners {
		at := m.TestedAt.Time()
		if n := slices.IndexFunc(m.EndpointList(), func(e wire.VerifierEndpoint) bool { return e.Target == l.url }); n >= 0 {
			at = m.EndpointList()[n].TestedAt.Time()
		} else {
			w.broken("tested-target", "%s is tested, but the report does not name %s", c.name, l.url)
		}
		met := slices.DeleteFunc(slices.Clone(l.probed), func(o observation) bool { return o.at.Sub(at).Abs() >= 10*time.Second })
		rejecting := slices.IndexFunc(met, func(o observation) bool { return !o.service.acceptsAt(c, o.at) })
		switch {
		case len(met) == 0:
			w.broken("tested-time", "%s was tested at %s, when no probe reached %s", c.name, at, l.url)
		case at.Before(c.revokedSince().Add(-10 * time.Second)):
			w.broken("tested-early", "%s was tested before its revocation", c.name)
		case rejecting < 0:
			w.broken("tested-rejects", "%s is tested, but %s accepted it at that time", c.name, l.url)
		case c.ca != nil && !met[rejecting].service.lists(c):
			w.broken("tested-cause", "%s is tested, but %s refused it only for its name", c.name, l.url)
		case met[rejecting].service.resumes():
			w.seen["tested although it resumes"]++
		case met[rejecting].service.behavior == usesOnlyOCSP:
			w.seen["tested with OCSP"]++
		}
	}
}

// checkNotices runs after a whole probe has reached a listener.
func (w *world) checkNotices(l *listener) {
	behavior := l.service.behavior
	keepsWithdrawn := slices.ContainsFunc(w.watched, func(c *credential) bool { return c.withdrawn && !c.revoked && l.accepts(c) })
	switch {
	case behavior == rejectsEverything || behavior == acceptsForgeries || w.cannotTell():
		w.requireNotice("probe_failing")
	case keepsWithdrawn && !w.identical401s: // no JWT of a withdrawn key is unexpired
		w.requireNotice("withdrawn_key_accepted")
	}
	w.eachReport(func(c *credential, m wire.Verifier) {
		if m.State == lifecycle.VerifierTested && l.accepts(c) && !w.identical401s && !w.hasNotice("probe_failing") {
			w.broken("tested-outdated", "%s accepts %s after an hourly probe, and is tested without a notice", l.url, c.name)
		}
	})
}

// checkUnrefutedAcceptances is for a service with identical 401s, whose accepted JWTs have expired. No probe
// can then show that it was repaired, so its alarm must remain.
func (w *world) checkUnrefutedAcceptances() {
	w.checkReports()
	w.checkViews()
	w.eachReport(func(c *credential, m wire.Verifier) {
		if m.State != lifecycle.VerifierTrusts && w.anyListener(func(l *listener) bool { return l.accepted[c] }) {
			w.broken("unrefuted", "the service was last seen to accept %s, but is %s", c.name, m.State)
		}
	})
}

func (w *world) checkNoAlarm() {
	w.eachReport(func(c *credential, m wire.Verifier) {
		if m.State != lifecycle.VerifierLoaded && m.State != lifecycle.VerifierTested {
			w.broken("no-alarm", "a correct service is %s for %s: %s", m.State, c.name, m.Detail)
		}
	})
	shown := must(w.follower.Client.Consumer(w.t.Context(), modelConsumer))
	if shown.Keys[0].FailedProbes > 0 || w.hasNotice("probe_failing") != w.cannotTell() || w.hasNotice("withdrawn_key_accepted") {
		w.broken("no-alarm", "a correct service has a failed probe or a wrong notice: %+v", shown.Keys)
	}
}
