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
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	fixedSeeds = 100
	shortSeeds = 20
	modelSteps = 12

	restartTime      = 8 * time.Second
	resumptionFormat = command.Format10
)

var (
	verifierSeeds     = flag.Int("verifier-seeds", 0, "run `N` seeds (default 100, or 20 with -short outside CI)")
	verifierFirstSeed = flag.Uint64("verifier-first-seed", 0, "start with `SEED`")
	verifierFormat    = flag.Uint64("verifier-format", command.MaxFormat, "use the state `FORMAT`, which must be 9 or later")
)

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
// planners, and compares every view with a simulated service whose behavior it knows. The files and the TLS
// handshakes are stand-ins. To repeat one seed, use -verifier-first-seed SEED -verifier-seeds 1.
func TestVerifierModel(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // the heap is small, and collected too often
	seen, ran := map[string]int{}, 0
	for n := range uint64(seedCount()) {
		seed := *verifierFirstSeed + n
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			ran++
			playSeed(t, seed, setupOf(seed), seen)
		})
	}
	t.Logf("checked: %v", seen)
	for _, want := range []string{"trusts", "silent", "loaded", "tested", "activation", "withdrawn_key_accepted", "probe_failing",
		"view of an accepted credential", "alert about a certificate", "download", "tested through an outage",
		"certificate tested unaided", "key tested unaided", "revoked session resumed", "tested although it resumes", "tested with OCSP"} {
		if ran >= fixedSeeds && seen[want] == 0 {
			t.Errorf("no history has reached %s", want)
		}
	}
}

// In this history, the agent first meets a forgery's acceptance while it offers a renewed test JWT.
func TestVerifierModelWithAForgeryBetweenRounds(t *testing.T) {
	const seed = 2977
	playSeed(t, seed, setupOf(seed), map[string]int{})
}

// In these histories, a service accepts more certificates than one round offers, and then their CA is revoked.
func TestVerifierModelAtTheSampleLimit(t *testing.T) {
	for _, seed := range []uint64{7048, 8586} {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) { playSeed(t, seed, basicSetup, map[string]int{}) })
	}
}

func TestWaitEndsWithoutATestJWT(t *testing.T) {
	for name, identical401s := range map[string]bool{"identical 401s": true, "distinct errors": false} {
		t.Run(name, func(t *testing.T) {
			slack := startSlack(t)
			synctest.Test(t, func(t *testing.T) {
				defer time.Sleep(time.Second) // lets the batchers' goroutines exit
				w := newWorld(t, 1, setup{format: command.Format9, testIdentity: true, identical401s: identical401s}, slack, map[string]int{})
				w.changeListener(w.listeners[0], correct, 0)
				leaked := w.subject.leak()[0]
				w.settle()
				whyUntestable := func() string {
					v := w.log.View()
					revoked := v.RevokedVersions(jwtKey, []uint64{leaked.version})
					return must(w.consumers.WhyUntestable(t.Context(), v, revoked, v.Verifiers(revoked, v.Clock())[0]))
				}
				if why := whyUntestable(); why != "" {
					t.Fatalf("before the probe: %s", why)
				}
				w.pass(time.Hour)
				w.runAgent()
				m, why := w.machine(leaked), whyUntestable()
				if strings.Contains(why, "max_ttl") != identical401s || strings.Contains(m.Detail, "cannot be tested any more") != identical401s {
					t.Errorf("the machine is %s (%s), and the wait would end with %q", m.State, m.Detail, why)
				}
			})
		})
	}
}

// A setup is what does not change during a history.
type setup struct {
	format uint64
	// basic selects one listener that has no cache, accepts no forgery and never stops.
	basic bool

	twoListeners   bool
	restartsSlowly bool // at each reload
	identical401s  bool
	testIdentity   bool
	clientsOnly    bool
	inBackground   bool // the agent reports during a round, as it does without --once

	// These are only for a CA.
	logsIn              bool // the probe can resume sessions
	hasOnlyProbeKey     bool // it can offer only test certificates
	sessionsEndAtReload bool
	hasOtherURLs        bool // some certificates have other revocation URLs than test certificates
}

