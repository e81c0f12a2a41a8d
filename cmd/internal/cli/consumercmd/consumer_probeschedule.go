package consumercmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/probe"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// probeWait is how long a report waits for running probes, so that most changes cause only one report.
	probeWait = 3 * time.Second
	// testPollInterval is how soon a small fleet notices a new test certificate, whatever --every is.
	testPollInterval = 10 * time.Second
	// publishDelay lets every node apply a change of the JWKS before a probe makes a service download it.
	publishDelay = 500 * time.Millisecond
)

// A sampleProber is a *probe.Prober, except in tests.
type sampleProber interface {
	Target() string
	CanLogIn() bool
	Fetch(ctx context.Context, c *client.Client, consumer, key, instance string) (*wire.Samples, error)
	Probe(ctx context.Context, samples *wire.Samples, hooks probe.Hooks) wire.EndpointReport
}

// A probeSchedule decides when to probe each endpoint, and has the results. Each round has its own
// goroutine, so that a slow endpoint delays no other.
type probeSchedule struct {
	endpoints []*endpoint
	fetcher   sampleProber // its samples suit all endpoints
	tokens    *probe.TokenStore
	sessions  *probe.SessionStore
	// readsOneKey means that the service gets a new key only at its activation, so a rotation must not
	// wait until it accepts that key.
	readsOneKey bool
	// wakeReporter is set if rounds may continue after a report. It is nil with --once.
	wakeReporter func()

	// Only the reporter uses these.
	result         *wire.ProbeReport     // the last that probe has returned, without ages
	reports        []wire.EndpointReport // that result combines
	ended          []time.Time           // when the round of each report ended
	hasKeyControls bool                  // the controls are signatures, not certificates
	trustSet       trustSetID            // when the samples were last fetched
	fetchAt        time.Time             // when to fetch them again without a change
	pollAt         time.Time             // when to wake for that; zero if --every suffices
	pausedSince    time.Time

	// mu guards the endpoints, their rounds and these fields. Only the reporter writes these.
	mu         sync.Mutex
	samples    *wire.Samples
	input      probeInput
	graceUntil time.Time
	changed    chan struct{} // signals the progress or end of a round

	// checking is held during the request of checkSamples, so that all endpoints share it.
	checking      sync.Mutex
	checkedAt     time.Time
	checkedDigest string
}

func newProbeSchedule(probers ...sampleProber) *probeSchedule {
	p := &probeSchedule{fetcher: probers[0], changed: make(chan struct{}, 1)}
	var takeTokens []*probe.Prober
	for _, prober := range probers {
		if concrete, ok := prober.(*probe.Prober); ok {
			takeTokens = append(takeTokens, concrete)
		}
		p.endpoints = append(p.endpoints, &endpoint{prober: prober})
		if !prober.CanLogIn() {
			p.fetcher = prober
		}
	}
	p.tokens = probe.NewTokenStore(takeTokens...)
	p.sessions = probe.NewSessionStore(takeTokens...)
	probe.ShareLimits(takeTokens...)
	return p
}

// update changes a round, and tells the reporter.
func (p *probeSchedule) update(edit func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	edit()
	select {
	case p.changed <- struct{}{}:
	default:
	}
	if p.runsInBackground() {
		p.wakeReporter()
	}
}

// runsInBackground reports whether a report may precede the end of a round.
func (p *probeSchedule) runsInBackground() bool { return p.wakeReporter != nil }

// probe starts the rounds that are due, and returns what is known for the files and the current samples.
// It returns nil after an error, and if the files have changed meanwhile.
func (r *reporter) probe(ctx context.Context, files contents) (*wire.ProbeReport, error) {
	p := r.probes
	for {
		if err := r.refreshSamples(ctx, files); err != nil {
			return nil, err
		}
		p.cancelRounds(p.isObsolete)
		p.startDueRounds(ctx, r.renewAt, r.checkSamples)
		if !r.awaitRounds(ctx) {
			p.fetchAt = time.Time{}
			r.files.notify()
			return nil, ctx.Err()
		}
		if p.collect() {
			return p.result, nil
		}
		p.fetchAt = time.Time{} // a round was canceled, because its samples may have changed
		if !sleepUntil(ctx, time.Now().Add(publishDelay)) {
			return nil, ctx.Err()
		}
	}
}

