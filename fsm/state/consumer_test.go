package state_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const eu = "deploy-eu"

func verifier(name string, class lifecycle.ConsumerClass, expect int, keys ...lifecycle.KeyID) command.ConsumerRecord {
	return command.ConsumerRecord{Name: name, Owner: "deploy", Contact: "deploy@example.com", Class: class, Expect: expect, Keys: keys, Lifetime: lifecycle.Day}
}

func secretHash(s string) []byte {
	sum := sha256.Sum256([]byte(s))
	return sum[:]
}

func (f *fixture) registering(r command.ConsumerRecord) *command.RegisterConsumer {
	return &command.RegisterConsumer{Consumer: r, Enrolment: command.Enrolment{Hash: secretHash("enrol " + r.Name), ExpiresAt: f.l.Clock().At().Add(lifecycle.Day)}}
}

func (f *fixture) enrolling(name, token string) *command.EnrolConsumer {
	return &command.EnrolConsumer{Consumer: name, Spent: secretHash("enrol " + name), TokenID: token, TokenHash: secretHash(token), ExpiresAt: f.l.Clock().At().Add(lifecycle.Day)}
}

// consumers is a fixture with ci active and a required consumer of two instances.
func consumers(t testing.TB) *fixture {
	f := newFixture(t).active(1)
	f.ok(f.registering(verifier(eu, lifecycle.Required, 2, ci)))
	return f
}

// kids of a version, ascending.
func (f *fixture) kids(versions ...uint64) (out []string) {
	for _, n := range versions {
		for _, i := range f.l.View().Instances(ci, n) {
			out = append(out, i.KID)
		}
	}
	slices.Sort(out)
	return out
}

func setOf(key lifecycle.KeyID, kids []string) command.LoadedSet {
	sum := sha256.Sum256([]byte(fmt.Sprint(kids)))
	return command.LoadedSet{Key: key, Digest: "sha256:" + hex.EncodeToString(sum[:]), KIDs: kids}
}

// confirming says that instances have loaded kids and proven some of them.
func confirming(consumer string, kids, proven []string, instances ...string) *command.RecordConfirmations {
	c := &command.RecordConfirmations{Sets: []command.LoadedSet{setOf(ci, kids)}}
	var places []uint64
	for i, kid := range kids {
		if slices.Contains(proven, kid) {
			places = append(places, uint64(i))
		}
	}
	for _, i := range instances {
		c.Items = append(c.Items, command.ConfirmationItem{Consumer: consumer, Instance: i, Proven: places})
	}
	return c
}

// says records confirmations that must be accepted one by one.
func (f *fixture) says(c *command.RecordConfirmations) {
	f.Helper()
	o := f.system(c)
	if !o.OK() || len(o.Groups) != len(c.Items) {
		f.Fatalf("outcome %+v", o)
	}
	for i, g := range o.Groups {
		if g.Code != "" {
			f.Errorf("confirmation %d: %s %s", i, g.Code, g.Detail)
		}
	}
}

func (f *fixture) now() lifecycle.Instant { return f.l.Clock().At() }

// holds asserts how many instances a gate still waits for; nil: it is open.
func (f *fixture) holds(gate lifecycle.Gate, version uint64, want ...string) []state.ConsumerStatus {
	f.Helper()
	var got []string
	out := f.l.View().MissingConsumers(ci, gate, version, f.now())
	for _, h := range out {
		got = append(got, fmt.Sprintf("%s %d/%d", h.Consumer.Name, h.Have, h.Expect))
	}
	if !slices.Equal(got, want) {
		f.Errorf("gate %s of version %d waits for %q, want %q", gate, version, got, want)
	}
	return out
}

func (f *fixture) leafKinds(from uint64) (kinds []string) {
	f.Helper()
	if err := f.l.View().Leaves(from, func(_ uint64, l *state.Leaf, _ []byte) bool { kinds = append(kinds, l.Kind); return true }); err != nil {
		f.Fatal(err)
	}
	return kinds
}