var basicSetup = setup{format: command.Format9, basic: true}

func setupOf(seed uint64) setup {
	random := rand.New(rand.NewPCG(seed, 1))
	oneIn := func(n int) bool { return random.IntN(n) == 0 }
	if oneIn(8) {
		return basicSetup
	}
	s := setup{format: *verifierFormat, twoListeners: oneIn(3), restartsSlowly: oneIn(4), identical401s: oneIn(3) && seed%2 == 1,
		testIdentity: oneIn(2), clientsOnly: oneIn(2) && seed%2 == 0, inBackground: !oneIn(4)}
	if seed%2 == 0 {
		s.logsIn, s.sessionsEndAtReload, s.hasOtherURLs = oneIn(2), oneIn(4), oneIn(2)
		s.hasOnlyProbeKey = s.logsIn && s.testIdentity && !oneIn(3)
	}
	return s
}

// cannotTell reports whether the responses to a probe are the same for all keys.
func (s setup) cannotTell() bool { return s.identical401s && !s.testIdentity }

func playSeed(t *testing.T, seed uint64, s setup, seen map[string]int) {
	slack := startSlack(t)
	cryptotest.SetGlobalRandom(t, seed)
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Second) // lets the batchers' goroutines exit
		newWorld(t, seed, s, slack, seen).play()
	})
}

// A subject is the key that the service verifies, with its operator.
type subject interface {
	behaviors() []behavior
	// operate makes a random change.
	operate()
	// settle does the cluster's background work.
	settle()
	// published returns what a service would download now.
	published() map[*credential]bool
	// describeFiles describes that for the agent.
	describeFiles(*contents)
	// finishRotation requires that a correct service does not block a rotation.
	finishRotation()
	// leak reports a compromise. It returns the credentials for which a correct service must become tested.
	leak() []*credential
	// report returns the revocations that concern a credential.
	report(*credential) []wire.KeyRevocation
	// signers returns the keys whose reports an auditor reads.
	signers() []lifecycle.KeyID
}

type world struct {
	*modelCluster
	setup
	subject       subject
	verifiesJWTs  bool
	saysRevoked   bool
	random        *rand.Rand
	follower      *client.Follower
	agent         *agent
	woken         chan struct{} // a round has news for the reporter
	isRepaired    bool
	savedTokens   []byte
	savedSessions []byte
	ranAt         time.Time // of the agent's last run
	slack         slackServer
	files         map[*credential]bool

	credentials map[string]*credential // by id
	watched     []*credential          // those whose reports are checked after each step
	history     []string
	reports     map[*credential]wire.Verifier
	reportsAt   moment

	mu        sync.Mutex // excludes the rounds of two listeners from each other
	listeners []*listener
	tokens    map[string]*parsedToken
	faults    int    // how often a probe has seen a listener accept a forgery or something revoked
	harm      string // what a probe has done to valid clients
	seen      map[string]int
}

func newWorld(t *testing.T, seed uint64, s setup, slack slackServer, seen map[string]int) *world {
	time.Sleep(time.Until(ledgertest.NewClock().Now()))
	w := &world{setup: s, verifiesJWTs: seed%2 == 1, random: rand.New(rand.NewPCG(seed, 0)), credentials: map[string]*credential{},
		tokens: map[string]*parsedToken{}, woken: make(chan struct{}, 1), slack: slack, seen: seen}
	w.logf("%+v", s)
	urls := []string{"tls://127.0.0.1:1", "tls://127.0.0.1:2"}
	if w.verifiesJWTs {
		w.subject = newJWTSubject(t, w)
		urls = []string{"http://127.0.0.1:1/", "http://127.0.0.1:2/"}
	} else {
		w.subject = newCASubject(t, w)
	}
	if !s.twoListeners {
		urls = urls[:1]
	}
	for _, url := range urls {
		w.listeners = append(w.listeners, &listener{world: w, url: url, service: &service{behavior: correct}, accepted: map[*credential]bool{}})
	}
	w.addWebhook()
	w.saysRevoked = w.oneIn(3)
	w.startAgent(true)
	w.runAgent()
	if w.hasOnlyProbeKey { // the probe has nothing to offer before the first test certificates
		w.subject.settle()
	}
	w.changeAnyListener()
	return w
}

