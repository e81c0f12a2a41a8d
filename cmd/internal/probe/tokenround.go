package probe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// renewalRepeats excludes a service that accepts each token only once.
	renewalRepeats = 2
	// minTokenRejections suffice for a token that expires before all of its offers have been sent.
	minTokenRejections = 3
)

// A tokenSample is the test token of a revoked or withdrawn key pair.
type tokenSample struct {
	*testToken
	isWithdrawn bool
	wasAccepted bool // by this endpoint, before the round

	offers, rejections int
	isAccepted         bool
	rejectedAge        time.Duration // its age at the last of its first minTokenRejections rejections
}

// runWithTokens is run for a JWT key. Any service can show that it accepts a test token. Rejections come from
// the expired samples if the service's errors allow that, because those do not depend on the time.
func (r *round) runWithTokens(ctx context.Context, s *wire.Samples) error {
	samples := r.tokenSamples(s)
	controls, err := r.offerTokens(ctx, samples)
	if errors.Is(err, errCleartext) {
		r.tokenRefusal = err
		return r.run(ctx)
	}
	useExpired := false
	if err == nil {
		useExpired, err = r.mayUseExpired(ctx, controls)
	}
	if err == nil && useExpired {
		return r.run(ctx)
	}
	r.stopped = true
	switch {
	case err != nil:
	case len(controls) == 0:
		err = r.tokenRefusal
	default:
		err = r.decideByTokens(ctx, samples, controls)
	}
	r.noteForgery(err)
	return err
}

// mayUseExpired reports whether expired samples may show something. It finds that out with a key that the
// service has just accepted, so that a stale service does not use up the requests that its repair will need.
func (r *round) mayUseExpired(ctx context.Context, controls []*testToken) (bool, error) {
	if len(controls) > 0 {
		return r.distinguishesExpiry(ctx, r.controls[slices.IndexFunc(r.controls, func(c *item) bool { return c.KID == controls[0].kid })])
	}
	n := slices.IndexFunc(r.samples, func(it *item) bool { return r.acceptedTokens[it.KID] })
	if n < 0 || r.tokenRefusal == nil {
		return true, nil
	}
	return r.distinguishesExpiry(ctx, r.samples[n])
}

// offerTokens offers each sample once, and returns the controls that the service accepts.
func (r *round) offerTokens(ctx context.Context, samples []*tokenSample) ([]*testToken, error) {
	// A sample comes first, because a control with a new kid can make the verifier refresh a stale cache.
	if err := r.offerTokenSamples(ctx, samples[:min(len(samples), 1)], 1); err != nil {
		return nil, err
	}
	controls, err := r.offerTokenControls(ctx)
	if err != nil {
		return nil, err
	}
	return controls, r.offerTokenSamples(ctx, samples, 1)
}

// decideByTokens repeats the samples, and reports those that the service has rejected every time.
func (r *round) decideByTokens(ctx context.Context, samples []*tokenSample, controls []*testToken) error {
	for _, t := range controls {
		r.report.Controls = append(r.report.Controls, t.kid)
	}
	r.untestable = r.untestableKIDs(samples)
	if r.hooks.Progress != nil { // the repeats can take minutes, during which an earlier error would be shown
		r.hooks.Progress(r.result())
	}
	if err := r.repeatTokenSamples(ctx, samples); err != nil {
		return err
	}

	// The service may have stopped, or begun to refuse everything, since the controls.
	valid, _ := r.tokens.valid(controls[0].kid, r.Target())
	if len(valid) == 0 {
		return errors.New("the test tokens have expired during the probe, and the cluster has not renewed them")
	}
	control := valid[len(valid)-1]
	switch v, err := r.offerPacedToken(ctx, control, true); {
	case err != nil:
		return err
	case !v.isAcceptance():
		return fmt.Errorf("the service accepted a test token, and then refused one of the same key (%s)", v.response)
	}
	for _, sample := range samples {
		if err := r.concludeToken(ctx, sample, control); err != nil {
			return err
		}
	}
	r.untestable = r.untestableKIDs(samples)
	return nil
}

// untestableKIDs returns the undecided revoked kids that have no accepted token for another offer.
func (r *round) untestableKIDs(samples []*tokenSample) (kids []string) {
	for _, revoked := range r.samples {
		hasToken := slices.ContainsFunc(samples, func(t *tokenSample) bool {
			return t.kid == revoked.KID && (t.isAccepted || (t.wasAccepted && t.isValidIn(r.pacer.delay())))
		})
		if !hasToken && !slices.Contains(r.report.Rejected, revoked.SampleID) {
			kids = append(kids, revoked.KID)
		}
	}
	return kids
}

