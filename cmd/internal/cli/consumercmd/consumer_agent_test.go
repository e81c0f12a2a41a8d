package consumercmd

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/crlupdate"
	"github.com/chancery-project/chancery/cmd/internal/probe"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/transport/wire"
)

const emptyJWKS = `{"keys":[]}`

// A testAgent is an agent with a fake API, verifier and prober. It runs under synctest.
type testAgent struct {
	*agent
	t       *testing.T
	latency time.Duration // of a report

	mu        sync.Mutex // guards the rest
	reports   []wire.ConfirmTrustSet
	expect    int
	reloadErr error
	samples   wire.Samples
	result    wire.ProbeReport
	probeTime time.Duration
	probes    int
	fetches   int
	ended     bool
	log       bytes.Buffer
}

func newTestAgent(t *testing.T) *testAgent {
	a := &testAgent{t: t, expect: 1}
	api := &httptest.Server{Listener: memnet.Listen(), Config: &http.Server{Handler: a}}
	api.Start()
	t.Cleanup(api.Close)
	c, err := client.New(client.Config{Addrs: []string{api.URL}, Dial: memnet.Dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	f := &client.Follower{Client: c, Consumer: "edge", Key: "k", Instance: "h1", Log: slog.New(slog.NewTextHandler(a, nil))}
	a.agent = newAgent(f, filepath.Join(t.TempDir(), "out"), func(context.Context) (err error) {
		a.locked(func() { err = a.reloadErr })
		return err
	}, 10*time.Second)
	return a
}

func (a *testAgent) locked(do func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	do()
}

func (a *testAgent) Write(b []byte) (n int, err error) {
	a.locked(func() { n, err = a.log.Write(b) })
	return n, err
}

func (a *testAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == wire.Path(wire.PathConfirmations, "edge") {
		time.Sleep(a.latency)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	var response any = struct{}{}
	switch r.URL.Path {
	case wire.PathWhoAmI:
		response = wire.WhoAmI{TokenID: "t", ExpiresAt: wire.AsTime(time.Now().Add(tokenNotice / 2))}
	case wire.Path(wire.PathEndReport, "edge"):
		a.ended = true
	case wire.Path(wire.PathConfirmations, "edge"):
		var in wire.ConfirmTrustSet
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			a.t.Error(err)
		}
		a.reports = append(a.reports, in)
		response = wire.Confirmed{Current: true, Recorded: true, Expect: a.expect, ExpiresAt: wire.AsTime(time.Now().Add(24 * time.Hour))}
	}
	_ = json.NewEncoder(w).Encode(response) // the client sees what has arrived
}

func (a *testAgent) Fetch(context.Context, *client.Client, string, string, string) (samples *wire.Samples, _ error) {
	a.locked(func() { samples, a.fetches = new(a.samples), a.fetches+1 })
	return samples, nil
}

func (a *testAgent) Target() string { return "tls://edge:443" }
func (a *testAgent) CanLogIn() bool { return false }

func (a *testAgent) Probe(ctx context.Context, _ *wire.Samples, _ probe.Hooks) wire.EndpointReport {
	var takes time.Duration
	report := wire.EndpointReport{Target: a.Target()}
	a.locked(func() { report.Result, takes, a.probes = a.result, a.probeTime, a.probes+1 })
	sleepUntil(ctx, time.Now().Add(takes))
	return report
}

// install installs a KRL version, with a file that contains it.
func (a *testAgent) install(version uint64) error {
	return a.files.update(a.t.Context(), func(c *contents) {
		c.jwks, c.krlVersion, c.lists = []byte(emptyJWKS), &version, fmt.Sprint(version)
		a.files.stage(a.files.out, []byte(c.lists), cmdutil.ReplacePublicFile)
	})
}

func (a *testAgent) mustInstall(version uint64) {
	a.t.Helper()
	if err := a.install(version); err != nil {
		a.t.Fatal(err)
	}
}

// after waits, checks the number of reports and returns the last one.
func (a *testAgent) after(d time.Duration, want int) wire.ConfirmTrustSet {
	a.t.Helper()
	time.Sleep(d)
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.reports) != want {
		a.t.Fatalf("%d reports, want %d; log:\n%s", len(a.reports), want, &a.log)
	}
	return a.reports[want-1]
}

func TestAgentReportsWhatIsLoaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		go a.reporter.run(t.Context())
		a.mustInstall(1)
		a.after(time.Second, 1)
		a.mustInstall(2)
		if got := a.after(time.Second, 2); *got.KRLVersion != 2 {
			t.Errorf("reported version %d, want 2", *got.KRLVersion)
		}
		a.after(12*time.Hour, 2)
		a.after(4*time.Hour, 3) // the renewal

		a.follower.Client.Anchor(2, 1) // a restore
		a.after(a.every, 4)

		a.locked(func() { a.reloadErr = errors.New("exit status 1") })
		if a.install(3) == nil || a.files.retry(t.Context()) == nil {
			t.Fatal("the failed reload is not an error")
		}
		a.after(time.Minute, 4)
		a.locked(func() { a.reloadErr = nil })
		if err := a.files.retry(t.Context()); err != nil {
			t.Fatal(err)
		}
		a.after(time.Second, 5)
		a.locked(func() {
			if n := strings.Count(a.log.String(), "the token expires soon"); n != 1 {
				t.Errorf("%d warnings of the token's expiry in one day", n)
			}
		})
	})
}

func TestAgentRetractsUntilRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		go a.reporter.run(t.Context())
		a.mustInstall(2)
		a.after(time.Second, 1)
		if err := os.WriteFile(a.files.out, []byte("1"), 0o600); err != nil {
			t.Fatal(err)
		}
		a.locked(func() { a.reloadErr = errors.New("exit status 1") })
		if err := a.files.repair(t.Context()); err == nil {
			t.Fatal("the failed reload is not an error")
		}
		if got := a.after(time.Minute, 2); !got.NoFiles || got.Probe.Inconclusive == "" {
			t.Errorf("got %+v, want a report that confirms nothing", got)
		}
		a.locked(func() { a.reloadErr = nil })
		if err := a.files.retry(t.Context()); err != nil {
			t.Fatal(err)
		}
		if text, err := os.ReadFile(a.files.out); err != nil || string(text) != "2" || a.after(time.Second, 3).NoFiles {
			t.Errorf("the file has %q, %v", text, err)
		}
	})
}

func TestAgentRetractsAfterFailedReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		go a.reporter.run(t.Context())
		for n, cause := range []func() error{
			func() error { return a.install(1) }, // the last report is that of an earlier run
			func() error { return a.files.update(t.Context(), func(*contents) { a.files.requireReload() }) },
		} {
			a.locked(func() { a.reloadErr = errors.New("exit status 1") })
			if cause() == nil || !a.after(time.Minute, 2*n+1).NoFiles {
				t.Fatalf("failure %d was not retracted", n)
			}
			a.locked(func() { a.reloadErr = nil })
			if err := a.files.retry(t.Context()); err != nil || a.after(time.Minute, 2*n+2).NoFiles {
				t.Fatalf("no report after failure %d: %v", n, err)
			}
		}
	})
}

// poll passes the result of a poll to the agent. An empty digest is a failure.
func (a *testAgent) poll(digest string) {
	a.t.Helper()
	var failed error
	if digest == "" {
		failed = errors.New("no quorum")
	}
	if err := a.usePoll(a.t.Context(), &wire.TrustSetClaims{Digest: digest, JWKS: []byte(emptyJWKS)}, failed); !errors.Is(err, failed) {
		a.t.Fatal(err)
	}
}

func TestAgentKeepsEditDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		a.encode = encodeJWKS
		a.poll("a")
		if err := os.WriteFile(a.files.out, []byte("edited"), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			digest, want string
			loaded       error
		}{{"", "edited", errAltered}, {"a", emptyJWKS, nil}} {
			a.poll(step.digest)
			errRetry := a.files.retry(t.Context())
			text, errRead := os.ReadFile(a.files.out)
			if _, err := a.files.loaded(); !errors.Is(err, step.loaded) || string(text) != step.want {
				t.Errorf("got %q, want %q: %v", text, step.want, errors.Join(errRetry, errRead, err))
			}
		}
	})
}

func TestAgentReportsSetThatChangedBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		a.encode = encodeJWKS
		for _, step := range []struct {
			polls  []string
			report bool
		}{{[]string{"a"}, true}, {[]string{"a"}, false}, {[]string{"b", "a"}, true}, {[]string{"", "a"}, true}} {
			for _, digest := range step.polls {
				a.poll(digest)
			}
			if result, err := a.reporter.step(t.Context()); (result != nil) != step.report {
				t.Errorf("after %q: got %v, %v", step.polls, result, err)
			}
		}
	})
}

func TestSlowReloadDoesNotDelayNextWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		var text string
		a.encode = func(context.Context, *client.KeySet, []byte) ([]byte, error) { return []byte(text), nil }
		results := make(chan error)
		var runs int
		a.files.reload = func(context.Context) error {
			a.locked(func() { runs++ })
			return <-results
		}
		a.reloadInBackground(t.Context())
		go a.reporter.run(t.Context())

		publish := func(digest string) {
			t.Helper()
			text = digest
			a.poll(digest)
			if got, err := os.ReadFile(a.files.out); err != nil || string(got) != digest {
				t.Fatalf("the file has %q, want %q: %v", got, digest, err)
			}
		}
		retry := func() {
			t.Helper()
			if err := a.files.retry(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		expect := func(wantRuns, wantReports int) {
			t.Helper()
			time.Sleep(time.Minute)
			a.locked(func() {
				announced := strings.Count(a.log.String(), "the trust set is in use")
				if runs != wantRuns || len(a.reports) != wantReports || announced != wantReports {
					t.Errorf("%d runs and %d reports, want %d and %d; log:\n%s", runs, len(a.reports), wantRuns, wantReports, &a.log)
				}
			})
		}

		publish("a")
		expect(1, 0) // the report of an earlier run is not retracted
		publish("b")
		publish("c")
		expect(1, 0)
		results <- nil // this run began before the last write
		expect(2, 0)
		retry()
		results <- nil
		expect(2, 1)

		publish("d")
		results <- errors.New("exit status 1")
		expect(3, 1)
		retry()
		expect(4, 1)
		publish("e") // a retry does not delay it either
		results <- nil
		expect(5, 1)
		results <- nil
		expect(5, 2)
		a.locked(func() {
			if !strings.Contains(a.log.String(), "exit status 1") {
				t.Errorf("the failure is not logged:\n%s", &a.log)
			}
		})
	})
}

// Each repair causes another run of a slow --exec, so the runs never end.
func TestRepairsDuringReloadRetractReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		a.encode = encodeJWKS
		a.files.reload = func(ctx context.Context) error {
			sleepUntil(ctx, time.Now().Add(a.every+time.Second))
			return nil
		}
		a.reloadInBackground(t.Context())
		go a.reporter.run(t.Context())
		a.poll("a")
		a.after(time.Minute, 1)

		for range 6 {
			if err := os.WriteFile(a.files.out, []byte("a revoked key"), 0o600); err != nil {
				t.Fatal(err)
			}
			a.poll("a")
			time.Sleep(a.every)
		}
		if report := a.after(0, 2); report.Probe == nil || report.Probe.Inconclusive == "" {
			t.Errorf("the report was not retracted: %+v", report)
		}
		if report := a.after(time.Minute, 3); report.Probe != nil {
			t.Errorf("the repaired file was not reported: %+v", report)
		}
	})
}