func pick[T any](w *world, list []T) T { return list[w.random.IntN(len(list))] }

func (w *world) oneIn(n int) bool { return w.random.IntN(n) == 0 }

func (w *world) logf(format string, args ...any) {
	w.history = append(w.history, time.Now().UTC().Format("15:04:05 ")+fmt.Sprintf(format, args...))
}

func (w *world) broken(rule, format string, args ...any) {
	w.t.Fatalf("rule %s: %s\n%s", rule, fmt.Sprintf(format, args...), strings.Join(w.history, "\n"))
}

func (w *world) play() {
	for range modelSteps {
		w.pass(time.Minute)
		w.serveClients()
		switch n := w.random.IntN(12); {
		case n < 2:
			w.changeAnyListener()
		case n == 2:
			w.startAgent(!w.hasProbe() || w.oneIn(2))
		case n == 3:
			w.runForAnHour()
		case n == 4 && !w.basic:
			w.stopListener(pick(w, w.listeners))
		default:
			w.subject.operate()
			w.updateCaches()
		}
		if !w.oneIn(3) {
			w.runAgent()
		}
		w.settle()
		w.checkViews()
	}
	w.repair()
	w.subject.finishRotation()
	if w.testIdentity || (w.verifiesJWTs && !w.cannotTell()) {
		w.requireTestedUnaided()
	}
}

func (w *world) settle() {
	w.subject.settle()
	w.updateCaches()
	w.checkReports()
}

// repair makes the service correct, and requires that every alarm ends.
func (w *world) repair() {
	w.isRepaired = true
	for _, l := range w.listeners {
		l.upAt = time.Time{}
		switch {
		case w.logsIn && w.oneIn(2):
			w.changeListener(l, resumesAndChecks, 0)
		case !w.basic && w.oneIn(3):
			w.changeListener(l, caches, shortCache)
		default:
			w.changeListener(l, correct, 0)
		}
	}
	if w.cannotTell() && w.faults > 0 { // no round can be conclusive, so the manual's way out is to remove the probe once
		w.startAgent(false)
		w.runAgent()
	}
	if !w.hasProbe() {
		w.startAgent(true)
	}
	w.runForAnHour()
	w.runAgent() // for the accepted samples that did not fit into one round
	if w.identical401s && w.anyListener(func(l *listener) bool { return l.hasAcceptedRevoked }) {
		w.checkUnrefutedAcceptances()
		return
	}
	// A service may have cached a test certificate.
	w.runUntil(w.patience(), w.isCalm)
	w.checkReports()
	w.checkViews()
	w.checkNoAlarm()
	w.checkCalmViews()
}

func (w *world) isCalm() bool {
	shown := w.showConsumer().Trust
	return (shown == wire.TrustLoaded || shown == wire.TrustTested) && w.hasNotice("probe_failing") == w.cannotTell()
}

// patience returns how many runs of the agent, a minute apart, a correct service may need for a test.
func (w *world) patience() int {
	if w.anyListener(func(l *listener) bool { return l.service.behavior == caches }) {
		return 20
	}
	return 6
}

// runUntil lets only the agent and the cluster work, for at most so many runs.
func (w *world) runUntil(runs int, done func() bool) bool {
	for range runs {
		if done() {
			return true
		}
		w.settle()
		w.runAgent()
	}
	return done()
}