// repeatTokenSamples gives one sample after another the offers that it needs, because the tokens may expire
// before the limit allows that for all. Only then does any get more.
func (r *round) repeatTokenSamples(ctx context.Context, samples []*tokenSample) error {
	var exposed, others []*tokenSample
	for _, sample := range samples {
		switch {
		case !sample.wasAccepted || r.rejectedKIDs[sample.kid]:
		case r.exposedKIDs[sample.kid]:
			exposed = append(exposed, sample)
		default:
			others = append(others, sample)
		}
	}
	provable := slices.Concat(exposed, others)
	for _, sample := range provable {
		for n := 2; n <= minTokenRejections; n++ {
			if err := r.offerTokenSamples(ctx, []*tokenSample{sample}, n); err != nil {
				return err
			}
		}
	}
	offers := min(maxBatchRequests/max(len(samples), 1), maxUnknownKIDs) - 1
	for n := minTokenRejections + 1; n <= offers; n++ {
		if err := r.offerTokenSamples(ctx, provable, n); err != nil {
			return err
		}
	}
	return nil
}

// tokenSamples prefers the newest token that the endpoint has accepted. Another can only show an acceptance.
func (r *round) tokenSamples(s *wire.Samples) (samples []*tokenSample) {
	for n, stored := range slices.Concat(s.Samples, s.Withdrawn) {
		tokens, accepted := r.tokens.valid(stored.KID, r.Target())
		if len(accepted) > 0 {
			tokens = accepted
		}
		if len(tokens) > 0 {
			samples = append(samples, &tokenSample{testToken: tokens[len(tokens)-1], isWithdrawn: n >= len(s.Samples), wasAccepted: len(accepted) > 0})
		}
	}
	return samples
}

// offerTokenSamples offers each sample once more, unless it has had n offers, is decided, or would expire
// before the limit allows the request.
func (r *round) offerTokenSamples(ctx context.Context, samples []*tokenSample, n int) error {
	for _, sample := range samples {
		if sample.offers >= n || sample.isAccepted || !sample.isValidIn(r.pacer.delay()) {
			continue
		}
		sample.offers++
		v, err := r.offerPacedToken(ctx, sample.testToken, false)
		if err == nil && v.isAcceptance() {
			err = r.checkForgery(ctx, sample.testToken)
		}
		switch {
		case err != nil:
			return err
		case v.isRejection():
			sample.rejections++
			r.rejectedTokens++
			if sample.rejections <= minTokenRejections {
				sample.rejectedAge = time.Since(sample.issuedAt)
			}
		case v.isAcceptance():
			sample.isAccepted = true
			r.acceptToken(sample)
		}
	}
	return nil
}

func (r *round) acceptToken(sample *tokenSample) {
	r.recordAcceptance(sample.testToken)
	r.tokens.record(r.Target(), func(h *tokenHistory) { delete(h.RejectedAges, sample.claims.ID) })
	r.acceptedTokens[sample.kid] = true
	delete(r.rejectedKIDs, sample.kid)
	if sample.isWithdrawn {
		r.details.WithdrawnAccepted = append(r.details.WithdrawnAccepted, sample.kid)
		return
	}
	r.exposedKIDs[sample.kid] = true
	r.report.Accepted = append(r.report.Accepted, wire.SampleID{KID: sample.kid})
	r.reportAcceptances()
}

// concludeToken reports a sample as rejected if only the loss of its key explains that.
func (r *round) concludeToken(ctx context.Context, sample *tokenSample, control *testToken) error {
	needed := minTokenRejections
	if r.rejectedKIDs[sample.kid] {
		needed = 1
	}
	if sample.isAccepted || !sample.wasAccepted || sample.rejections < needed || !control.hasClaimsOf(sample.testToken) {
		return nil
	}
	if err := r.ruleOutAge(ctx, sample, control); err != nil {
		if sample.isWithdrawn { // it must not change the result for a revocation
			return nil
		}
		if !sample.isValid() && !errors.Is(err, errLimitsAge) { // no later round can help, so keep the other results
			return nil
		}
		return err
	}
	r.rejectedKIDs[sample.kid] = true
	if sample.isWithdrawn {
		r.details.WithdrawnRejected = append(r.details.WithdrawnRejected, sample.kid)
	} else {
		r.report.Rejected = append(r.report.Rejected, wire.SampleID{KID: sample.kid})
	}
	return nil
}