func TestConsumerIsRegisteredAndEnrolled(t *testing.T) {
	f := consumers(t)
	c := f.l.View().Consumer(eu)
	if c == nil || c.Created.By != "admin" || len(f.l.View().ConsumersOf(ci)) != 1 || len(f.l.View().Consumers()) != 1 {
		t.Fatalf("registered: %+v", c)
	}
	p := f.l.View().Principal(eu)
	if p == nil || p.Kind != lifecycle.Service || !slices.Equal(p.Grants, []lifecycle.Grant{{Role: lifecycle.ConsumerRole, Keys: "ci"}}) {
		t.Fatalf("its principal: %+v", p)
	}
	f.no(state.AlreadyExists, f.registering(verifier(eu, lifecycle.Required, 1, ci)))
	f.no(state.AlreadyExists, f.registering(verifier("admin", lifecycle.Required, 1, ci)))
	f.no(state.KeyNotFound, f.registering(verifier("other", lifecycle.Required, 1, "none")))
	late := f.registering(verifier("other", lifecycle.Required, 1, ci))
	late.Enrolment.ExpiresAt = f.now()
	f.no(state.TokenExpired, late)

	wrong := f.enrolling(eu, "token-0001")
	wrong.Spent = secretHash("guess")
	f.no(state.Denied, wrong)
	f.no(state.ConsumerNotFound, f.enrolling("other", "token-0001"))
	f.ok(f.enrolling(eu, "token-0001"))
	if tok := f.l.View().Token("token-0001"); tok == nil || tok.Principal != eu {
		t.Errorf("the token: %+v", tok)
	}
	f.no(state.TokenSpent, f.enrolling(eu, "token-0002")) // once
}

func TestEnrolmentExpires(t *testing.T) {
	f := consumers(t)
	f.pass(lifecycle.Day)
	f.no(state.TokenExpired, f.enrolling(eu, "token-0001"))
	again := &command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Required, 2, ci),
		Enrolment: &command.Enrolment{Hash: secretHash("enrol " + eu), ExpiresAt: f.now().Add(lifecycle.Day)}}
	f.ok(again)
	f.ok(f.enrolling(eu, "token-0001"))
}

// TestEnrolmentBuysOnlyTheRightToConfirm: whoever holds the secret must not come into
// roles that somebody gave the principal by hand, and nobody gives it any.
func TestEnrolmentBuysOnlyTheRightToConfirm(t *testing.T) {
	f := consumers(t)
	f.no(state.IllegalTransition, replace(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: eu, Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}}))
	f.ok(&command.RevokePrincipal{Name: eu})
	f.no(state.Denied, f.enrolling(eu, "token-0001"))
	if o := f.system(confirming(eu, f.kids(1), nil, "web-1")); o.Groups[0].Code != state.Denied {
		t.Errorf("a revoked principal confirms: %+v", o)
	}
}

func TestConsumerIsChangedAndRetired(t *testing.T) {
	f := consumers(t)
	f.ok(newKey("other", f.nodes...))
	f.ok(&command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Advisory, 3, "other")})
	v := f.l.View()
	if c := v.Consumer(eu); c.Class != lifecycle.Advisory || c.Expect != 3 || len(v.ConsumersOf(ci)) != 0 || len(v.ConsumersOf("other")) != 1 {
		t.Errorf("changed: %+v", c)
	}
	if g := v.Principal(eu).Grants; !slices.Equal(g, []lifecycle.Grant{{Role: lifecycle.ConsumerRole, Keys: "other"}}) {
		t.Errorf("its principal may %v", g)
	}
	f.no(state.ConsumerNotFound, &command.UpdateConsumer{Consumer: verifier("nobody", lifecycle.Advisory, 3, ci)})
	f.no(state.ConsumerNotFound, &command.RetireConsumer{Name: "nobody"})
	f.ok(f.enrolling(eu, "token-0001"))
	f.ok(&command.RetireConsumer{Name: eu, Comment: "closed"})
	v = f.l.View()
	if c := v.Consumer(eu); c.RetiredAt == 0 || c.RetiredBy != "admin" || len(v.ConsumersOf("other")) != 0 || v.Principal(eu).RevokedAt == 0 || v.Token("token-0001").RevokedAt == 0 {
		t.Errorf("retired: %+v", c)
	}
	f.no(state.IllegalTransition, &command.RetireConsumer{Name: eu})
	f.no(state.IllegalTransition, &command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Required, 2, ci)})
	f.no(state.AlreadyExists, f.registering(verifier(eu, lifecycle.Required, 2, ci)))
}