// refreshSamples fetches the samples after a change, before a round, and at each poll.
func (r *reporter) refreshSamples(ctx context.Context, files contents) error {
	p, isFirst := r.probes, r.probes.samples == nil
	reloaded := files.generation != p.input.generation
	newKeys := files.trustSet != p.trustSet
	if !isFirst && !reloaded && !newKeys && time.Now().Before(p.fetchAt) && !p.isDue(r.renewAt) {
		return nil
	}
	p.fetchAt = time.Time{}
	samples, err := r.fetchSamplesAndTokens(ctx)
	if err != nil {
		return err
	}
	newSamples := !isFirst && samples.Digest != p.input.digest
	if newSamples && samples.Purpose.SignsTokens() && samples.Paused == "" {
		sleepUntil(ctx, time.Now().Add(publishDelay))
	}
	now := time.Now()
	p.trustSet, p.fetchAt, p.hasKeyControls = files.trustSet, now.Add(r.sampleInterval()), samples.Purpose.HasSamples()
	p.schedulePoll(samples, r.sampleInterval())

	p.mu.Lock()
	defer p.mu.Unlock()
	// A test certificate is a sample before the agent has downloaded the list that revokes it.
	awaitsList := newSamples && r.files.out != "" && slices.ContainsFunc(samples.Samples, func(s wire.Sample) bool { return s.Test })
	if (reloaded && r.files.reload != nil) || awaitsList {
		p.graceUntil = now.Add(reloadGrace)
	}
	p.samples, p.input = samples, probeInput{files.generation, samples.Digest}
	return nil
}

// schedulePoll covers the changes of samples that change no file: the end of a pause, and a new test certificate.
func (p *probeSchedule) schedulePoll(samples *wire.Samples, least time.Duration) {
	now := time.Now()
	if samples.Paused == "" {
		p.pausedSince = time.Time{}
	} else if p.pausedSince.IsZero() {
		p.pausedSince = now
	}
	switch {
	case samples.Paused != "":
		p.pollAt = now.Add(max(now.Sub(p.pausedSince), time.Second, least))
	case samples.TestIdentity != "":
		p.pollAt = now.Add(max(jitter(testPollInterval), least))
	default:
		p.pollAt = time.Time{}
	}
}

// sampleInterval limits a fleet to 100 requests for samples a second, each of which involves the leader.
func (r *reporter) sampleInterval() time.Duration { return listSpacing * r.window() }

// fetchSamples may be called concurrently. Paused is set in its result if no round may run.
func (r *reporter) fetchSamples(ctx context.Context) (*wire.Samples, error) {
	samples, err := r.probes.fetcher.Fetch(ctx, r.follower.Client, r.follower.Consumer, r.follower.Key, r.follower.Instance)
	if err != nil {
		return nil, fmt.Errorf("fetch the samples for the probe: %w", err)
	}
	samples.Digest += r.probes.tokens.Digest(samples)
	if samples.Purpose.SignsTokens() && len(samples.Controls) == 0 { // the JWKS may be empty
		samples.Paused = "the key has no published version to compare with"
	}
	if samples.Paused != "" {
		samples.Digest += " paused"
		samples.Samples, samples.Withdrawn = nil, nil
		// Without files, only a control can prove the next version, whose activation waits for that. It is
		// in the JWKS, so it does no more than a user's token.
		if r.files.out == "" && len(samples.Controls) > 0 {
			samples.Paused = ""
		}
	}
	return samples, nil
}

var errNewSamples = errors.New("the samples have changed")