// requireTestedUnaided requires that a correct service needs no command but the revocation.
func (w *world) requireTestedUnaided() {
	leaked := w.subject.leak()
	w.updateCaches()
	isUntested := func(c *credential) bool { return w.machine(c).State != lifecycle.VerifierTested }
	if !w.runUntil(w.patience(), func() bool { return !slices.ContainsFunc(leaked, isUntested) }) {
		c := leaked[slices.IndexFunc(leaked, isUntested)]
		w.broken("unaided", "a correct service stays %s for %s: %s", w.machine(c).State, c.name, w.machine(c).Detail)
	}
	w.checkReports()
	w.checkViews()
	if w.verifiesJWTs {
		w.seen["key tested unaided"]++
	} else {
		w.seen["certificate tested unaided"]++
	}
}

func (w *world) changeAnyListener() {
	if w.basic {
		w.changeListener(w.listeners[0], pick(w, w.subject.behaviors()), 0)
		return
	}
	behaviors := append(w.subject.behaviors(), caches, caches, caches)
	if w.verifiesJWTs {
		behaviors = append(behaviors, acceptsForgeries)
	}
	w.changeListener(pick(w, w.listeners), pick(w, behaviors), pick(w, []time.Duration{shortCache, longCache}))
}

func (w *world) changeListener(l *listener, b behavior, cacheFor time.Duration) {
	w.logf("%s %s; a cache would last %s", l.url, b, cacheFor)
	l.service = l.service.restart(b, cacheFor).reload(w.files)
	if w.sessionsEndAtReload {
		l.service = l.service.withNewTicketKey()
	}
	l.acceptedForgery = false
	w.updateCaches()
}

// updateCaches tells the services that ask the cluster themselves what it would answer now.
func (w *world) updateCaches() {
	for _, l := range w.listeners {
		if l.service.asksCluster() {
			l.service = l.service.reload(w.subject.published())
		}
	}
}

// serveClients presents every credential, as its owner or a thief does.
func (w *world) serveClients() {
	for _, l := range w.listeners {
		for _, c := range w.watched {
			l.present(c)
		}
	}
}

// stopListener makes a listener refuse connections for some minutes, and restarts the agent, which then probes
// it at once. That must change no result.
func (w *world) stopListener(l *listener) {
	w.runAgent()
	var tested []*credential
	w.eachReport(func(c *credential, m wire.Verifier) {
		if m.State == lifecycle.VerifierTested && !w.anyListener(func(l *listener) bool { return l.accepts(c) }) {
			tested = append(tested, c)
		}
	})
	w.logf("%s stops", l.url)
	l.upAt = time.Now().Add(pick(w, []time.Duration{2 * time.Minute, 8 * time.Minute}))
	refused, answered, faults := l.refused, l.answered, w.faults
	w.startAgent(true)
	w.runAgent()
	if l.refused > refused && l.answered == answered {
		w.requireNotice("probe_failing")
	}
	for _, c := range tested {
		w.seen["tested through an outage"]++
		m := w.machine(c)
		n := slices.IndexFunc(m.EndpointList(), func(e wire.VerifierEndpoint) bool { return e.Target == l.url })
		if n >= 0 && !w.verifiesJWTs { // the other listener may have changed, so that its test cannot be repeated
			m.State, m.Detail = m.EndpointList()[n].State, m.EndpointList()[n].Detail
		}
		if m.State != lifecycle.VerifierTested && w.faults == faults {
			w.broken("outage", "a closed port has changed %s from tested to %s: %s", c.name, m.State, m.Detail)
		}
	}
}

func (w *world) hasProbe() bool { return w.agent.reporter.probes != nil }

func (w *world) startAgent(withProbe bool) {
	w.logf("the agent starts; probe: %t", withProbe)
	w.agent = newAgent(w.follower, "", nil, 10*time.Second)
	if !withProbe {
		return
	}
	var probers []sampleProber
	for _, l := range w.listeners {
		probers = append(probers, l.prober())
	}
	w.agent.reporter.probes = newProbeSchedule(probers...)
	w.agent.reporter.probes.tokens.Persist(w.savedTokens, func(data []byte) error {
		w.savedTokens = data
		return nil
	})
	w.agent.reporter.probes.sessions.Persist(w.savedSessions, func(data []byte) error {
		w.savedSessions = data
		return nil
	})
	if w.hasOnlyProbeKey {
		w.agent.reporter.probes.fetcher = probeKeyFetcher{probers[0]}
	}
	if w.inBackground {
		w.agent.reporter.probes.wakeReporter = func() {
			select {
			case w.woken <- struct{}{}:
			default:
			}
		}
	}
}