func TestGateActivate(t *testing.T) {
	f := consumers(t)
	old, all := f.kids(1), f.published(2).kids(1, 2)
	fresh := f.kids(2)
	f.holds(lifecycle.GateActivate, 2, eu+" 0/2")
	f.says(confirming(eu, old, old, "web-1", "web-2"))
	f.holds(lifecycle.GateActivate, 2, eu+" 0/2") // another trust set
	f.says(confirming(eu, all, nil, "web-1", "web-2"))
	f.holds(lifecycle.GateActivate, 2, eu+" 0/2") // nothing proven
	f.says(confirming(eu, all, fresh[:2], "web-1"))
	f.holds(lifecycle.GateActivate, 2, eu+" 0/2") // a kid short
	f.says(confirming(eu, all, fresh[2:], "web-1"))
	f.holds(lifecycle.GateActivate, 2, eu+" 1/2") // what was proven stays proven
	size := f.l.View().Position().LogSize
	f.says(confirming(eu, all, fresh, "web-2"))
	f.holds(lifecycle.GateActivate, 2)
	if kinds := f.leafKinds(size); !slices.Equal(kinds, []string{"consumer.confirmed"}) {
		t.Errorf("leaves %q", kinds)
	}
	size = f.l.View().Position().LogSize
	f.says(confirming(eu, all, nil, "web-1", "web-2"))
	if kinds := f.leafKinds(size); len(kinds) != 0 {
		t.Errorf("a renewal left %q", kinds)
	}
	if have, expect := f.l.View().ConfirmedBy(f.l.View().Consumer(eu), ci, setOf(ci, all).Digest, f.now()); have != 2 || expect != 2 {
		t.Errorf("confirmed by %d of %d", have, expect)
	}
	if have, _ := f.l.View().ConfirmedBy(f.l.View().Consumer(eu), ci, setOf(ci, old).Digest, f.now()); have != 0 {
		t.Errorf("%d still have the old one", have)
	}
	f.pass(lifecycle.Day) // confirmations live a day
	if h := f.holds(lifecycle.GateActivate, 2, eu+" 0/2"); len(h) == 1 && (!h[0].Lapsed || h[0].LastAt == 0) {
		t.Errorf("lapsed: %+v", h[0])
	}
}

// TestGateAsksNoProofThatNobodyCouldHave: a lost key pair and a quarantined node sign
// no canaries.
func TestGateAsksNoProofThatNobodyCouldHave(t *testing.T) {
	f := consumers(t).published(2)
	all, could := f.kids(1, 2), []string{f.instance(2, 0).KID}
	f.ok(report(f.nodes[1], 2, lifecycle.Lost))
	f.ok(&command.SetNodeStatus{ID: f.nodes[2], Status: lifecycle.Quarantined})
	f.says(confirming(eu, all, nil, "web-1", "web-2"))
	f.holds(lifecycle.GateActivate, 2, eu+" 0/2")
	f.says(confirming(eu, all, could, "web-1", "web-2"))
	f.holds(lifecycle.GateActivate, 2)
}

func TestGateWithdraw(t *testing.T) {
	f := consumers(t).published(2)
	f.ok(early(2))
	f.holds(lifecycle.GateWithdraw, 1, eu+" 0/2")
	f.says(confirming(eu, f.kids(1, 2), nil, "web-1"))
	f.says(confirming(eu, f.kids(2), nil, "web-2", "web-3"))
	h := f.holds(lifecycle.GateWithdraw, 1, eu+" 2/2") // enough are without it, and one says that it has it
	if len(h) == 1 && h[0].Still != 1 {
		t.Errorf("holdout %+v", h[0])
	}
	if s := f.l.View().StillTrusting(ci, []uint64{1}, f.now()); len(s) != 1 || s[0].Consumer.Name != eu {
		t.Errorf("still trusting: %+v", s)
	}
	f.says(confirming(eu, f.kids(2), nil, "web-1"))
	f.holds(lifecycle.GateWithdraw, 1)
	if s := f.l.View().StillTrusting(ci, []uint64{1}, f.now()); len(s) != 0 {
		t.Errorf("still trusting: %+v", s)
	}
	if s := f.l.View().StillTrusting(ci, []uint64{1, 2}, f.now()); len(s) != 1 {
		t.Errorf("still trusting the newer one: %+v", s)
	}
	if s := f.l.View().StillTrusting(ci, []uint64{7}, f.now()); len(s) != 0 {
		t.Errorf("a version that is not there is trusted: %+v", s)
	}
}