// checkSamples fails unless the samples of a JWT key still have a digest. It closes most of the gap in
// which a replacement can empty the JWKS during a paced round; interrupt covers large fleets.
func (r *reporter) checkSamples(ctx context.Context, digest string) error {
	p := r.probes
	p.checking.Lock()
	defer p.checking.Unlock()
	if time.Since(p.checkedAt) >= r.sampleInterval() || p.checkedAt.IsZero() || p.checkedDigest != digest {
		samples, err := r.fetchSamples(ctx)
		if err != nil {
			return err
		}
		p.checkedAt, p.checkedDigest = time.Now(), samples.Digest
	}
	if p.checkedDigest != digest {
		return errNewSamples
	}
	return nil
}

// interrupt cancels the rounds of a JWT key, whose JWKS has changed. Any goroutine may call it.
func (p *probeSchedule) interrupt() {
	p.cancelRounds(func(e *endpoint) bool { return e.round.samples.Purpose.SignsTokens() })
}

// isObsolete reports whether to cancel an endpoint's round. Only the round of a CA may outlast a change;
// see endpoint.current. The caller holds p.mu.
func (p *probeSchedule) isObsolete(e *endpoint) bool {
	limit := maxAbandoned
	if hasNewTest(e.round.samples, p.samples) {
		limit = maxAbandonedForTests
	}
	return e.round.input != p.input && (e.abandoned < limit || p.hasKeyControls)
}

// hasNewTest reports whether the cluster has offered a test certificate since a round began. It revokes that
// one after a minute, so it cannot wait for the end of a slow round.
func hasNewTest(before, now *wire.Samples) bool {
	return slices.ContainsFunc(now.Controls, func(control wire.Sample) bool {
		return control.Test && !slices.ContainsFunc(before.Controls, func(c wire.Sample) bool { return c.SampleID == control.SampleID })
	})
}

// cancelRounds cancels the running rounds that match, and waits for their end.
func (p *probeSchedule) cancelRounds(matches func(*endpoint) bool) {
	var canceled []*probeRound
	p.mu.Lock()
	for _, e := range p.endpoints {
		if e.round != nil && matches(e) {
			e.round.cancel()
			canceled = append(canceled, e.round)
		}
	}
	p.mu.Unlock()
	for _, round := range canceled {
		<-round.done
	}
}

// stop cancels all rounds, and waits for the offers of renewed tokens.
func (p *probeSchedule) stop() {
	p.cancelRounds(func(*endpoint) bool { return true })
	p.tokens.Wait()
}

func (p *probeSchedule) isDue(renewAt time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.samples.Paused == "" && slices.ContainsFunc(p.endpoints, func(e *endpoint) bool { return e.isDue(p.input, renewAt) })
}

func (p *probeSchedule) startDueRounds(ctx context.Context, renewAt time.Time, check func(context.Context, string) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.endpoints {
		if p.samples.Paused == "" && e.isDue(p.input, renewAt) {
			p.start(ctx, e, check)
		}
	}
}

// events returns the times at which the reporter must call probe.
func (p *probeSchedule) events() []time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	times := []time.Time{p.pollAt}
	for _, e := range p.endpoints {
		times = append(times, e.retryAt)
	}
	return times
}

// awaitRounds waits until it is time to report. It returns false if the files have changed, or ctx has
// ended.
func (r *reporter) awaitRounds(ctx context.Context) bool {
	p, began := r.probes, time.Now()
	for {
		p.mu.Lock()
		running := slices.ContainsFunc(p.endpoints, func(e *endpoint) bool { return e.round != nil })
		// Until a retry has ended, correct files would hide that the service has just accepted a sample.
		retrying := slices.ContainsFunc(p.endpoints, func(e *endpoint) bool { return e.round != nil && e.round.isRetrying })
		mayAbandon := p.runsInBackground() && slices.ContainsFunc(p.endpoints, func(e *endpoint) bool { return e.round != nil && e.abandoned < maxAbandoned })
		p.mu.Unlock()
		switch waited := time.Since(began); {
		case ctx.Err() != nil:
			return false
		case !running, p.runsInBackground() && waited >= probeWait && (!retrying || waited >= reloadGrace+probeWait):
			return true
		}
		select {
		case <-ctx.Done():
		case <-p.changed:
		case <-time.After(time.Second):
			if !mayAbandon {
				continue
			}
			if files, err := r.files.loaded(); err != nil || files.generation != p.input.generation {
				return false
			}
		}
	}
}

