package consumercmd

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// reloadDelay is the time for an asynchronous reload, such as that of nginx.
	reloadDelay = 500 * time.Millisecond
	// quickProbe is the longest probe that can have been too early for such a reload.
	quickProbe = 5 * time.Second
	// Probes look like failed logins, so one that fails is repeated less and less often.
	firstProbeBackoff = time.Second
	maxProbeBackoff   = 5 * time.Minute
	// maxControlBackoff is longer, because a verifier may never accept some trusted keys.
	maxControlBackoff = probeInterval
	// probeInterval is how long a change of the service alone can go unnoticed.
	probeInterval = time.Hour
	// maxAbandoned limits the consecutive probes that a change may cancel, so that a slow probe still
	// leads to reports during continuous revocations.
	maxAbandoned = 3
)

// A sampleProber is a *probe.Prober, except in tests.
type sampleProber interface {
	Fetch(ctx context.Context, c *client.Client, consumer, key, instance string) (*wire.Samples, error)
	Run(ctx context.Context, samples *wire.Samples) *wire.ProbeReport
}

// A probeSchedule has the last probe's result, and decides when to probe again.
type probeSchedule struct {
	prober sampleProber
	// readsOneKey means that the service gets a new key only at its activation, so a rotation must not
	// wait until it accepts that key.
	readsOneKey bool

	result         *wire.ProbeReport
	generation     uint64    // of the files that were loaded before the probe
	digest         string    // of its samples
	at             time.Time // when it ended
	retryAt        time.Time // when to probe again without a change
	hasKeyControls bool      // its controls were signatures, not certificates
	backoff        time.Duration
	abandoned      int

	trustSet trustSetID // when the samples were last fetched
	fetchAt  time.Time  // when to fetch them again without a change
}

// isDue reports whether to probe although nothing has changed. A renewal needs a recent result.
func (p *probeSchedule) isDue(renewAt time.Time) bool {
	now := time.Now()
	if !p.retryAt.IsZero() && !now.Before(p.retryAt) {
		return true
	}
	return !now.Before(renewAt) && (p.at.Before(renewAt) || now.Sub(p.at) > maxProbeBackoff)
}

// probe returns a result that is newer than the files, for the current samples. It
// returns nil after an error, and if a change has made the running probe obsolete.
func (r *reporter) probe(ctx context.Context, files contents) (*wire.ProbeReport, error) {
	p, generation := r.probes, files.generation
	reloaded := generation != p.generation
	if !reloaded && files.trustSet == p.trustSet && time.Now().Before(p.fetchAt) && !p.isDue(r.renewAt) {
		return p.result, nil
	}
	p.fetchAt = time.Time{} // until there is a result for the new samples
	samples, err := r.fetchSamples(ctx)
	if err != nil {
		return nil, err
	}
	p.trustSet = files.trustSet
	if p.result == nil || reloaded || samples.Digest != p.digest {
		p.backoff = firstProbeBackoff
	} else if !p.isDue(r.renewAt) {
		p.fetchAt = time.Now().Add(r.sampleInterval())
		return p.result, nil
	}
	round, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	if p.result != nil && p.abandoned < maxAbandoned { // never with --once
		watching.Go(func() {
			r.awaitObsolete(round, generation, samples.Digest)
			cancel()
		})
	}
	began := time.Now()
	result := p.prober.Run(round, samples)
	if reloaded && r.files.reload != nil && !passed(result) && time.Since(began) < quickProbe && sleepUntil(round, time.Now().Add(reloadDelay)) {
		result = p.prober.Run(round, samples)
	}
	if round.Err() != nil {
		p.abandoned++
		r.files.notify()
		return nil, ctx.Err()
	}
	p.result, p.generation, p.digest, p.abandoned = result, generation, samples.Digest, 0
	p.at = time.Now()
	p.retryAt = p.at.Add(jitter(probeInterval))
	p.hasKeyControls = samples.Purpose.HasSamples()
	// A verifier may need time to learn a new key, and a rotation waits for that.
	if !passed(result) || len(keptKeys(result)) > 0 || slices.ContainsFunc(samples.Controls, func(c wire.Sample) bool { return !slices.Contains(result.Controls, c.KID) }) {
		delay := min(p.backoff, maxControlBackoff)
		if !passed(result) {
			delay = min(delay, maxProbeBackoff)
		}
		p.retryAt, p.backoff = p.at.Add(jitter(delay)), 2*delay
	}
	return result, nil
}

// complete adds the age of the last result to its report, and removes the proofs that it contradicts. The
// agent verifies canaries with its own copy of the keys, which shows nothing about the service.
func (p *probeSchedule) complete(req *wire.ConfirmTrustSet) {
	if p.result.Details != nil {
		report, details := *p.result, *p.result.Details
		details.AgeMS = uint32(min(time.Since(p.at).Milliseconds(), math.MaxUint32))
		if p.readsOneKey {
			details.RefusedKeys = nil
		}
		report.Details = &details
		req.Probe = &report
	}
	if p.hasKeyControls && !p.readsOneKey && len(p.result.Controls) > 0 {
		req.Verified = nil // the accepted controls are the proofs
		if len(req.VerifiedAlgorithm) == 0 {
			req.Challenge = ""
		}
	}
}

// keptKeys returns the withdrawn kids that the service has accepted.
func keptKeys(p *wire.ProbeReport) []string {
	if p.Details == nil {
		return nil
	}
	return p.Details.WithdrawnAccepted
}

// sampleInterval limits a fleet to 100 requests for samples a second, each of which involves the leader.
func (r *reporter) sampleInterval() time.Duration { return listSpacing * r.window() }

func (r *reporter) fetchSamples(ctx context.Context) (*wire.Samples, error) {
	samples, err := r.probes.prober.Fetch(ctx, r.follower.Client, r.follower.Consumer, r.follower.Key, r.follower.Instance)
	if err != nil {
		return nil, fmt.Errorf("fetch the samples for the probe: %w", err)
	}
	return samples, nil
}

// awaitObsolete returns when the files or the samples have changed, or ctx ends.
func (r *reporter) awaitObsolete(ctx context.Context, generation uint64, digest string) {
	for sleepUntil(ctx, time.Now().Add(max(r.every, r.sampleInterval(), quickProbe))) {
		if files, err := r.files.loaded(); err != nil || files.generation != generation {
			return
		}
		if samples, err := r.fetchSamples(ctx); err == nil && samples.Digest != digest {
			return
		}
	}
}

func passed(p *wire.ProbeReport) bool { return p.Inconclusive == "" && len(p.Accepted) == 0 }

func describeProbe(p *wire.ProbeReport) string {
	var accepted []string
	for _, id := range p.Accepted {
		if id.Serial != "" {
			accepted = append(accepted, "certificate "+id.Serial)
		} else {
			accepted = append(accepted, "key "+id.KID)
		}
	}
	switch {
	case len(accepted) > 0:
		return "the verifier accepts what is revoked: " + strings.Join(accepted, ", ")
	case p.Inconclusive != "":
		return "inconclusive: " + p.Inconclusive
	case len(p.Controls) == 0:
		return "not tested: the cluster has no valid key or certificate to offer as a control"
	}
	text := fmt.Sprintf("%d revoked samples rejected, %d trusted keys accepted", len(p.Rejected), len(p.Controls))
	if p.Details != nil && len(p.Details.RefusedKeys) > 0 {
		text += fmt.Sprintf(", %d refused", len(p.Details.RefusedKeys))
	}
	if kept := keptKeys(p); len(kept) > 0 {
		text += "; it still accepts withdrawn keys: " + strings.Join(kept, ", ")
	}
	return text
}