// skippedAhead returns a fixture in which version 3 is active, and the consumer's report has only version 1.
func skippedAhead(t *testing.T, format uint64) *fixture {
	f := newFixtureWithFormat(t, format).active(1)
	f.ok(f.registering(verifier(eu, lifecycle.Required, 1, ci)))
	f.says(confirming(eu, f.kids(1), nil, "web-1"))
	for _, version := range []uint64{2, 3} {
		f.published(version)
		f.ok(early(version))
	}
	return f
}

func TestOlderReportDoesNotWithdraw(t *testing.T) {
	f := skippedAhead(t, command.MaxFormat)
	withdraw := &command.WithdrawVersion{Key: ci, Version: 2}
	for _, kids := range [][]string{f.kids(1), nil} {
		f.says(confirming(eu, kids, nil, "web-1"))
		if h := f.holds(lifecycle.GateWithdraw, 2, eu+" 0/1"); len(h) == 1 && h[0].Behind != 1 {
			t.Errorf("holdout %+v", h[0])
		}
		f.no(state.WaitNotPassed, withdraw)
	}
	f.says(confirming(eu, f.kids(1, 3), nil, "web-1"))
	f.ok(withdraw)
}

func TestOlderReportDoesNotWithdrawWithoutAnActiveVersion(t *testing.T) {
	f := skippedAhead(t, command.MaxFormat)
	f.pass(lifecycle.Second)
	f.ok(&command.Revoke{Key: ci, Versions: []uint64{3}, Reason: lifecycle.Superseded})
	for _, version := range []uint64{2, 3} {
		f.no(state.WaitNotPassed, &command.WithdrawVersion{Key: ci, Version: version})
	}
	f.says(confirming(eu, f.kids(1), nil, "web-1")) // the agent repeats its report
	f.no(state.WaitNotPassed, &command.WithdrawVersion{Key: ci, Version: 3})
	f.says(confirming(eu, nil, nil, "web-1"))
	f.ok(&command.WithdrawVersion{Key: ci, Version: 3})
}

func TestEmptyReportWithdrawsEveryVersionOfARetiredKey(t *testing.T) {
	f := newFixtureWithFormat(t, command.MaxFormat)
	f.deactivated(1)
	withoutWindow := policy()
	withoutWindow.VerifyWindow = 0
	f.ok(&command.SetPolicy{Key: ci, Policy: withoutWindow})
	f.ok(f.registering(verifier(eu, lifecycle.Required, 1, ci)))
	f.says(confirming(eu, f.kids(1, 2), nil, "web-1"))
	f.ok(deactivate(2))
	f.pass(lifecycle.Second)
	f.says(confirming(eu, nil, nil, "web-1"))
	f.ok(withdraw(2))
	f.ok(withdraw(1))
}

func TestRepeatedEmptyReportDoesNotWithdraw(t *testing.T) {
	f := newFixtureWithFormat(t, command.MaxFormat).active(1)
	f.ok(f.registering(verifier(eu, lifecycle.Required, 1, ci)))
	f.ok(revoke(lifecycle.KeyCompromise, 1))
	f.says(confirming(eu, nil, nil, "web-1"))
	f.pass(lifecycle.Second)
	f.published(2)
	f.ok(early(2))
	f.ok(deactivate(2))
	f.pass(lifecycle.Second)
	f.says(confirming(eu, nil, nil, "web-1"))
	f.no(state.WaitNotPassed, withdraw(2))
}

func TestOlderReportOpensGateBeforeFormat9(t *testing.T) {
	f := skippedAhead(t, command.Format8)
	cmd := f.l.Command(&command.WithdrawVersion{Key: ci, Version: 2})
	if o, err := f.l.Propose(t.Context(), cmd); err != nil || !o.OK() {
		t.Errorf("a released leader's entry: got %+v and %v, want it applied", o, err)
	}
	if o, err := f.l.Propose(t.Context(), f.l.Command(&command.WithdrawVersion{Key: ci, Version: 1})); err != nil || o.Code != state.WaitNotPassed {
		t.Errorf("a version that the report lists: got %+v and %v, want %s", o, err, state.WaitNotPassed)
	}
}

