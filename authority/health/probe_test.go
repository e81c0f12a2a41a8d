package health_test

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// testedEdge reports that a service has rejected a certificate that is valid for 12 hours, and then lets
// time pass. If isMissing is set, its last round has not repeated that.
func testedEdge(isMissing bool, age time.Duration) func(*world) {
	return func(w *world) {
		e := newEdge(w, "corp", lifecycle.Required)
		serial := e.revoke(lifecycle.KeyCompromise)
		rejected := lifecycle.ProbedSample{KID: e.kid, Index: e.View().Position().Index, Serial: serial.String(), At: e.Clock().At()}
		if isMissing {
			rejected.MissingSince = e.Clock().At()
		}
		report := e.currentCRL()
		report.Probe = &lifecycle.ProbeResult{HasRejected: true}
		report.Endpoints = []lifecycle.ProbedEndpoint{{Target: "tls://web-1:443", HasControl: true,
			Result: lifecycle.ProbeResult{HasRejected: true, Rejected: []lifecycle.ProbedSample{rejected}}}}
		e.report(report)
		w.pass(age)
	}
}

func TestLostSampleBeforeAnUntestedRevocation(t *testing.T) {
	w := newWorld(t)
	testedEdge(true, 0)(w)
	w.pki.Revoke(w.pki.IssueClient(0, "later.test").Serial(), lifecycle.Superseded)
	notices := health.Cluster{View: w.View(), Now: w.Clock().At()}.ProbeNotices()
	if len(notices) != 1 || notices[0].Code != "consumer_test_outdated" {
		t.Errorf("got %+v, want consumer_test_outdated", notices)
	}
}

// unprobed reports only files, for a consumer that is registered with or without --no-probe.
func unprobed(noProbe bool) func(*world) {
	return func(w *world) {
		w.do(&command.RegisterConsumer{
			Consumer:  command.ConsumerRecord{Name: "edge", Owner: "o", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{"corp"}, Lifetime: lifecycle.Day, NoProbe: noProbe},
			Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: w.Clock().At().Add(lifecycle.Day)}})
		e := &edge{world: w, key: "corp", kid: w.pki.Corp[0].KID}
		e.reload()
	}
}

func TestEndpointText(t *testing.T) {
	type result = lifecycle.ProbeResult
	one, missing := []lifecycle.ProbedSample{{KID: "k"}}, []lifecycle.ProbedSample{{KID: "k", Index: 1, MissingSince: 1}}
	for want, e := range map[string]lifecycle.ProbedEndpoint{
		"no longer probed":         {RemovedIndex: 1, Result: result{Accepted: one}},
		"accepted a revoked":       {HasControl: true, Result: result{Accepted: one, HasRejected: true}},
		"inconclusive: timeout":    {Result: result{Inconclusive: "timeout", Rejected: one, HasRejected: true}},
		"no result":                {Result: result{HasRejected: true}},
		"no longer available":      {HasControl: true, Result: result{Rejected: missing, HasRejected: true}},
		"rejected what is revoked": {HasControl: true, Result: result{Rejected: one, HasRejected: true}},
		"nothing revoked":          {HasControl: true},
	} {
		if got := health.EndpointText(e); !strings.Contains(got, want) {
			t.Errorf("%+v: got %q, want %q", e, got, want)
		}
	}
}

func TestRotationNamesTheProbe(t *testing.T) {
	w := newWorld(t)
	w.activeKey(0, 1, 2)
	w.registerConsumer(lifecycle.Required)
	w.do(&command.PrepareVersion{Key: "ci", Version: 2, Instances: w.intents("ci", 2)})
	w.bind("ci", 2, 0, 1, 2)
	w.do(&command.PublishVersion{Key: "ci", Version: 2})
	for want, result := range map[state.ProbeObstacle]lifecycle.ProbeResult{
		state.ProbeRefusesKey:   {RefusedKeys: []string{w.View().Instances("ci", 2)[0].KID}},
		state.ProbeInconclusive: {Inconclusive: "identical errors"},
		state.ProbeUndecided:    {},
	} {
		check := func(want state.ProbeObstacle) {
			t.Helper()
			if got := w.View().MissingConsumers("ci", lifecycle.GateActivate, 2, w.Clock().At()); len(got) != 1 || got[0].Probe != want {
				t.Errorf("got %+v, want %q", got, want)
			}
		}
		w.reportProbe(result) // as a released agent does
		check("")
		w.reportProbe(result, lifecycle.ProbedEndpoint{Target: "https://web-1/", Result: result})
		check(want)
	}
}
