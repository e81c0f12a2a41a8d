//go:build extended

package integration

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

var recoveryClusters = flag.Int("recovery-clusters", 0, "run the long TestRecoveryModel on this many clusters")

// TestRecoveryModel interleaves every kind of withdrawal with the loss of state. It derives what
// must hold from the requests that were acknowledged, never from the recovery plan.
func TestRecoveryModel(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 0))
	if *recoveryClusters > 0 || os.Getenv(envSeed) != "" {
		random = seeded(t)
	}
	for i := range max(1, *recoveryClusters) {
		random := rand.New(rand.NewPCG(random.Uint64(), 0))
		t.Run(fmt.Sprint("cluster", i+1), func(t *testing.T) {
			disasters := slices.Clone(basicDisasters)
			if *recoveryClusters > 0 {
				disasters = append(disasters, furtherDisasters...)
			}
			m := newRecoveryModel(t, random)
			for _, i := range random.Perm(len(disasters)) {
				if d := disasters[i]; matchesScenarios(d.name) {
					m.runRound(d)
				}
			}
			if os.Getenv(envScenes) != "" {
				return // a selection of disasters need not cover every kind
			}
			evidence := m.readEvidence()
			for _, kind := range lifecycle.WithdrawalKinds {
				if !strings.Contains(evidence, fmt.Sprintf(`"kind":%q`, kind)) {
					t.Errorf("no step produced a withdrawal of kind %s: add one to trustSubjects", kind)
				}
			}
		})
	}
}

func matchesScenarios(name string) bool {
	return slices.ContainsFunc(strings.Split(os.Getenv(envScenes), ","), func(s string) bool { return strings.Contains(name, s) })
}

// A trustSubject is something that can lose trust, such as a key, a certificate or a token.
type trustSubject struct {
	name      string
	createdBy string // name of the function, for failure messages
	steps     []trustStep
	taken     []int // the model's clock at each acknowledged step

	// The checks compare one node's responses with the steps taken. Either may be nil.
	checkLocal func(*node) error // must also pass without a quorum
	checkLive  func(*node) error

	// Set only for leaf certificates.
	signedBy      string
	revokeIfValid func()
}

// A trustStep is one request that withdraws trust or lifts a temporary withdrawal.
type trustStep struct {
	do func()

	// lifts marks a release. A recovery never grants trust, so the operator repeats a lost
	// release if the recovered state still has the hold.
	lifts bool

	// review marks a change that a recovery may leave to the operator, who repeats it only if
	// the plan lists it. The subject's checks must pass either way.
	review planItem
}

type planItem struct {
	kind    lifecycle.WithdrawalKind
	subject string // a regular expression
}

// listedIn searches the output of restore, recover or node reapply.
func (p planItem) listedIn(plan string) bool {
	return p.kind != "" && regexp.MustCompile(fmt.Sprintf("(look at: +%s|review: +%s) %s", state.EventFor(p.kind), p.kind, p.subject)).MatchString(plan)
}

func (s *trustSubject) withdrawn() bool { return len(s.taken) > 0 }
func (s *trustSubject) finished() bool  { return len(s.taken) == len(s.steps) }

type recoveryModel struct {
	*lab
	random   *rand.Rand
	clock    int // ticks at each name, step and fork
	subjects []*trustSubject
	lost     [][2]int // clock ranges whose history was lost

	survivor *node         // continues the cluster after this round's disaster
	rejoins  map[*node]int // how often an admin replaced each node
	crls     map[string]*crlHistory
	imported importedCA

	withoutQuorum bool

	signerToken string
	https       *http.Client
	cliEnv      []string
	started     time.Time
}

func newRecoveryModel(t *testing.T, random *rand.Rand) *recoveryModel {
	c := &lab{t: t, dir: t.TempDir(), translators: true}
	c.env = []string{"CHANCERY_GUARD=file:" + c.path("guards"), plaintextIdentity} // lostDisk is evidence only with its identity
	t.Cleanup(c.end)
	m := &recoveryModel{lab: c, random: random, rejoins: map[*node]int{}, crls: map[string]*crlHistory{}, started: time.Now()}
	m.noError(os.Mkdir(c.path("guards"), 0o700))
	for i := range 3 {
		n := c.layOut()
		addBackupDir(t, n, c.path("backups"))
		config := strings.Replace(string(m.readFile(n.config)), "plain_public = true", "", 1) // ACME needs TLS
		m.noError(os.WriteFile(n.config, []byte(config), 0o600))
		if i == 0 {
			c.found(n)
			continue
		}
		c.enrol(n)
		c.promote(n)
	}
	m.reconnect(c.nodes...)
	m.awaitHealthy()
	c.enableBackups()
	m.cli("principal", "add", "prober", "--role", "signer")
	m.signerToken = m.createToken("prober").Secret
	m.createAuthorities()
	m.requireApprovals()
	return m
}