func TestOnlyRequiredConsumersHold(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(f.registering(verifier("adviser", lifecycle.Advisory, 1, ci)))
	f.ok(f.registering(verifier("watcher", lifecycle.Observer, 1, ci)))
	f.published(2)
	f.holds(lifecycle.GateActivate, 2)
	if s := f.l.View().StillTrusting(ci, []uint64{1}, f.now()); len(s) != 2 { // of whom nothing is known
		t.Errorf("still trusting: %d", len(s))
	}
}

func TestWaiver(t *testing.T) {
	f := consumers(t).published(2)
	waive := &command.WaiveConsumer{Consumer: eu, Key: ci, Version: 2, Gate: lifecycle.GateActivate, Until: f.now().Add(lifecycle.Day), Comment: "the region is down"}
	for _, c := range []struct {
		code state.Code
		edit func(*command.WaiveConsumer)
	}{
		{state.ConsumerNotFound, func(c *command.WaiveConsumer) { c.Consumer = "nobody" }},
		{state.VersionNotFound, func(c *command.WaiveConsumer) { c.Version = 9 }},
		{state.KeyNotFound, func(c *command.WaiveConsumer) { c.Key = "none" }},
		{state.Invalid, func(c *command.WaiveConsumer) { c.Until = f.now() }},
		{state.Invalid, func(c *command.WaiveConsumer) { c.Until = f.now().Add(lifecycle.MaxWaiver + 1) }},
	} {
		bad := *waive
		c.edit(&bad)
		f.no(c.code, &bad)
	}
	f.ok(newKey("other", f.nodes...))
	other := *waive
	other.Key, other.Version = "other", 1
	f.no(state.NotADependent, &other)
	f.ok(waive)
	f.holds(lifecycle.GateActivate, 2)
	f.holds(lifecycle.GateWithdraw, 1, eu+" 0/2")
	if r := f.l.View().RequiredOf(ci, lifecycle.GateActivate, 2, f.now()); len(r) != 1 || r[0].Waiver == nil || r[0].Waiver.By != "admin" {
		t.Errorf("required: %+v", r)
	}
	f.ok(waive) // again: it replaces itself
	if n := len(f.l.View().Consumer(eu).Waivers); n != 1 {
		t.Errorf("%d waivers", n)
	}
	f.pass(lifecycle.Day)
	f.holds(lifecycle.GateActivate, 2, eu+" 0/2")
}

func TestConfirmationsAreRefusedOneByOne(t *testing.T) {
	f := consumers(t)
	f.ok(newKey("other", f.nodes...))
	f.ok(f.registering(verifier("elsewhere", lifecycle.Required, 1, "other")))
	f.ok(f.registering(verifier("gone", lifecycle.Required, 1, ci)))
	f.ok(&command.RetireConsumer{Name: "gone"})
	kids := f.kids(1)
	c := confirming(eu, kids, nil, "web-1")
	c.Sets = append(c.Sets, setOf("none", nil), setOf("other", kids), setOf(ci, []string{fakeKID}))
	c.Items = append(c.Items,
		command.ConfirmationItem{Consumer: "nobody", Instance: "a"}, command.ConfirmationItem{Consumer: "elsewhere", Instance: "a"},
		command.ConfirmationItem{Consumer: "gone", Instance: "a"}, command.ConfirmationItem{Consumer: eu, Instance: "a", Weak: true},
		command.ConfirmationItem{Consumer: eu, Instance: "a", Set: 1}, command.ConfirmationItem{Consumer: "elsewhere", Instance: "a", Set: 2},
		command.ConfirmationItem{Consumer: eu, Instance: "a", Set: 3})
	o := f.system(c)
	want := []state.Code{state.OK, state.ConsumerNotFound, state.NotADependent, state.IllegalTransition, state.Invalid, state.KeyNotFound, state.UnknownKID, state.UnknownKID}
	for i, g := range o.Groups {
		if g.Code != want[i] || g.Code != "" && g.Detail == "" {
			t.Errorf("confirmation %d: %q %s, want %q", i, g.Code, g.Detail, want[i])
		}
	}
	if n := len(f.l.View().Confirmations(eu)); n != 1 || len(o.Groups) != len(want) {
		t.Errorf("%d rows, %d answers", n, len(o.Groups))
	}
	f.refused(state.Invalid, eu, confirming(eu, kids, nil, "web-1")) // nobody confirms past the cluster
	f.refused(state.Invalid, eu, &command.LapseConfirmations{Items: []command.ConfirmationName{{Consumer: eu, Key: ci, Instance: "web-1"}}})
}