// The command would load the older file, or one that another process has written.
func TestNoReloadAfterFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		var runs int
		a.files.reload = func(context.Context) error {
			a.locked(func() { runs++ })
			time.Sleep(time.Second)
			return nil
		}
		a.reloadInBackground(t.Context())
		go a.reporter.run(t.Context())
		wantRuns := func(want int) {
			t.Helper()
			a.locked(func() {
				if runs != want {
					t.Errorf("%d runs, want %d", runs, want)
				}
			})
		}

		a.mustInstall(1)
		synctest.Wait()
		a.files.file(a.files.out).write = func(string, []byte) error { return errors.New("disk full") }
		if err := a.install(2); err == nil {
			t.Fatal("the write did not fail")
		}
		time.Sleep(time.Minute)
		wantRuns(1)
		if _, err := a.files.loaded(); err == nil {
			t.Error("the file that was not written counts as loaded")
		}

		a.files.file(a.files.out).write = cmdutil.ReplacePublicFile
		if err := a.files.retry(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got, err := a.files.loaded(); err != nil || got.lists != "2" {
			t.Errorf("after the retry, loaded = %q, %v", got.lists, err)
		}
		wantRuns(2)
	})
}

func TestFleetSpacesSampleRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		a.expect, a.reporter.probes = 10_000, newProbeSchedule(a)
		go a.reporter.run(t.Context())
		a.mustInstall(1)
		a.after(time.Hour, 1)
		a.locked(func() {
			if a.fetches < 20 || a.fetches > 40 {
				t.Errorf("%d requests for samples in an hour", a.fetches)
			}
		})
	})
}

func TestProbeWithoutControlNeedsFiles(t *testing.T) {
	for _, hasFiles := range []bool{false, true} {
		if err := (&outcome{new(wire.Confirmed), new(wire.ProbeReport), hasFiles, false}).check(); (err == nil) != hasFiles {
			t.Errorf("with files: %t: got %v", hasFiles, err)
		}
	}
}

func TestFleetSpacesReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		a.expect = 10_000
		go a.reporter.run(t.Context())
		const last = 600
		for version := range uint64(last + 1) {
			a.mustInstall(version)
			time.Sleep(time.Second)
		}
		time.Sleep(3 * time.Minute)
		a.locked(func() {
			if n := len(a.reports); n > 10 || *a.reports[n-1].KRLVersion != last {
				t.Errorf("%d reports, the last of version %d", n, *a.reports[n-1].KRLVersion)
			}
		})
	})
}

func TestProbeSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		a.reporter.probes = newProbeSchedule(a)
		probesAfter := func(d time.Duration) (n int) {
			time.Sleep(d)
			a.locked(func() { n, a.probes = a.probes, 0 })
			return n
		}
		go a.reporter.run(t.Context())
		a.mustInstall(1)
		if n := probesAfter(probeInterval / 2); n != 1 || a.after(0, 1).Probe == nil {
			t.Fatalf("%d probes without a change", n)
		}

		a.locked(func() { a.samples.Digest, a.result.Accepted = "new", []wire.SampleID{{KID: "old"}} })
		if n := probesAfter(time.Hour); n < 15 || n > 25 || len(a.after(0, 2).Probe.Accepted) != 1 {
			t.Fatalf("%d probes in an hour of accepted samples", n)
		}
		a.locked(func() {
			a.result.Accepted, a.samples.Controls = nil, []wire.Sample{{SampleID: wire.SampleID{KID: "next"}}}
		})
		a.after(maxProbeBackoff, 3)
		a.locked(func() { a.result.Controls = []string{"next"} })
		a.after(maxControlBackoff, 4)
		probesAfter(0)
		if n := probesAfter(16 * time.Hour); n < 16 || n > 20 {
			t.Errorf("%d probes until after the renewal, want about one an hour", n)
		}
		a.after(0, 5)

		// A change cancels a slow probe, whose result must not be reported for the later files.
		a.locked(func() { a.probeTime = 10 * time.Minute })
		a.mustInstall(2)
		a.after(5*time.Minute, 6)
		a.mustInstall(3)
		if got := a.after(9*time.Minute, 7); !isPending(got.Probe) {
			t.Errorf("reported %+v before the end of the probe", got.Probe)
		}
		if got := a.after(2*time.Minute, 8); *got.KRLVersion != 3 || isPending(got.Probe) {
			t.Errorf("reported version %d with %+v, want the result for version 3", *got.KRLVersion, got.Probe)
		}
	})
}

