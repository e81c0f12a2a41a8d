package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (f *fixture) leak(version uint64) {
	f.Helper()
	f.pass(lifecycle.Second)
	f.ok(&command.Revoke{Key: ci, Versions: []uint64{version}, Reason: lifecycle.KeyCompromise})
}

// wantVerifiers checks the machines for the revocation of version 1, each as "instance=state", and
// that Holdouts agrees with them.
func (f *fixture) wantVerifiers(want string) {
	f.Helper()
	v := f.l.View()
	revoked := v.RevokedVersions(ci, []uint64{1})
	var got []string
	for _, m := range v.Verifiers(revoked, f.now()) {
		got = append(got, m.Instance+"="+string(m.State))
	}
	if strings.Join(got, " ") != want {
		f.Errorf("verifiers = %q, want %q", got, want)
	}
	blocks := strings.Contains(want, "=trusts") || strings.Contains(want, "=silent")
	if h := v.Holdouts(revoked, f.now()); blocks != (len(h) > 0) {
		f.Errorf("holdouts = %+v for %q", h, want)
	}
}

func (f *fixture) probes(instance string, files lifecycle.VerifierFiles, kids []string, p lifecycle.ProbeResult) {
	f.Helper()
	c := confirming(eu, kids, kids, instance)
	c.Items[0].Report = &lifecycle.VerifierReport{Files: files, Probe: &p}
	f.says(c)
}

func samplesOf(kids []string) (out []lifecycle.ProbedSample) {
	for _, kid := range kids {
		out = append(out, lifecycle.ProbedSample{KID: kid})
	}
	return out
}

func TestSilenceDoesNotConfirm(t *testing.T) {
	f := consumers(t)
	f.says(confirming(eu, f.kids(1), nil, "a", "b", "c"))
	f.says(confirming(eu, nil, nil, "d")) // it may load the key at any time
	f.leak(1)
	f.wantVerifiers("a=trusts b=trusts c=trusts d=silent")
	f.pass(lifecycle.Day)
	f.says(confirming(eu, nil, nil, "a", "b"))
	f.wantVerifiers("a=loaded b=loaded c=silent d=silent")
	f.holds(lifecycle.GateWithdraw, 1) // a rotation does not wait for them

	f.no(state.ConsumerNotFound, &command.RetireConsumer{Name: eu, Instance: "e"})
	f.ok(&command.RetireConsumer{Name: eu, Instance: "c"})
	f.ok(&command.RetireConsumer{Name: eu, Instance: "d"})
	f.pass(lifecycle.Day)
	f.wantVerifiers("a=loaded b=loaded c=excused d=excused")
	f.says(confirming(eu, f.kids(1), nil, "c"))
	f.wantVerifiers("a=loaded b=loaded c=trusts d=excused")
	f.ok(&command.RetireConsumer{Name: eu})
	f.wantVerifiers("a=loaded b=loaded c=excused d=excused")
}

func TestEphemeralMachinesAreExcusedButExpected(t *testing.T) {
	f, pods := newFixture(t).active(1), verifier(eu, lifecycle.Required, 1, ci)
	pods.Ephemeral = true
	f.ok(f.registering(pods))
	f.says(confirming(eu, f.kids(1), nil, "old"))
	f.pass(lifecycle.Day)
	f.says(confirming(eu, f.kids(1), nil, "a"))
	f.leak(1)
	f.wantVerifiers("a=trusts")
	f.pass(lifecycle.Day)
	f.wantVerifiers("a=excused =silent")
	f.says(confirming(eu, nil, nil, "b"))
	f.wantVerifiers("a=excused b=loaded")
}

func TestEvictionDoesNotHideAMachine(t *testing.T) {
	f := consumers(t)
	f.says(confirming(eu, f.kids(1), nil, "stale"))
	f.leak(1)
	most := f.l.View().Consumer(eu).MaxInstances()
	for n := range most + 2 {
		f.says(confirming(eu, nil, nil, fmt.Sprintf("pod-%03d", n)))
	}
	want := ""
	for n := 2; n < most+2; n++ {
		want += fmt.Sprintf(" pod-%03d=loaded", n)
	}
	f.wantVerifiers("evicted-machines=silent" + want)
	v := f.l.View()
	if m := v.Verifiers(v.RevokedVersions(ci, []uint64{1}), f.now())[0]; !strings.Contains(m.Detail, "--expect") {
		t.Errorf("detail = %q", m.Detail)
	}
	f.ok(&command.RetireConsumer{Name: eu, Instance: "evicted-machines"})
	f.wantVerifiers("evicted-machines=excused" + want)
}

func TestEvictedPodCountsUntilItsReportExpires(t *testing.T) {
	f, pods := newFixture(t).active(1), verifier(eu, lifecycle.Required, 1, ci)
	pods.Ephemeral = true
	f.ok(f.registering(pods))
	f.says(confirming(eu, f.kids(1), nil, "stale"))
	f.leak(1)
	for hour := range 49 {
		var names []string
		for n := range f.l.View().Consumer(eu).MaxInstances() {
			names = append(names, fmt.Sprintf("pod-%d-%d", hour, n))
		}
		f.says(confirming(eu, nil, nil, names...))
		v := f.l.View()
		if waits := len(v.Holdouts(v.RevokedVersions(ci, []uint64{1}), f.now())) > 0; hour < 24 && !waits || hour == 48 && waits {
			t.Errorf("after %d hours: waits = %t", hour, waits)
		}
		f.pass(lifecycle.Hour)
	}
}