var fakeKID = "RUVFRUVFRUVFRUVFRUVFRUVFRUVFRUVFRUVFRUVFRUU"

func TestWeakEvidence(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(f.registering(verifier("adviser", lifecycle.Advisory, 1, ci)))
	kids := f.kids(1)
	weak := confirming("adviser", kids, nil, "10.0.0.7")
	weak.Items[0].Weak = true
	f.says(weak)
	if r := f.l.View().Confirmation("adviser", ci, "10.0.0.7"); r == nil || !r.Weak {
		t.Fatalf("row %+v", r)
	}
	f.says(confirming("adviser", kids, kids[:1], "10.0.0.7"))
	said := f.l.View().Confirmation("adviser", ci, "10.0.0.7")
	f.pass(lifecycle.Hour)
	f.says(weak)
	if r := f.l.View().Confirmation("adviser", ci, "10.0.0.7"); r.Weak || r.At != said.At || r.ExpiresAt != said.ExpiresAt {
		t.Errorf("a fetch changed what was said: %+v", r)
	}
}

func TestConfirmationsLapse(t *testing.T) {
	f := consumers(t)
	kids := f.kids(1)
	f.says(confirming(eu, kids, kids, "web-1", "web-2", "web-3"))
	names := &command.LapseConfirmations{}
	for _, i := range []string{"web-1", "web-2", "web-3"} {
		names.Items = append(names.Items, command.ConfirmationName{Consumer: eu, Key: ci, Instance: i})
	}
	if o := f.system(names); o.Code != state.AlreadyExists {
		t.Fatalf("what has time left lapses: %+v", o)
	}
	f.pass(lifecycle.Day)
	one := &command.LapseConfirmations{Items: names.Items[:1]}
	size := f.l.View().Position().LogSize
	if o := f.system(one); !o.OK() {
		t.Fatal(o)
	}
	if kinds := f.leafKinds(size); !slices.Equal(kinds, []string{"consumer.silent"}) { // two are enough
		t.Errorf("leaves %q", kinds)
	}
	size = f.l.View().Position().LogSize
	if o := f.system(names); !o.OK() {
		t.Fatal(o)
	}
	if kinds := f.leafKinds(size); !slices.Equal(kinds, []string{"consumer.lapsed"}) {
		t.Errorf("leaves %q", kinds)
	}
	f.says(confirming(eu, kids, nil, "web-1")) // back, and nothing is proven any more
	if r := f.l.View().Confirmation(eu, ci, "web-1"); r.LapsedAt != 0 || len(r.Proven) != 0 {
		t.Errorf("after the lapse: %+v", r)
	}
	f.pass(31 * lifecycle.Day)
	if o := f.system(names); !o.OK() {
		t.Fatal(o)
	}
	if n := len(f.l.View().Confirmations(eu)); n != 1 { // web-1's has only just been found expired
		t.Errorf("%d rows are kept", n)
	}
	f.ok(&command.RetireConsumer{Name: eu})
	if o := f.system(one); !o.OK() || len(f.l.View().Confirmations(eu)) != 0 {
		t.Errorf("a retired consumer's confirmations are kept: %+v", o)
	}
}

// TestInstancesUnderNewNames: pods come back under new names. The oldest name goes.
func TestInstancesUnderNewNames(t *testing.T) {
	f, pods := newFixture(t).active(1), verifier(eu, lifecycle.Required, 1, ci)
	pods.Ephemeral, pods.Lifetime = true, lifecycle.Minute
	f.ok(f.registering(pods))
	most := f.l.View().Consumer(eu).MaxInstances()
	for i := range most + 5 {
		f.says(confirming(eu, f.kids(1), nil, fmt.Sprintf("pod-%03d", i)))
		f.pass(lifecycle.Second)
	}
	rows := f.l.View().ConfirmationsOf(eu, ci)
	if len(rows) != most || rows[0].Instance != "pod-005" {
		t.Errorf("%d rows from %s", len(rows), rows[0].Instance)
	}
}