// offerTokenControls returns the tokens of trusted key pairs that every worker of the service accepts.
func (r *round) offerTokenControls(ctx context.Context) (accepted []*testToken, _ error) {
	var refused []*testToken
	for _, control := range r.controls {
		valid, _ := r.tokens.valid(control.KID, r.Target())
		if len(valid) == 0 {
			continue
		}
		t := valid[len(valid)-1]
		v, err := r.offerTokenControl(ctx, t)
		switch {
		case err != nil:
			return nil, err
		case v.isAcceptance():
			accepted = append(accepted, t)
		default:
			refused = append(refused, t)
			r.tokenRefusal = fmt.Errorf("the service refuses the test identity %.64s (%s): it lacks the keys, or does not admit that subject, audience and issuer", r.identity, v.response)
		}
	}
	for _, t := range refused {
		if t.isFresh() && slices.ContainsFunc(accepted, t.hasClaimsOf) {
			r.details.RefusedKeys = append(r.details.RefusedKeys, t.kid)
		}
	}
	return accepted, nil
}

// A refusal is the last response to a trusted key pair's token, if that was not an acceptance.
type refusal struct {
	verdict
	at time.Time
}

// offerTokenControl repeats a refused token only once a minute while the service accepts a revoked key. Such a
// service is probed often, and each refusal uses a request that its repair will need.
func (r *round) offerTokenControl(ctx context.Context, t *testToken) (verdict, error) {
	if last, ok := r.refusals[t.kid]; ok && len(r.report.Accepted) > 0 && time.Since(last.at) < paceWindow {
		return last.verdict, nil
	}
	delete(r.refusals, t.kid)
	v, err := r.offerPacedToken(ctx, t, true)
	if err == nil && v.isAcceptance() {
		v, err = r.confirmToken(ctx, t, repeats-1)
	}
	if err == nil && !v.isAcceptance() {
		r.refusals[t.kid] = refusal{v, time.Now()}
	}
	return v, err
}

// offerPacedToken is offerToken within the limit on kids that the service may not know.
func (r *round) offerPacedToken(ctx context.Context, t *testToken, isControl bool) (verdict, error) {
	if isControl && r.pacer.known[t.kid] {
		r.pacer.record()
	} else if err := r.pace(ctx); err != nil {
		return verdict{}, err
	}
	v, err := r.offerToken(ctx, t)
	isAccepted := err == nil && v.isAcceptance()
	if isAccepted || isDialError(err) || errors.Is(err, errCleartext) {
		r.pacer.refund(1)
	}
	r.pacer.known[t.kid] = isControl && isAccepted
	return v, err
}

// distinguishesExpiry reports whether the service responds to the expired JWT of a key that it has
// differently than to a forgery. Otherwise its responses to expired samples show nothing.
func (r *round) distinguishesExpiry(ctx context.Context, expired *item) (bool, error) {
	offer, err := r.unpaced(ctx, expired)
	var v verdict
	if err == nil {
		v, err = offer(ctx)
	}
	if errors.Is(err, errUnstable) {
		return false, nil
	}
	r.noteForgery(err)
	return v.isAcceptance(), err
}

// confirmToken offers a trusted token that the service has just accepted n more times, and records the
// acceptance if it repeats.
func (p *Prober) confirmToken(ctx context.Context, t *testToken, n int) (v verdict, err error) {
	if err := p.checkForgery(ctx, t); err != nil {
		return verdict{}, err
	}
	if _, accepted := p.tokens.valid(t.kid, p.Target()); !slices.Contains(accepted, t) {
		if err := p.checkAgeLimit(ctx, t); err != nil {
			return verdict{}, err
		}
	}
	for range n {
		if v, err = p.offerToken(ctx, t); err != nil || !v.isAcceptance() {
			return v, err
		}
	}
	p.recordAcceptance(t)
	return v, nil
}

func (p *Prober) recordAcceptance(t *testToken) {
	p.tokens.record(p.Target(), func(h *tokenHistory) {
		h.Accepted[t.claims.ID] = true
		h.kids[t.kid] = true
		h.acceptsForgery = false
		h.noteAcceptedAge(t)
	})
}

// offerRenewed reports whether the service has accepted all tokens. It stops at the first that it does not,
// which may have caused a download. It may run during a round.
func (p *Prober) offerRenewed(ctx context.Context, tokens []*testToken) (bool, error) {
	for _, t := range tokens {
		v, err := p.offerToken(ctx, t)
		if err == nil && v.isAcceptance() {
			v, err = p.confirmToken(ctx, t, renewalRepeats-1)
		}
		if err != nil || !v.isAcceptance() {
			return false, err
		}
	}
	return true, nil
}