// runRound creates subjects, lets the disaster fork the history, withdraws trust on the branch
// that will be lost, and verifies every subject of this and earlier rounds after the recovery.
func (m *recoveryModel) runRound(d disaster) {
	m.survivor = choose(m, m.nodes...)
	m.logf("%s, surviving on %s", d.name, m.survivor.name)
	var due []*trustSubject
	kinds := slices.Concat(trustSubjects, certificateSubjects)
	if d.everyKind || *recoveryClusters > 0 {
		kinds = append(kinds, slowSubjects...)
	}
	for _, create := range kinds {
		if d.everyKind || m.random.IntN(2) == 0 {
			due = append(due, m.add(create))
		}
	}
	for range 8 { // the steps of these fall on either side of forks, or are never taken
		m.add(choose(m, choose(m, trustSubjects, certificateSubjects)...))
	}
	if *recoveryClusters > 0 {
		m.add(choose(m, slowSubjects...))
	}
	others := func() []*trustSubject {
		return slices.DeleteFunc(slices.Clone(m.subjects), func(s *trustSubject) bool { return slices.Contains(due, s) || m.random.IntN(3) > 0 })
	}
	for _, s := range others() {
		m.step(s)
	}
	for _, n := range m.nodes { // each needs the newest CRLs before the disaster stops their signer
		m.awaitEffects(n)
	}
	m.agree()

	d.run(m, func() {
		m.logf("forked")
		for _, create := range certificateSubjects {
			due = append(due, m.add(create))
			m.add(create)
		}
		queue := others()
		for _, s := range due {
			queue = append(queue, slices.Repeat([]*trustSubject{s}, len(s.steps))...)
		}
		for _, i := range m.random.Perm(len(queue)) {
			m.step(queue[i])
		}
		m.awaitEffects(m.running()[0])
		m.logf("withdrawn")
	})

	m.awaitHealthy()
	m.logf("recovered")
	for _, n := range m.nodes {
		m.verify(n)
	}
	m.logf("verified %d subjects", len(m.subjects))
}

func (m *recoveryModel) add(create func(*recoveryModel, *trustSubject)) *trustSubject {
	s := &trustSubject{name: m.newName("s"), createdBy: path.Base(runtime.FuncForPC(reflect.ValueOf(create).Pointer()).Name())}
	create(m, s)
	m.subjects = append(m.subjects, s)
	return s
}

func (m *recoveryModel) step(s *trustSubject) {
	if !s.finished() {
		s.steps[len(s.taken)].do()
		s.taken = append(s.taken, m.tick())
	}
}

// followPlan does what the runbook asks of the operator after the history since fork was lost.
func (m *recoveryModel) followPlan(fork int, plan string) {
	for _, s := range m.subjects {
		for i, at := range s.taken {
			step := s.steps[i]
			stillHeld := step.lifts && i == len(s.taken)-1 && s.taken[i-1] < fork
			if at > fork && stillHeld || step.review.listedIn(plan) {
				step.do()
			}
		}
	}
}

func (m *recoveryModel) tick() int { m.clock++; return m.clock }

func (m *recoveryModel) newName(prefix string) string { return fmt.Sprintf("%s%04d", prefix, m.tick()) }

func choose[T any](m *recoveryModel, from ...T) T { return from[m.random.IntN(len(from))] }

func (m *recoveryModel) running() []*node {
	return slices.DeleteFunc(slices.Clone(m.nodes), func(n *node) bool { return !n.Alive() })
}

// reconnect replaces the clients, which cache the CA bundle and the last log position.
func (m *recoveryModel) reconnect(nodes ...*node) {
	m.writeBundle()
	m.admin.Close()
	m.admin = m.clientWith(func(c *client.Config) { c.Timeout, c.AttemptTimeout = patience, patience }, nodes...)
	m.cliEnv = append(m.adminEnvFor(nodes...), "CHANCERY_CONFIG_DIR="+m.t.TempDir())
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(m.readFile(m.path("ca.pem")))
	m.https = &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	m.t.Cleanup(m.https.CloseIdleConnections)
}

func (m *recoveryModel) awaitHealthy() {
	for _, n := range m.nodes {
		m.waitReady(n, "?for=sign")
	}
	m.agree()
}

func (m *recoveryModel) cli(args ...string) string {
	m.t.Helper()
	return must(m.t, m.cliEnv, args...).stdout
}

func (m *recoveryModel) noError(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *recoveryModel) acknowledged(op *wire.Operation, err error) *wire.Operation {
	m.t.Helper()
	m.noError(err)
	return op
}

func (m *recoveryModel) retry(what string, try func() error) {
	m.t.Helper()
	eventually(m.t, patience, what, func() string {
		if err := try(); err != nil {
			return err.Error()
		}
		return ""
	})
}

func (m *recoveryModel) readFile(path string) []byte {
	m.t.Helper()
	b, err := os.ReadFile(path)
	m.noError(err)
	return b
}

func (m *recoveryModel) writeFile(name string, b []byte) (path string) {
	m.t.Helper()
	m.noError(os.WriteFile(m.path(name), b, 0o600))
	return m.path(name)
}

func (m *recoveryModel) logf(format string, args ...any) {
	m.t.Helper()
	m.t.Logf("%5.1fs, clock %d: %s", time.Since(m.started).Seconds(), m.clock, fmt.Sprintf(format, args...))
}
