package consumercmd

import (
	"context"
	"slices"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/probe"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// reloadDelay is the usual time for an asynchronous reload, such as that of nginx, and reloadGrace the
	// longest. Until that has passed, an acceptance causes another round instead of a report.
	reloadDelay = 500 * time.Millisecond
	reloadGrace = 10 * time.Second
	// quickProbe is the longest inconclusive round that can have been too early for such a reload.
	quickProbe = 5 * time.Second
	// Probes look like failed logins, so one that fails is repeated less and less often.
	firstProbeBackoff = time.Second
	maxProbeBackoff   = 5 * time.Minute
	// maxTokenBackoff applies while a service accepts a revoked JWT key. Its rejection must be seen before
	// the test token expires.
	maxTokenBackoff = time.Minute
	// maxControlBackoff is longer, because a verifier may never accept some trusted keys.
	maxControlBackoff = probeInterval
	// probeInterval is how long a change of the service alone can go unnoticed.
	probeInterval = time.Hour
	// maxAbandoned limits the consecutive rounds that a change may cancel, so that a slow probe still
	// leads to results during continuous revocations.
	maxAbandoned = 3
	// maxAbandonedForTests is that limit if the change is a new test certificate.
	maxAbandonedForTests = 2 * maxAbandoned
)

// probeInput identifies what a round has tested.
type probeInput struct {
	generation uint64 // of the files that were loaded before the round
	digest     string // of its samples
}

// An endpointResult is the result of a round, or of its first part.
type endpointResult struct {
	wire.EndpointReport
	input probeInput
	at    time.Time

	samples     *wire.Samples
	reportedFor *probeInput // nil until a report has it
}

// An endpoint is one URL or command. probeSchedule.mu guards its fields.
type endpoint struct {
	prober sampleProber

	result    *endpointResult // of the last complete round; may be nil
	round     *probeRound     // nil unless one is running
	retryAt   time.Time       // when to probe again without a change
	backoff   time.Duration
	isFailing bool // the retry is earlier than probeInterval
	abandoned int
}

// A probeRound is a running probe of one endpoint.
type probeRound struct {
	input      probeInput
	samples    *wire.Samples
	graceUntil time.Time // see reloadGrace
	cancel     context.CancelFunc
	done       chan struct{}

	progress   *endpointResult // may be nil
	isRetrying bool            // the service has accepted a sample before graceUntil
}

// isDue reports whether to start a round for an input. A renewal needs a recent result.
func (e *endpoint) isDue(input probeInput, renewAt time.Time) bool {
	now := time.Now()
	switch {
	case e.round != nil:
		return false
	case e.result == nil || e.result.input != input || !now.Before(e.retryAt):
		return true
	}
	return !now.Before(renewAt) && (e.result.at.Before(renewAt) || now.Sub(e.result.at) > maxProbeBackoff)
}

// current returns what to report about the service for an input, or nil. A result for other files must not
// prove that the service has a new key. That of a CA proves nothing that the files do not, so it is reported
// once even after a change. Otherwise a slow probe would show nothing during continuous revocations.
func (e *endpoint) current(input probeInput) *endpointResult {
	last := e.result
	if last != nil && last.reportedFor == nil && (last.input == input || !last.samples.Purpose.HasSamples()) {
		last.reportedFor = &input
		if last.input.generation != input.generation {
			last.Result.Accepted = withoutTests(last.Result.Accepted, last.samples)
		}
		return last
	}
	if last != nil && (last.reportedFor == nil || *last.reportedFor != input) {
		last = nil
	}
	if e.round == nil || e.round.input != input || e.round.progress == nil {
		return last
	}
	progress := e.round.progress
	hasNewAcceptance := last != nil && len(last.Result.Accepted) == 0 && len(progress.Result.Accepted) > 0
	if last == nil || last.input != input || hasNewAcceptance || (e.isFailing && !progress.Pending) {
		return progress
	}
	return last
}

