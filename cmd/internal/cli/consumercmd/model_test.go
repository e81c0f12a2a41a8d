package consumercmd

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/probe"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	fixedSeeds = 200
	shortSeeds = 20
	modelSteps = 12
)

var verifierSeeds = flag.Int("verifier-seeds", 0, "run `N` seeds (default 200, or 20 with -short outside CI)")

func seedCount() int {
	switch {
	case *verifierSeeds > 0:
		return *verifierSeeds
	case testing.Short() && os.Getenv("CI") == "":
		return shortSeeds
	}
	return fixedSeeds
}

// TestVerifierModel runs random histories through the real probe rounds, schedule, reporter, SDK, API and
// rotation planner, and compares every view with a simulated service whose behavior it knows. The files
// and the probe's connections are stand-ins. To repeat one seed, use -run TestVerifierModel/^SEED$.
func TestVerifierModel(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // the heap is small, and collected too often
	seen, ran := map[string]int{}, 0
	for seed := range uint64(seedCount()) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			ran++
			playSeed(t, seed, seen)
		})
	}
	t.Logf("checked: %v", seen)
	for _, want := range []string{"trusts", "silent", "loaded", "tested", "activation", "withdrawn_key_accepted", "probe_failing",
		"view of an accepted credential", "alert about a certificate"} {
		if ran >= fixedSeeds && seen[want] == 0 {
			t.Errorf("no history has reached %s", want)
		}
	}
}

// In these histories, a service accepts more certificates than one round offers, and then their CA is revoked.
func TestVerifierModelAtTheSampleLimit(t *testing.T) {
	for _, seed := range []uint64{7048, 8586} {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) { playSeed(t, seed, map[string]int{}) })
	}
}

func playSeed(t *testing.T, seed uint64, seen map[string]int) {
	slack := startSlack(t)
	cryptotest.SetGlobalRandom(t, seed)
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Second) // lets the batchers' goroutines exit
		newWorld(t, seed, slack, seen).play()
	})
}

// A subject is the key that the service verifies, with its operator.
type subject interface {
	behaviors() []behavior
	// operate makes a random change.
	operate()
	// settle does the cluster's background work.
	settle()
	// download describes the current files for the agent, and returns them for the service.
	download(*contents) map[*credential]bool
	// report returns the revocations that concern a credential.
	report(*credential) []wire.KeyRevocation
	// signers returns the keys whose reports an auditor reads.
	signers() []lifecycle.KeyID
}

type world struct {
	*modelCluster
	subject  subject
	random   *rand.Rand
	follower *client.Follower
	agent    *agent
	slack    slackServer
	files    map[*credential]bool
	service  *service
	reported *service // as last probed; nil if the agent has run without a probe since

	credentials map[string]*credential // by id
	watched     []*credential          // those whose reports are checked after each step
	probed      []observation
	history     []string
	seen        map[string]int
}

// An observation is the service as a probe has met it.
type observation struct {
	at      time.Time
	service *service
}

func newWorld(t *testing.T, seed uint64, slack slackServer, seen map[string]int) *world {
	time.Sleep(time.Until(ledgertest.NewClock().Now()))
	w := &world{random: rand.New(rand.NewPCG(seed, 0)), credentials: map[string]*credential{}, slack: slack, seen: seen}
	if seed%2 == 0 {
		w.subject = newCASubject(t, w)
	} else {
		w.subject = newJWTSubject(t, w)
	}
	w.addWebhook()
	w.service = &service{behavior: correct, saysRevoked: w.oneIn(3)}
	w.startAgent(true)
	w.runAgent()
	w.changeService(pick(w, w.subject.behaviors()))
	return w
}

func pick[T any](w *world, list []T) T { return list[w.random.IntN(len(list))] }

func (w *world) oneIn(n int) bool { return w.random.IntN(n) == 0 }

func (w *world) logf(format string, args ...any) {
	w.history = append(w.history, fmt.Sprintf(format, args...))
}

func (w *world) broken(rule, format string, args ...any) {
	w.t.Fatalf("rule %s: %s\n%s", rule, fmt.Sprintf(format, args...), strings.Join(w.history, "\n"))
}

func (w *world) play() {
	for range modelSteps {
		w.pass(time.Minute)
		switch w.random.IntN(12) {
		case 0, 1:
			w.changeService(pick(w, w.subject.behaviors()))
		case 2:
			w.startAgent(!w.hasProbe() || w.oneIn(2))
		case 3:
			w.runForAnHour()
		default:
			w.subject.operate()
		}
		if !w.oneIn(3) {
			w.runAgent()
		}
		w.subject.settle()
		w.checkReports()
		w.checkViews()
	}
	w.changeService(correct)
	if !w.hasProbe() {
		w.startAgent(true)
	}
	w.runForAnHour()
	w.runAgent() // for the accepted samples that did not fit into one round
	w.checkReports()
	w.checkViews()
	w.checkNoAlarm()
	w.checkCalmViews()
}

func (w *world) changeService(b behavior) {
	w.logf("the service %s", b)
	next := *w.service
	next.behavior = b
	w.service = next.reload(w.files)
}

func (w *world) hasProbe() bool { return w.agent.reporter.probes != nil }