// collect combines the endpoints' results in p.result. It returns false if one is missing that cannot be pending.
func (p *probeSchedule) collect() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	paused := p.samples.Paused != ""
	reports, ended := make([]wire.EndpointReport, len(p.endpoints)), make([]time.Time, len(p.endpoints))
	for n, e := range p.endpoints {
		switch result := e.current(p.input); {
		case result != nil:
			reports[n], ended[n] = result.EndpointReport, result.at
		case paused || p.runsInBackground():
			reports[n] = wire.EndpointReport{Target: e.prober.Target(), Pending: true}
		default:
			return false
		}
	}
	p.result, p.reports, p.ended = probe.Combine(reports), reports, ended
	p.result.Endpoints = reports
	return true
}

// complete adds the ages of the last results to their report, and removes the proofs that they contradict.
// The agent verifies canaries with its own copy of the keys, which shows nothing about the service.
func (p *probeSchedule) complete(req *wire.ConfirmTrustSet) {
	report := *p.result
	report.Endpoints = slices.Clone(report.Endpoints)
	oldest := time.Now()
	for n, at := range p.ended {
		if !at.IsZero() && at.Before(oldest) {
			oldest = at
		}
		p.completeDetails(&report.Endpoints[n].Result, at)
	}
	p.completeDetails(&report, oldest)
	req.Probe = &report
	if !p.hasKeyControls || p.readsOneKey {
		return
	}
	maps.DeleteFunc(req.Verified, func(kid string, _ []int) bool {
		controlsAreProofs := len(report.Controls) > 0 && !p.cannotTest(&report, kid)
		return controlsAreProofs || p.mayLack(kid)
	})
	if len(req.Verified) == 0 {
		req.Verified = nil
		if len(req.VerifiedAlgorithm) == 0 {
			req.Challenge = ""
		}
	}
}

// hasTestIdentity is only for the reporter. p may be nil.
func (p *probeSchedule) hasTestIdentity() bool {
	return p != nil && p.samples != nil && p.samples.TestIdentity != ""
}

// acceptsTestCertificate reports whether an endpoint has accepted a revoked test certificate.
func (p *probeSchedule) acceptsTestCertificate() bool {
	return p.result != nil && slices.ContainsFunc(p.samples.Samples, func(s wire.Sample) bool {
		return s.Test && slices.Contains(p.result.Accepted, s.SampleID)
	})
}

// mayLack reports whether an endpoint has accepted other keys than kid, or is still being probed. A rotation
// does not wait for one whose probe is inconclusive or paused.
func (p *probeSchedule) mayLack(kid string) bool {
	return slices.ContainsFunc(p.reports, func(e wire.EndpointReport) bool {
		if e.Pending {
			return p.samples.Paused == ""
		}
		return len(e.Result.Controls) > 0 && !slices.Contains(e.Result.Controls, kid) && !p.cannotTest(&e.Result, kid)
	})
}

// cannotTest reports whether a round had a control of kid, but no verdict. Only a test token decides a service
// whose errors all look alike, and a version has none before its activation.
func (p *probeSchedule) cannotTest(result *wire.ProbeReport, kid string) bool {
	if result.Details == nil || slices.Contains(result.Controls, kid) || slices.Contains(result.Details.RefusedKeys, kid) {
		return false
	}
	return p.hasTestIdentity() && slices.ContainsFunc(p.samples.Controls, func(c wire.Sample) bool { return c.KID == kid })
}

func (p *probeSchedule) completeDetails(report *wire.ProbeReport, ended time.Time) {
	if report.Details == nil {
		return
	}
	report.Details = new(*report.Details)
	report.Details.AgeMS = uint32(min(time.Since(ended).Milliseconds(), math.MaxUint32))
	if p.readsOneKey {
		report.Details.RefusedKeys = nil
	}
}