func TestProbeStates(t *testing.T) {
	base := consumers(t)
	old := base.kids(1)
	all, one := samplesOf(old), samplesOf(old[:1])
	base.leak(1)
	base.says(confirming(eu, nil, nil, "b"))
	for _, c := range []struct {
		files lifecycle.VerifierFiles
		kids  []string
		probe lifecycle.ProbeResult
		want  string
	}{
		{lifecycle.KeyFiles, nil, lifecycle.ProbeResult{Rejected: all}, "tested"},
		{lifecycle.NoFiles, nil, lifecycle.ProbeResult{Rejected: all}, "tested"},
		{lifecycle.KeyFiles, nil, lifecycle.ProbeResult{Rejected: one}, "loaded"},
		{lifecycle.NoFiles, nil, lifecycle.ProbeResult{Rejected: one}, "silent"},
		{lifecycle.KeyFiles, old, lifecycle.ProbeResult{Rejected: all}, "trusts"},
		{lifecycle.KeyFiles, nil, lifecycle.ProbeResult{Accepted: one, Rejected: all[1:]}, "trusts"},
		{lifecycle.KeyFiles, nil, lifecycle.ProbeResult{Accepted: samplesOf([]string{fakeKID})}, "silent"},
		{lifecycle.KeyFiles, nil, lifecycle.ProbeResult{Inconclusive: "timeout", Rejected: all}, "silent"},
	} {
		base.probes("a", c.files, c.kids, c.probe)
		base.wantVerifiers("a=" + c.want + " b=loaded")
	}
}

func TestProbeWithoutFilesDoesNotShortenTheVerifyWindow(t *testing.T) {
	f := consumers(t).published(2)
	for _, instance := range []string{"a", "b"} {
		f.probes(instance, lifecycle.NoFiles, f.kids(2), lifecycle.ProbeResult{})
	}
	f.holds(lifecycle.GateActivate, 2)
	f.holds(lifecycle.GateWithdraw, 1, eu+" 0/2")
}

func TestDroppedIsRecordedOncePerState(t *testing.T) {
	f := consumers(t)
	f.says(confirming(eu, f.kids(1), nil, "a"))
	f.leak(1)
	rejects := lifecycle.ProbeResult{Rejected: samplesOf(f.kids(1))}
	for n, step := range []struct {
		do      func()
		dropped bool
	}{
		{func() { f.says(confirming(eu, nil, nil, "a")) }, false},
		{func() { f.says(confirming(eu, nil, nil, "b")) }, true},
		{func() { f.says(confirming(eu, nil, nil, "a", "b", "c")) }, false},
		{func() {
			f.probes("a", lifecycle.KeyFiles, nil, rejects)
			f.probes("b", lifecycle.KeyFiles, nil, rejects)
		}, false},
		{func() { f.probes("c", lifecycle.KeyFiles, nil, rejects) }, true},
	} {
		size := f.l.View().Position().LogSize
		step.do()
		if kinds := f.leafKinds(size); slices.Contains(kinds, state.EventConsumerDropped) != step.dropped {
			t.Errorf("step %d: events %q", n, kinds)
		}
	}
}

func TestExcusingMachinesNeedsApproval(t *testing.T) {
	f, record := governed(t), verifier(eu, lifecycle.Required, 1, ci)
	f.okApproved(f.registering(record))
	f.says(confirming(eu, nil, nil, "a"))
	record.Ephemeral = true
	f.no(state.ApprovalRequired, &command.UpdateConsumer{Consumer: record})
	f.no(state.ApprovalRequired, &command.RetireConsumer{Name: eu, Instance: "a"})
}

func TestRefusedKeyLosesItsProof(t *testing.T) {
	f := consumers(t).published(2)
	f.says(confirming(eu, f.kids(2), f.kids(2), "a", "b"))
	f.holds(lifecycle.GateActivate, 2)
	f.probes("a", lifecycle.KeyFiles, f.kids(2), lifecycle.ProbeResult{RefusedKeys: f.kids(2)[:1]})
	f.holds(lifecycle.GateActivate, 2, eu+" 1/2")
	f.probes("a", lifecycle.KeyFiles, f.kids(2), lifecycle.ProbeResult{Inconclusive: "timeout"})
	f.holds(lifecycle.GateActivate, 2)
}

func TestExposuresCannotFloodTheLog(t *testing.T) {
	f := consumers(t)
	f.leak(1)
	accepts, rejects := lifecycle.ProbeResult{Accepted: samplesOf(f.kids(1))}, lifecycle.ProbeResult{Rejected: samplesOf(f.kids(1))}
	want := func(when string, exposed, ended int) {
		t.Helper()
		got := map[string]int{}
		for _, kind := range f.leafKinds(0) {
			got[kind]++
		}
		if got[state.EventConsumerExposed] != exposed || got[state.EventConsumerExposureEnded] != ended {
			t.Errorf("%s: events %v, want %d exposures and %d ends", when, got, exposed, ended)
		}
	}
	for range 10 {
		f.probes("a", lifecycle.KeyFiles, nil, rejects)
		f.probes("a", lifecycle.KeyFiles, nil, accepts)
	}
	want("a flapping machine", 6, 6)
	for range 2 {
		f.pass(lifecycle.Hour)
		f.probes("a", lifecycle.KeyFiles, nil, accepts)
		want("a lasting exposure", 7, 6)
	}
	for _, result := range []lifecycle.ProbeResult{accepts, rejects} {
		for n := range 30 {
			f.probes(fmt.Sprint("pod-", n), lifecycle.KeyFiles, nil, result)
		}
	}
	want("a fleet", 27, 26)
	err := f.l.View().Leaves(0, func(_ uint64, l *state.Leaf, _ []byte) bool {
		if l.Kind == state.EventConsumerExposed && !strings.Contains(l.Detail, f.kids(1)[0]) {
			t.Errorf("the event lacks the key: %q", l.Detail)
		}
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
}