// runAgent installs the current files, and then probes and reports if the agent finds that due.
func (w *world) runAgent() {
	w.pass(time.Minute)
	w.logf("the agent runs")
	err := w.agent.files.update(w.t.Context(), func(c *contents) {
		w.subject.describeFiles(c)
		if files := w.subject.published(); w.files == nil || !maps.Equal(files, w.files) {
			w.files = files
			w.reloadListeners()
			w.agent.files.requireReload()
		}
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.probeAndReport()
	// The agent retries within seconds, but until the repair other events can come first.
	isStarting := func(l *listener) bool { return time.Until(l.upAt) > 0 && time.Until(l.upAt) <= restartTime }
	if w.anyListener(isStarting) && (w.isRepaired || w.oneIn(2)) {
		w.pass(restartTime)
		w.probeAndReport()
	}
	w.pass(0)
	w.ranAt = time.Now()
	if w.harm != "" {
		w.broken("no-harm", "%s", w.harm)
	}
	if !w.hasProbe() {
		for _, l := range w.listeners {
			l.reported, l.acceptedForgery = nil, false
		}
	}
}

func (w *world) reloadListeners() {
	for _, l := range w.listeners {
		l.service = l.service.reload(w.files)
		if upAt := time.Now().Add(restartTime); w.restartsSlowly && upAt.After(l.upAt) {
			l.upAt = upAt
			l.service = l.service.restart(l.service.behavior, l.service.cacheFor).reload(w.files)
		}
		if w.sessionsEndAtReload {
			l.service = l.service.withNewTicketKey()
		}
	}
}

func (w *world) probeAndReport() {
	acceptedForgery := func(l *listener) bool { return l.acceptedForgery }
	before := w.anyListener(acceptedForgery)
	w.reportAllRounds()
	if !before && w.anyListener(acceptedForgery) { // outside a round, the agent acts on that at its next poll
		w.pass(testPollInterval)
		w.reportAllRounds()
	}
}

func (w *world) reportAllRounds() {
	w.report()
	for w.awaitRound() {
		w.report()
	}
	if w.hasProbe() {
		w.agent.reporter.probes.tokens.Wait()
	}
}

func (w *world) report() {
	result, err := w.agent.reporter.step(w.t.Context())
	if err != nil {
		w.broken("agent-reports", "%v", err)
	}
	if result != nil && result.Probe != nil {
		w.logf("\t%s", describeProbe(result.Probe, result.hasTestIdentity))
	}
}

// awaitRound returns false once every round has ended, and the reporter has seen that.
func (w *world) awaitRound() bool {
	if !w.hasProbe() || !w.inBackground {
		return false
	}
	p := w.agent.reporter.probes
	p.mu.Lock()
	running := slices.ContainsFunc(p.endpoints, func(e *endpoint) bool { return e.round != nil })
	p.mu.Unlock()
	if !running && len(w.woken) == 0 {
		return false
	}
	<-w.woken
	time.Sleep(100 * time.Millisecond) // longer than the pause between two reports
	return true
}

// runForAnHour requires a probe, and notices that agree with the service.
func (w *world) runForAnHour() {
	w.logf("an hour passes")
	var before []listener
	for _, l := range w.listeners {
		before = append(before, *l)
	}
	w.pass(time.Hour)
	w.runAgent()
	if !w.hasProbe() {
		return
	}
	for n, l := range w.listeners {
		switch {
		case l.refused > before[n].refused: // it was restarting
		case l.answered == before[n].answered:
			w.broken("hourly", "%s was not probed", l.url)
		default:
			w.checkNotices(l)
		}
	}
}