func TestWhichProbesDelayARotation(t *testing.T) {
	refuses := &wire.ProbeReport{Controls: []string{"old"}, Details: &wire.ProbeDetails{RefusedKeys: []string{"new"}}}
	for name, c := range map[string]struct {
		schedule *probeSchedule
		delays   bool
	}{
		"refuses the key": {&probeSchedule{hasKeyControls: true, result: refuses}, true},
		"lacks the key":   {&probeSchedule{hasKeyControls: true, result: &wire.ProbeReport{Controls: refuses.Controls}}, true},
		"pem":             {&probeSchedule{hasKeyControls: true, result: refuses, readsOneKey: true}, false},
		"inconclusive":    {&probeSchedule{hasKeyControls: true, result: &wire.ProbeReport{Inconclusive: "timeout"}}, false},
		"SSH CA":          {&probeSchedule{result: &wire.ProbeReport{Controls: refuses.Controls}}, false},
	} {
		req := &wire.ConfirmTrustSet{Challenge: "c", Verified: map[string][]int{"new": {1}}, Probe: c.schedule.result}
		c.schedule.complete(req)
		refused := req.Probe.Details != nil && len(req.Probe.Details.RefusedKeys) > 0
		if (req.Verified == nil || refused) != c.delays {
			t.Errorf("%s: sends %+v", name, req)
		}
	}
}

func TestDescribeCRLs(t *testing.T) {
	newCA := func() (*x509.Certificate, func(number int64, serials ...int64) []byte) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		ca := &x509.Certificate{Subject: pkix.Name{CommonName: "ca"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCRLSign}
		der, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
		if err == nil {
			ca, err = x509.ParseCertificate(der)
		}
		if err != nil {
			t.Fatal(err)
		}
		return ca, func(number int64, serials ...int64) []byte {
			list := &x509.RevocationList{Number: big.NewInt(number), NextUpdate: time.Unix(number, 0)}
			for _, serial := range serials {
				list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: big.NewInt(serial), RevocationTime: time.Unix(1, 0)})
			}
			der, err := x509.CreateRevocationList(rand.Reader, list, ca, key)
			if err != nil {
				t.Fatal(err)
			}
			return der
		}
	}
	root, sign := newCA()
	_, forge := newCA()
	c := &crlFiles{updater: new(crlupdate.Updater)}
	var before string
	for _, step := range []struct {
		name       string
		crls       [][]byte
		number     uint64
		reportable bool
	}{
		{"first", [][]byte{sign(1, 7)}, 1, true},
		{"same entries", [][]byte{sign(2, 7)}, 2, true},
		{"another signer", [][]byte{sign(2, 7), forge(1, 8)}, 2, false},
		{"revocation", [][]byte{sign(3, 7, 8)}, 3, true},
		{"two of one key", [][]byte{sign(5, 7, 8), sign(4, 7)}, 4, true},
	} {
		c.updater.CRLs = step.crls
		got, lists := c.describe([]*x509.Certificate{root}, nil)
		if len(got.CRLs) != 1 || got.CRLs[0] != (wire.LoadedCRL{KID: got.Roots[0], Number: step.number}) || (lists != before) != step.reportable {
			t.Errorf("%s: got %+v, reportable: %t", step.name, got, lists != before)
		}
		before = lists
	}
}