// withoutTests removes test certificates from what a service has accepted before a reload. The cluster would
// conclude that it accepts them despite the newer list.
func withoutTests(accepted []wire.SampleID, samples *wire.Samples) []wire.SampleID {
	return slices.DeleteFunc(slices.Clone(accepted), func(id wire.SampleID) bool {
		return slices.ContainsFunc(samples.Samples, func(s wire.Sample) bool { return s.Test && s.SampleID == id })
	})
}

// finish records the result of a round, and schedules the next one.
func (e *endpoint) finish(round *probeRound, report wire.EndpointReport) {
	if e.result == nil || e.result.input != round.input {
		e.backoff = firstProbeBackoff
	}
	e.result = &endpointResult{EndpointReport: report, input: round.input, at: time.Now(), samples: round.samples}
	e.abandoned = 0
	result := &report.Result
	// A verifier may need time to learn a new key, and a rotation waits for that.
	lacksKey := slices.ContainsFunc(round.samples.Controls, func(c wire.Sample) bool { return !slices.Contains(result.Controls, c.KID) })
	e.isFailing = !passed(result) || len(keptKeys(result)) > 0 || lacksKey
	delay := probeInterval
	if e.isFailing {
		delay = min(e.backoff, maxControlBackoff)
		if !passed(result) {
			delay = min(delay, maxProbeBackoff)
		}
		if len(result.Accepted) > 0 && round.samples.Purpose.SignsTokens() && round.samples.TestIdentity != "" {
			delay = min(delay, maxTokenBackoff)
		}
		e.backoff = 2 * delay
	}
	if concrete, ok := e.prober.(*probe.Prober); ok && concrete.ResumesSessions() {
		delay = min(delay, probe.SessionInterval)
	}
	e.retryAt = time.Now().Add(jitter(delay))
}

// start runs a round in another goroutine. The caller holds p.mu. check is called before each JWT with a
// kid that the service may not know, and cancels the round if it fails.
func (p *probeSchedule) start(ctx context.Context, e *endpoint, check func(context.Context, string) error) {
	ctx, cancel := context.WithCancel(ctx)
	round := &probeRound{input: p.input, samples: p.samples, graceUntil: p.graceUntil, cancel: cancel, done: make(chan struct{})}
	e.round = round
	go func() {
		defer close(round.done)
		defer cancel()
		report := p.runRound(ctx, e.prober, round, func(context.Context) error {
			err := check(ctx, round.input.digest)
			if err != nil {
				cancel()
			}
			return err
		})
		p.update(func() {
			e.round = nil
			if ctx.Err() != nil {
				e.abandoned++
			} else {
				e.finish(round, report)
			}
		})
	}()
}

// runRound repeats a round that may have been too early for a reload.
func (p *probeSchedule) runRound(ctx context.Context, prober sampleProber, round *probeRound, check func(context.Context) error) wire.EndpointReport {
	for delay := reloadDelay; ; delay *= 2 {
		began := time.Now()
		isEarly := began.Before(round.graceUntil)
		attempt, stop := context.WithCancel(ctx)
		report := prober.Probe(attempt, round.samples, probe.Hooks{BeforeUnknownKID: check, Progress: func(progress wire.EndpointReport) {
			if isEarly && len(progress.Result.Accepted) > 0 {
				stop()
				return
			}
			p.update(func() {
				round.progress = &endpointResult{EndpointReport: progress, input: round.input, at: time.Now()}
				if len(progress.Result.Accepted) > 0 || !progress.Pending {
					round.isRetrying = false
				}
			})
		}})
		stop()
		accepted := len(report.Result.Accepted) > 0
		failedAtOnce := !passed(&report.Result) && delay == reloadDelay && time.Since(began) < quickProbe
		if !isEarly || (!accepted && !failedAtOnce) {
			return report
		}
		p.update(func() { round.isRetrying = accepted })
		if !sleepUntil(ctx, time.Now().Add(min(delay, time.Until(round.graceUntil)))) {
			return report
		}
	}
}