func (w *world) startAgent(withProbe bool) {
	w.logf("the agent starts; probe: %t", withProbe)
	w.agent = newAgent(w.follower, "", nil, 10*time.Second)
	if withProbe {
		w.agent.reporter.probes = newProbeSchedule(must(probe.New(w.t.Context(), probe.Config{URL: "tls://127.0.0.1:1", Log: quiet, Simulate: w.respond})))
	}
}

func (w *world) respond(s wire.Sample) (accepts, saysRevoked bool) {
	if now := (observation{time.Now(), w.service}); !slices.Contains(w.probed, now) {
		w.probed = append(w.probed, now)
	}
	w.reported = w.service
	c := w.credentials[s.Serial]
	if c == nil {
		c = w.credentials[s.KID]
	}
	accepts = w.service.accepts(c)
	c.acceptedBy = nil
	if accepts && c.isRevoked() {
		c.acceptedBy = w.service
	}
	rejectsCA := w.service.lists(c) && !w.service.loaded[c] && w.service.behavior != rejectsEverything
	if rejectsCA {
		for _, other := range w.credentials {
			if other.ca == c.ca {
				other.acceptedBy = nil // the probe has shown that the service rejects all certificates of the CA
			}
		}
	}
	return accepts, w.service.saysRevoked && w.service.lists(c)
}

// runAgent installs the current files, and then probes and reports if the agent finds that due.
func (w *world) runAgent() {
	w.pass(time.Minute)
	err := w.agent.files.update(w.t.Context(), func(c *contents) {
		if files := w.subject.download(c); w.files == nil || !maps.Equal(files, w.files) {
			w.files = files
			w.service = w.service.reload(files)
			w.agent.files.requireReload()
		}
	})
	if err != nil {
		w.t.Fatal(err)
	}
	result, err := w.agent.reporter.step(w.t.Context())
	if err != nil {
		w.broken("agent-reports", "%v", err)
	}
	if !w.hasProbe() {
		w.reported = nil
	}
	w.logf("the agent runs")
	if result != nil && result.Probe != nil {
		w.logf("\t%s", describeProbe(result.Probe))
	}
}

// runForAnHour requires a probe, and notices that agree with the service.
func (w *world) runForAnHour() {
	w.logf("an hour passes")
	before := len(w.probed)
	w.pass(time.Hour)
	w.runAgent()
	if !w.hasProbe() {
		return
	}
	if len(w.probed) == before {
		w.broken("hourly", "the service was not probed")
	}
	if slices.ContainsFunc(w.watched, func(c *credential) bool { return c.withdrawn && !c.revoked && w.service.accepts(c) }) {
		w.requireNotice("withdrawn_key_accepted")
	}
	if w.service.behavior == rejectsEverything {
		w.requireNotice("probe_failing")
	}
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

// eachReport calls check with the machine's state for each revoked credential.
func (w *world) eachReport(check func(*credential, wire.Verifier)) {
	for _, c := range w.watched {
		if !c.isRevoked() {
			continue
		}
		report := w.subject.report(c)
		if len(report) != 1 || len(report[0].Verifiers) != 1 {
			w.broken("listed", "the report on %s is %+v", c.name, report)
		}
		check(c, report[0].Verifiers[0])
	}
}

func (w *world) checkReports() {
	w.eachReport(func(c *credential, m wire.Verifier) {
		w.seen[string(m.State)]++
		if c.acceptedBy != nil && w.service.accepts(c) && m.State != lifecycle.VerifierTrusts {
			w.broken("accepted-trusts", "the service accepted %s and still does, but is %s: %s", c.name, m.State, m.Detail)
		}
		if m.State == lifecycle.VerifierTested {
			w.checkTested(c, m.TestedAt.Time())
		} else if m.Detail == "" {
			w.broken("reason", "the machine is %s for %s, without a reason", m.State, c.name)
		}
	})
}

// checkTested requires that a probe ran at the reported time, and met a service that rejected the credential.
func (w *world) checkTested(c *credential, at time.Time) {
	n := slices.IndexFunc(w.probed, func(o observation) bool { return o.at.Sub(at).Abs() < 10*time.Second })
	switch {
	case c.server:
		w.broken("tested-server", "%s is tested, but no probe has offered it to a client", c.name)
	case n < 0:
		w.broken("tested-time", "%s was tested at %s, when no probe ran", c.name, at)
	case at.Before(c.revokedSince().Add(-10 * time.Second)):
		w.broken("tested-early", "%s was tested before its revocation", c.name)
	case w.probed[n].service.accepts(c):
		w.broken("tested-rejects", "%s is tested, but the service accepted it at that time", c.name)
	case c.ca != nil && !w.probed[n].service.lists(c):
		w.broken("tested-cause", "%s is tested, but the service refused it only for its name", c.name)
	}
}

func (w *world) checkNoAlarm() {
	w.eachReport(func(c *credential, m wire.Verifier) {
		if m.State != lifecycle.VerifierLoaded && m.State != lifecycle.VerifierTested {
			w.broken("no-alarm", "a correct service is %s for %s: %s", m.State, c.name, m.Detail)
		}
	})
	shown := must(w.follower.Client.Consumer(w.t.Context(), modelConsumer))
	if shown.Keys[0].FailedProbes > 0 || w.hasNotice("probe_failing") || w.hasNotice("withdrawn_key_accepted") {
		w.broken("no-alarm", "a correct service has a failed probe or a notice: %+v", shown.Keys)
	}
}
