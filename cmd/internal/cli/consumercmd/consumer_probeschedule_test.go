package consumercmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/probe"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var (
	leaked     = wire.SampleID{KID: "old"}
	rejectsOld = wire.ProbeReport{Rejected: []wire.SampleID{leaked}, Controls: []string{"new"}}
	acceptsOld = wire.ProbeReport{Accepted: []wire.SampleID{leaked}, Controls: []string{"new"}}
)

type roundFunc func(context.Context, *wire.Samples, probe.Hooks) wire.ProbeReport

// A scriptedProber is one of a testAgent's endpoints.
type scriptedProber struct {
	*testAgent
	target string
	round  roundFunc
}

func (p *scriptedProber) Target() string { return p.target }

func (p *scriptedProber) Probe(ctx context.Context, s *wire.Samples, hooks probe.Hooks) wire.EndpointReport {
	p.locked(func() { p.probes++ })
	return wire.EndpointReport{Target: p.target, Result: p.round(ctx, s, hooks)}
}

func takes(d time.Duration, result wire.ProbeReport) roundFunc {
	return func(ctx context.Context, _ *wire.Samples, _ probe.Hooks) wire.ProbeReport {
		sleepUntil(ctx, time.Now().Add(d))
		return result
	}
}

// newProbingAgent returns an agent with an endpoint for each round function. It does not run yet.
func newProbingAgent(t *testing.T, purpose lifecycle.Purpose, rounds ...roundFunc) *testAgent {
	a := newTestAgent(t)
	a.samples = wire.Samples{Purpose: purpose, Digest: "1",
		Samples: []wire.Sample{{SampleID: leaked}}, Controls: []wire.Sample{{SampleID: wire.SampleID{KID: "new"}}}}
	var probers []sampleProber
	for n, round := range rounds {
		probers = append(probers, &scriptedProber{a, fmt.Sprint("service ", n), round})
	}
	a.reporter.probes = newProbeSchedule(probers...)
	return a
}

func (a *testAgent) probeCount() (n int) {
	a.locked(func() { n = a.probes })
	return n
}

// reportsAfter waits, and returns the reports since its last call.
func (a *testAgent) reportsAfter(d time.Duration) (reports []wire.ConfirmTrustSet) {
	time.Sleep(d)
	a.locked(func() { reports, a.reports = a.reports, nil })
	return reports
}

func TestSlowProbeDoesNotDelayTheFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newProbingAgent(t, lifecycle.ForToken, takes(time.Minute, rejectsOld))
		go a.reporter.run(t.Context())
		for version := range uint64(2) {
			a.mustInstall(version)
			got := a.after(probeWait+2*time.Second, 2*int(version)+1)
			if *got.KRLVersion != version || !isPending(got.Probe) || len(got.Probe.Endpoints[0].Result.Controls) > 0 {
				t.Fatalf("got %+v, want the new files without a result", got.Probe)
			}
			if got := a.after(time.Minute, 2*int(version)+2); isPending(got.Probe) || len(got.Probe.Rejected) != 1 {
				t.Fatalf("got %+v, want the result", got.Probe)
			}
		}
	})
}

func TestFiftyEndpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rounds := slices.Repeat([]roundFunc{takes(time.Second, rejectsOld)}, 48)
		a := newProbingAgent(t, lifecycle.ForCertificate, append(rounds, takes(10*time.Minute, rejectsOld), takes(0, wire.ProbeReport{Inconclusive: "down"}))...)
		a.files.out = ""
		go a.reporter.run(t.Context())
		got := a.after(probeWait+2*time.Second, 1).Probe
		tested := slices.DeleteFunc(slices.Clone(got.Endpoints), func(e wire.EndpointReport) bool { return len(e.Result.Rejected) == 0 })
		if len(tested) != 48 || !got.Endpoints[48].Pending || got.Inconclusive != "service 49: down" || len(got.Rejected) > 0 {
			t.Errorf("got %+v", got)
		}
		if isPending(a.after(20*time.Minute, 2).Probe) || a.probeCount() > 50+15 {
			t.Errorf("%d rounds, but only the failed endpoint needs a retry", a.probeCount())
		}
	})
}

func TestPausedProbe(t *testing.T) {
	for name, pause := range map[string]func(*wire.Samples){
		"no active version": func(s *wire.Samples) { s.Paused = "no active version" },
		"no control":        func(s *wire.Samples) { s.Controls = nil },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newProbingAgent(t, lifecycle.ForToken, takes(0, rejectsOld))
				active := a.samples
				pause(&a.samples)
				go a.reporter.run(t.Context())
				a.mustInstall(1)
				if got := a.after(1500*time.Millisecond, 1).Probe; a.probeCount() > 0 || !passed(got) || !isPending(got) {
					t.Fatalf("got %+v after %d rounds", got, a.probeCount())
				}
				a.locked(func() { a.samples = active })
				if got := a.after(2*time.Second, 2).Probe; len(got.Rejected) != 1 {
					t.Errorf("got %+v after the pause", got)
				}
			})
		})
	}
}