// TestAskingLessOfARequiredConsumerIsGuarded: else one person opens every gate.
func TestAskingLessOfARequiredConsumerIsGuarded(t *testing.T) {
	f := governed(t)
	f.okApproved(f.registering(verifier(eu, lifecycle.Required, 2, ci)))
	waive := &command.WaiveConsumer{Consumer: eu, Key: ci, Version: 1, Gate: lifecycle.GateWithdraw, Until: f.now().Add(lifecycle.Day), Comment: "down"}
	enrol := &command.Enrolment{Hash: secretHash("x"), ExpiresAt: f.now().Add(lifecycle.Day)}
	longer := verifier(eu, lifecycle.Required, 2, ci)
	longer.Lifetime++
	for _, body := range []command.Body{&command.RetireConsumer{Name: eu}, waive, &command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Advisory, 2, ci)},
		&command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Required, 1, ci)}, &command.UpdateConsumer{Consumer: longer},
		&command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Required, 2, ci), Enrolment: enrol}} {
		f.no(state.ApprovalRequired, body)
	}
	f.no(state.ApprovalRequired, f.token("token-0009", eu)) // it would confirm in its name
	f.ok(&command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Required, 3, ci)})
	f.ok(f.opening(7, waive))
	f.approvedBy(7, "alice", "bob")
	f.ok(f.execution(7, waive))
	if c := f.l.View().Consumer(eu); len(c.Waivers) != 1 || c.Waivers[0].By != "admin" {
		t.Errorf("waivers %+v", c.Waivers)
	}
	f.okApproved(f.registering(verifier("adviser", lifecycle.Advisory, 1, ci)))
	waive.Consumer = "adviser" // no gate waits for it, so a waiver has no effect
	if o := state.DryRun(f.l.View(), f.l.Command(waive)); o.Code == state.ApprovalRequired {
		t.Errorf("waiving an advisory consumer needs approval: %s", o.Detail)
	}
	f.ok(&command.RetireConsumer{Name: "adviser"})
}

func TestConfirmationsSurviveARestart(t *testing.T) {
	f := consumers(t)
	f.says(confirming(eu, f.kids(1), f.kids(1), "web-1", "web-2"))
	m, err := state.LoadMachine(f.l.Rows())
	if err != nil {
		t.Fatal(err)
	}
	v := state.NewView(m.Root(), nil)
	if len(v.ConsumersOf(ci)) != 1 || len(v.Confirmations(eu)) != 2 || !bytes.Equal(v.Consumer(eu).EnrolHash, secretHash("enrol "+eu)) {
		t.Errorf("after a restart: %+v", v.Confirmations(eu))
	}
}

func BenchmarkRecordConfirmations(b *testing.B) {
	f := newFixture(b).active(1)
	f.ok(f.registering(verifier(eu, lifecycle.Required, 5000, ci)))
	kids := f.kids(1)
	entries := make([]*command.RecordConfirmations, 5)
	for e := range entries {
		var names []string
		for i := range 1000 {
			names = append(names, fmt.Sprintf("pod-%d-%d", e, i))
		}
		entries[e] = confirming(eu, kids, kids, names...)
	}
	n := 0
	for b.Loop() {
		f.says(entries[n%len(entries)])
		n++
	}
	b.ReportMetric(float64(b.N)*1000/b.Elapsed().Seconds(), "confirmations/s")
}

func TestConsumerCannotTakeAnotherTeamsName(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(withCertificate("paula", lifecycle.Admin, "pay-*"))
	f.ok(withCertificate("wendy", lifecycle.Admin, "web-*"))
	record := func(name string) command.ConsumerRecord {
		return command.ConsumerRecord{Name: name, Owner: "ops", Class: lifecycle.Advisory, Expect: 1, Keys: []lifecycle.KeyID{"ci"}, Lifetime: lifecycle.Day}
	}
	register := func(name string) command.Body {
		return &command.RegisterConsumer{Consumer: record(name), Enrolment: command.Enrolment{Hash: hash32([]byte(name)), ExpiresAt: f.l.View().Clock().Add(lifecycle.Hour)}}
	}
	f.refused(state.Denied, "paula", register("web-api"))
	f.ok(register("web-api"))
	for _, body := range []command.Body{register("pay-api"), register("edge"), &command.UpdateConsumer{Consumer: record("web-api")}} {
		if o := f.as("paula", body); !o.OK() {
			t.Errorf("%+v: %s", body, o.Detail)
		}
	}
}