// The activation of the next version waits for this consumer, which has no other proof.
func TestPausedProbeWithoutFilesOffersControls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newProbingAgent(t, lifecycle.ForToken, func(_ context.Context, s *wire.Samples, _ probe.Hooks) wire.ProbeReport {
			if len(s.Samples)+len(s.Withdrawn) > 0 {
				t.Errorf("a round with %+v", s)
			}
			return wire.ProbeReport{Controls: []string{"new"}}
		})
		a.files.out, a.samples.Paused, a.samples.Withdrawn = "", "no active version", a.samples.Samples
		go a.reporter.run(t.Context())
		if got := a.after(time.Second, 1).Probe; len(got.Controls) != 1 {
			t.Errorf("got %+v", got)
		}
	})
}

func TestReplacementStopsARound(t *testing.T) {
	for name, checksSamples := range map[string]bool{"by the samples": true, "by the trust set": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newProbingAgent(t, lifecycle.ForToken, func(ctx context.Context, _ *wire.Samples, hooks probe.Hooks) wire.ProbeReport {
					if sleepUntil(ctx, time.Now().Add(8*time.Second)) && (!checksSamples || hooks.BeforeUnknownKID(ctx) == nil) {
						t.Error("a revoked kid was sent while the JWKS was empty")
					}
					return wire.ProbeReport{Inconclusive: "canceled"}
				})
				a.encode = encodeJWKS
				a.poll("a")
				go a.reporter.run(t.Context())
				time.Sleep(8*time.Second - time.Microsecond)
				a.locked(func() { a.samples.Paused = "no active version" })
				if !checksSamples {
					a.poll("b")
				}
				for _, report := range a.reportsAfter(time.Minute) {
					if !isPending(report.Probe) || !passed(report.Probe) {
						t.Errorf("the canceled round was reported: %+v", report.Probe)
					}
				}
			})
		})
	}
}

func TestAcceptanceAfterAReload(t *testing.T) {
	for reloadTakes, want := range map[time.Duration]bool{6 * time.Second: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			a := newProbingAgent(t, lifecycle.ForCertificate, func(context.Context, *wire.Samples, probe.Hooks) wire.ProbeReport {
				if time.Since(began) < reloadTakes {
					return acceptsOld
				}
				return rejectsOld
			})
			go a.reporter.run(t.Context())
			a.mustInstall(1)
			if got := a.after(reloadGrace+time.Second, 1).Probe; passed(got) != want || isPending(got) {
				t.Errorf("the reload takes %s: got %+v", reloadTakes, got)
			}
		})
	}
}

func TestSlowRoundReportsAcceptancesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spare := wire.SampleID{KID: "new", Serial: "01"}
		a := newProbingAgent(t, lifecycle.ForSSH, func(ctx context.Context, s *wire.Samples, hooks probe.Hooks) wire.ProbeReport {
			if s.Digest == "2" {
				hooks.Progress(wire.EndpointReport{Pending: true, Result: wire.ProbeReport{Accepted: acceptsOld.Accepted}, AcceptedControls: []wire.SampleID{spare}})
				sleepUntil(ctx, time.Now().Add(time.Hour))
			}
			return rejectsOld
		})
		a.reporter.every, a.samples.TestIdentity = time.Hour, "chancery-probe"
		go a.reporter.run(t.Context())
		a.mustInstall(1)
		a.after(time.Minute, 1)
		a.locked(func() { a.samples.Digest = "2" })
		if got := a.after(testPollInterval+probeWait+time.Second, 2).Probe; len(got.Accepted) != 1 || len(got.Endpoints[0].AcceptedControls) != 1 {
			t.Errorf("got %+v", got)
		}
	})
}

func TestSlowProbeDuringContinuousRevocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		test := wire.SampleID{KID: "new", Serial: "01"}
		a := newProbingAgent(t, lifecycle.ForSSH, takes(time.Minute, wire.ProbeReport{Accepted: []wire.SampleID{leaked, test}}))
		a.files.reload, a.samples.Samples = nil, append(a.samples.Samples, wire.Sample{SampleID: test, Test: true})
		go a.reporter.run(t.Context())
		for version := range uint64(20) {
			a.mustInstall(version)
			time.Sleep(7 * time.Second)
		}
		reports := a.reportsAfter(0)
		n := slices.IndexFunc(reports, func(r wire.ConfirmTrustSet) bool { return !isPending(r.Probe) })
		if n < 0 || !slices.Equal(reports[n].Probe.Accepted, []wire.SampleID{leaked}) {
			t.Errorf("none of %d reports has a result, or it has the test certificate for a newer list", len(reports))
		}
	})
}

func TestNewTestCertificateInterruptsASlowRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newProbingAgent(t, lifecycle.ForCertificate, takes(10*time.Minute, rejectsOld))
		a.files.reload, a.samples.TestIdentity = nil, "probe"
		go a.reporter.run(t.Context())
		for version := range uint64(maxAbandoned + 3) {
			a.mustInstall(version)
			time.Sleep(7 * time.Second)
		}
		before := a.probeCount()
		if before != maxAbandoned+1 {
			t.Fatalf("%d rounds before the first test certificate, want %d", before, maxAbandoned+1)
		}
		for n := 1; n <= maxAbandonedForTests; n++ {
			a.locked(func() {
				a.samples.Digest = fmt.Sprint("test ", n)
				a.samples.Controls = append(slices.Clone(a.samples.Controls), wire.Sample{SampleID: wire.SampleID{KID: "new", Serial: fmt.Sprint(n)}, Test: true})
			})
			time.Sleep(2 * testPollInterval)
			if got, want := a.probeCount(), min(before+n, maxAbandonedForTests+1); got != want {
				t.Errorf("%d rounds after %d test certificates, want %d", got, n, want)
			}
		}
	})
}

func TestWhichEndpointsDelayARotation(t *testing.T) {
	down := wire.EndpointReport{Result: wire.ProbeReport{Inconclusive: "down"}}
	for name, c := range map[string]struct {
		other  wire.EndpointReport
		paused string
		proven []string
	}{
		"inconclusive":    {down, "", []string{"new", "old"}},
		"has the key":     {wire.EndpointReport{Result: wire.ProbeReport{Controls: []string{"new", "old"}}}, "", []string{"new", "old"}},
		"lacks the key":   {wire.EndpointReport{Result: wire.ProbeReport{Controls: []string{"old"}}}, "", []string{"old"}},
		"no verdict":      {wire.EndpointReport{Result: wire.ProbeReport{Controls: []string{"old"}, Details: &wire.ProbeDetails{}}}, "", []string{"new", "old"}},
		"refuses the key": {wire.EndpointReport{Result: wire.ProbeReport{Controls: []string{"old"}, Details: &wire.ProbeDetails{RefusedKeys: []string{"new"}}}}, "", []string{"old"}},
		"no control":      {wire.EndpointReport{Result: wire.ProbeReport{Controls: []string{"new"}, Details: &wire.ProbeDetails{}}}, "", []string{"new"}},
		"running":         {wire.EndpointReport{Pending: true}, "", nil},
		"paused":          {wire.EndpointReport{Pending: true}, "no active version", []string{"new", "old"}},
	} {
		reports := []wire.EndpointReport{down, c.other}
		samples := &wire.Samples{Paused: c.paused, TestIdentity: "chancery-probe", Controls: []wire.Sample{{SampleID: wire.SampleID{KID: "new"}}}}
		p := &probeSchedule{hasKeyControls: true, reports: reports, ended: make([]time.Time, 2), result: probe.Combine(reports), samples: samples}
		p.result.Endpoints = reports
		req := &wire.ConfirmTrustSet{Challenge: "c", Verified: map[string][]int{"old": {1}, "new": {1}}}
		p.complete(req)
		if got := slices.Sorted(maps.Keys(req.Verified)); !slices.Equal(got, c.proven) {
			t.Errorf("%s: proves %q", name, got)
		}
	}
}

func TestAcceptedTestTokenIsRetriedEveryMinute(t *testing.T) {
	for identity, wantFrequent := range map[string]bool{"": false, "chancery-probe": true} {
		synctest.Test(t, func(t *testing.T) {
			a := newProbingAgent(t, lifecycle.ForToken, takes(0, acceptsOld))
			a.files.out, a.samples.TestIdentity = "", identity
			go a.reporter.run(t.Context())
			time.Sleep(time.Hour)
			if n := a.probeCount(); (n >= 60) != wantFrequent {
				t.Errorf("%d rounds in an hour with the test identity %q", n, identity)
			}
		})
	}
}

func TestProbeOfATestIdentityIsDescribedWithoutSamples(t *testing.T) {
	for _, p := range []*wire.ProbeReport{{}, {Controls: []string{"k"}}} {
		for _, hasTestIdentity := range []bool{false, true} {
			text := describeProbe(p, hasTestIdentity)
			if (strings.Contains(text, "sample") || strings.Contains(text, "control")) == hasTestIdentity {
				t.Errorf("with a test identity: %t: got %q", hasTestIdentity, text)
			}
		}
	}
}
