package probe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Hooks let the caller follow a round. Each may be nil.
type Hooks struct {
	// Progress receives what the round has shown so far. That is Pending until it has rejections.
	Progress func(wire.EndpointReport)
	// BeforeUnknownKID is called before each JWT that can make the service download its keys. An error
	// prevents that request.
	BeforeUnknownKID func(context.Context) error
}

// Probe runs one round. It reports an accepted sample even if the round is inconclusive. If the cluster has
// no control, the result has neither controls nor rejections, and is not inconclusive.
func (p *Prober) Probe(ctx context.Context, s *wire.Samples, hooks Hooks) wire.EndpointReport {
	timeout := roundTimeout
	if s.Purpose.SignsTokens() {
		timeout += time.Duration((len(s.Samples)+len(s.Withdrawn))*p.pacer.service.probers) * paceWindow
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r := &round{Prober: p, hooks: hooks, purpose: s.Purpose, identity: s.TestIdentity, verdicts: map[*item]verdict{}, acceptedTokens: map[string]bool{},
		takesResumption: s.TakesResumption, hasOtherClients: s.HasOtherClients}
	if err := r.prepare(ctx, s); err != nil {
		return wire.EndpointReport{Target: p.Target(), Result: wire.ProbeReport{Inconclusive: printable(err.Error())}}
	}
	var err error
	if s.Purpose.SignsTokens() {
		err = r.runWithTokens(ctx, s)
	} else {
		err = r.run(ctx)
	}
	if err != nil {
		r.fail(err)
	}
	p.resumes = r.sawResumption
	p.sessions.evict(p.Target(), slices.Concat(r.samples, r.controls))
	p.sessions.flush()
	if !r.stopped {
		r.offerWithdrawn(ctx, s.Withdrawn)
	}
	if ctx.Err() == nil {
		p.tokens.record(p.Target(), func(h *tokenHistory) {
			r.acceptsForgery = r.acceptsForgery || h.hasUnreportedForgery
			h.hasUnreportedForgery = false
		})
	}
	if r.acceptsForgery && r.report.Inconclusive == "" {
		r.fail(errForgedSignature)
	}
	if len(r.report.Accepted) > 0 || r.acceptsForgery { // the service has changed
		clear(p.rejectedKIDs)
	}
	if r.acceptsForgery {
		p.tokens.record(p.Target(), func(h *tokenHistory) { clear(h.Accepted) })
	}
	return r.result()
}

type round struct {
	*Prober
	hooks    Hooks
	purpose  lifecycle.Purpose
	identity string // "" without a test identity

	start, unpaced    protocol
	logsIn            bool // it presents certificates with their private keys
	samples, controls []*item

	otherControls   []*item // see wire.Samples; one that the service accepts is added to controls
	hasOtherClients bool

	sessionLogin    sessionLogin    // nil unless the probe can resume sessions
	takesResumption bool            // see wire.Samples
	sawResumption   bool            // the service has resumed a session, of a control or a sample
	resumedRevoked  bool            // it has resumed that of a sample
	withoutSession  []wire.SampleID // see wire.EndpointReport

	verdicts         map[*item]verdict
	checkedControls  bool            // see checkControls
	stopped          bool            // after an error, which more JWTs could make worse, or if they would show nothing
	acceptedTokens   map[string]bool // the revoked and withdrawn kids whose test token the service has accepted
	rejectedTokens   int             // these requests count toward the first batch
	tokenRefusal     error           // why a test token was not accepted; may be nil
	untestable       []string        // see wire.EndpointReport
	report           wire.ProbeReport
	details          wire.ProbeDetails
	acceptedControls []wire.SampleID
	acceptsForgery   bool
}

// fail makes the round inconclusive, and keeps only its acceptances.
func (r *round) fail(err error) {
	r.report = wire.ProbeReport{Accepted: r.report.Accepted, Inconclusive: printable(err.Error())}
	r.details = wire.ProbeDetails{WithdrawnAccepted: r.details.WithdrawnAccepted}
	r.untestable, r.withoutSession = nil, nil
}

// result returns what the round has shown. The round only appends to its lists, so they can be shared.
func (r *round) result() wire.EndpointReport {
	e := wire.EndpointReport{Target: r.Target(), Result: r.report, AcceptedControls: r.acceptedControls, AcceptsForgery: r.acceptsForgery, Untestable: r.untestable,
		Resumption: r.resumption(), WithoutSession: r.withoutSession}
	e.Result.Details = new(r.details)
	return e
}

// reportAcceptances passes on what the service has accepted, which need not wait for the end of a slow round.
func (r *round) reportAcceptances() {
	if r.hooks.Progress != nil {
		r.hooks.Progress(wire.EndpointReport{Target: r.Target(), Pending: true, Result: wire.ProbeReport{Accepted: r.report.Accepted}, AcceptedControls: r.acceptedControls,
			Resumption: r.resumption()})
	}
}

func (r *round) prepare(ctx context.Context, s *wire.Samples) (err error) {
	if r.samples, err = verifyAll(s.Purpose, s.Samples); err != nil {
		return err
	}
	if r.controls, err = verifyAll(s.Purpose, s.Controls); err != nil {
		return err
	}
	if r.otherControls, err = verifyAll(s.Purpose, s.OtherControls); err != nil {
		return err
	}
	for _, control := range slices.Concat(r.controls, r.otherControls) {
		control.isControl = true
	}
	if r.start, err = r.chooseProtocol(ctx); err != nil {
		return err
	}
	if r.isPaced() {
		r.unpaced = r.start
		r.start = r.paced(r.unpaced)
	}
	if s.Purpose == lifecycle.ForSSH {
		r.chooseLogins()
	}
	return nil
}

func (r *round) run(ctx context.Context) error {
	if err := r.offerTestControls(ctx); err != nil {
		return err
	}
	for _, b := range r.batches() {
		if err := r.runBatch(ctx, b); err != nil {
			return err
		}
		if r.hooks.Progress != nil && len(r.report.Controls) > 0 {
			r.hooks.Progress(r.result())
		}
	}
	switch {
	case len(r.controls) == 0 && !r.logsIn: // not the service's fault
		r.config.Log.Warn("no rejection can be tested, because the cluster has no control: the key needs an active version, and a CA a valid client or login certificate")
	case len(r.report.Controls) == 0 && r.mayAdmitOtherClients():
		r.config.Log.Warn("no rejection can be tested, because the service admits none of the clients that the cluster has offered: give the consumer a test identity with chancery consumer register --probe-as")
	case len(r.report.Controls) == 0:
		return r.noControl()
	}
	return nil
}

// mayAdmitOtherClients reports whether a working service could have refused every control, because they all
// belong to the clients of other services.
func (r *round) mayAdmitOtherClients() bool {
	if !r.hasOtherClients || r.logsIn {
		return false
	}
	return !slices.ContainsFunc(slices.Concat(r.controls, r.otherControls), func(c *item) bool {
		outcome := r.verdicts[c].outcome
		mayBeForNames := outcome == rejected || outcome == failed
		wasAdmitted := r.admitted != nil && r.admitted.Controls(c.cert) && r.admitted.SameNames(c.cert)
		return c.Test || wasAdmitted || !mayBeForNames
	})
}

// offerTestControls comes first, because the cluster waits at most a minute for their acceptance before it
// revokes one of them.
func (r *round) offerTestControls(ctx context.Context) error {
	for _, control := range r.controls {
		if !control.Test {
			continue
		}
		if err := r.offerControl(ctx, control, r.controlRepeats()); err != nil {
			return err
		}
		if r.verdicts[control].isAcceptance() {
			r.sessions.flush()
			r.reportAcceptances()
		}
	}
	return nil
}

func (r *round) runBatch(ctx context.Context, b batch) error {
	// Samples come first, because a control with a new kid can make the verifier refresh a stale cache.
	if r.isPaced() { // find every accepted kid before the slow part
		if err := r.offerSamples(ctx, b.samples, times(1)); err != nil {
			return err
		}
		all := b.repeats
		b.repeats = func(it *item) int { return all(it) - 1 }
	}
	if !r.refusesAllControls() {
		if err := r.offerSamples(ctx, b.samples, b.repeats); err != nil {
			return err
		}
	}
	if err := r.resumeSessions(ctx, b.samples); err != nil {
		return err
	}
	if err := r.offerControls(ctx); err != nil || len(r.report.Controls) == 0 {
		return err
	}
	if r.logsIn { // logins also fail while a service restarts, which may have ended just before the controls
		if err := r.offerSamples(ctx, b.samples, times(1)); err != nil {
			return err
		}
	}
	for _, sample := range b.samples {
		if err := r.conclude(sample); err != nil {
			return err
		}
	}
	return nil
}

// offer is repeat with the round's protocol. It notes the errors that matter beyond one item.
func (r *round) offer(ctx context.Context, it *item, n int, expected func(verdict) bool) (verdict, error) {
	v, err := repeat(ctx, r.start, it, n, expected)
	r.noteForgery(err)
	if err != nil && r.isPaced() {
		r.stopped = true
	}
	return v, err
}

func (r *round) noteForgery(err error) {
	if _, ok := errors.AsType[forgeryError](err); ok {
		r.acceptsForgery = true
	}
}

// offerSamples offers each sample up to n times, unless an earlier offer was not a rejection.
func (r *round) offerSamples(ctx context.Context, samples []*item, n func(*item) int) error {
	var errs []error
	for _, sample := range samples {
		earlier, offered := r.verdicts[sample]
		if (offered && !earlier.isRejection()) || n(sample) == 0 {
			continue
		}
		v, err := r.offer(ctx, sample, n(sample), verdict.isRejection)
		if err != nil {
			if errs = append(errs, err); len(errs) == maxErrors || r.stopped {
				break
			}
			continue
		}
		if !offered || v.outcome < earlier.outcome {
			r.verdicts[sample] = v
		}
		if v.isAcceptance() {
			r.report.Accepted = append(r.report.Accepted, sample.SampleID)
			r.reportAcceptances()
			if err := r.storeSessions(ctx, sample); err != nil {
				return err
			}
		} else if err := r.checkControls(ctx); err != nil {
			return err
		}
	}
	if len(errs) > 0 {
		return errs[0]
	}
	return nil
}

// checkControls offers the controls of a JWT key once, after the first kid that the service does not know.
// An error then ends the round, because the service may have reached its limit on downloads.
func (r *round) checkControls(ctx context.Context) error {
	if !r.isPaced() || r.checkedControls {
		return nil
	}
	r.checkedControls = true
	for _, control := range r.controls {
		v, err := r.offer(ctx, control, 1, verdict.isAcceptance)
		if err != nil {
			return err
		}
		if !v.isAcceptance() {
			r.verdicts[control] = v
		}
	}
	return nil
}

// refusesAllControls reports whether no rejection can count in this round. Each JWT is then still offered
// once, because a service that never reloads refuses the new keys and accepts the revoked ones.
func (r *round) refusesAllControls() bool {
	return r.checkedControls && !slices.ContainsFunc(r.controls, func(c *item) bool {
		v, offered := r.verdicts[c]
		return !offered || v.isAcceptance()
	})
}

func (r *round) controlRepeats() int {
	if r.purpose == lifecycle.ForSSH {
		return 1 // sshd penalizes each connection
	}
	return repeats // a control is proof for a rotation, so every worker must accept it
}

// offerControl records the verdict, and the acceptance of a certificate.
func (r *round) offerControl(ctx context.Context, control *item, n int) error {
	v, err := r.offer(ctx, control, n, verdict.isAcceptance)
	if err != nil {
		return err
	}
	r.verdicts[control] = v
	if !v.isAcceptance() || control.cert == nil {
		return nil
	}
	r.admitted = control.cert
	if err := r.storeSessions(ctx, control); err != nil { // the cluster may revoke it once it is reported
		return err
	}
	if !slices.Contains(r.acceptedControls, control.SampleID) {
		r.acceptedControls = append(r.acceptedControls, control.SampleID)
	}
	return nil
}

// offerControls shows which controls the service accepts after the samples.
func (r *round) offerControls(ctx context.Context) error {
	r.checkedControls = r.isPaced()
	r.report.Controls, r.details.RefusedKeys = nil, nil
	for _, control := range r.controls {
		n := r.controlRepeats()
		if earlier, offered := r.verdicts[control]; offered && earlier.isAcceptance() {
			n = 1
		} else if offered && !control.Test { // a test certificate may have come while the service was starting
			continue
		}
		if err := r.offerControl(ctx, control, n); err != nil {
			return err
		}
		if r.verdicts[control].isAcceptance() && !slices.Contains(r.report.Controls, control.KID) {
			r.report.Controls = append(r.report.Controls, control.KID)
		}
	}
	if err := r.offerOtherControls(ctx); err != nil {
		return err
	}
	for _, control := range r.controls {
		if r.refusesKeyOf(control) && !slices.Contains(r.details.RefusedKeys, control.KID) {
			r.details.RefusedKeys = append(r.details.RefusedKeys, control.KID)
		}
	}
	return nil
}

// offerOtherControls looks for a client that the service admits, for each CA key whose controls it has refused.
func (r *round) offerOtherControls(ctx context.Context) error {
	for _, control := range r.otherControls {
		if slices.Contains(r.report.Controls, control.KID) {
			continue
		}
		if err := r.offerControl(ctx, control, r.controlRepeats()); err != nil {
			return err
		}
		if r.verdicts[control].isAcceptance() {
			r.controls = append(r.controls, control)
			r.report.Controls = append(r.report.Controls, control.KID)
		}
	}
	return nil
}

// refusesKeyOf reports whether the service has refused a control because of its key. A certificate can also
// be refused for its names, so the service must have accepted those from another CA key.
func (r *round) refusesKeyOf(control *item) bool {
	if !r.refusesAllControlsOf(control.KID) {
		return false
	}
	return control.cert == nil || slices.ContainsFunc(r.controls, func(c *item) bool {
		return r.verdicts[c].isAcceptance() && c.controls(control) && c.hasNamesOf(control)
	})
}

// refusesAllControlsOf reports whether a key has controls, and the service has accepted none of them.
func (r *round) refusesAllControlsOf(kid string) bool {
	offered := slices.ContainsFunc(r.controls, func(c *item) bool { return c.KID == kid })
	return offered && !slices.Contains(r.report.Controls, kid)
}

// offerWithdrawn runs last and only logs its errors, so that only an accepted forgery can change the result
// for a revocation.
func (r *round) offerWithdrawn(ctx context.Context, samples []wire.Sample) {
	items, err := verifyAll(r.purpose, samples)
	items = slices.DeleteFunc(items, func(it *item) bool { return r.acceptedTokens[it.KID] })
	n := repeats
	if r.isPaced() {
		n = 1
	}
	for _, it := range items {
		var v verdict
		if v, err = repeat(ctx, r.start, it, n, verdict.isRejection); err != nil {
			break
		}
		if v.isAcceptance() {
			r.details.WithdrawnAccepted = append(r.details.WithdrawnAccepted, it.KID)
		} else if v.isRejection() && !r.resemblesControl(v) {
			r.details.WithdrawnRejected = append(r.details.WithdrawnRejected, it.KID)
		}
	}
	r.noteForgery(err)
	if err != nil && ctx.Err() == nil {
		r.config.Log.Warn("cannot probe with the withdrawn keys", "err", printable(err.Error()))
	}
}

// repeat offers an item up to n times, and returns the first verdict that is not expected, or the weakest.
func repeat(ctx context.Context, start protocol, it *item, n int, expected func(verdict) bool) (weakest verdict, _ error) {
	offer, err := start(ctx, it)
	if err != nil {
		return verdict{}, err
	}
	for i := range n {
		v, err := offer(ctx)
		if err != nil || !expected(v) {
			return v, err
		}
		if i == 0 || v.outcome < weakest.outcome {
			weakest = v
		}
	}
	return weakest, nil
}

// conclude reports a sample as rejected if only its revocation explains that.
func (r *round) conclude(sample *item) error {
	v := r.verdicts[sample]
	switch {
	case v.isAcceptance() || sample.expired():
	case v.outcome == unclear:
		return fmt.Errorf("%s was refused, but not as untrusted: %s", sample, v.response)
	case sample.cert == nil && r.resemblesControl(v):
		return errors.New("the service responds to a revoked key and its forgery as it does to a trusted key: it must check the signature before the expiry")
	case !r.showsRevocation(sample):
		if r.identity == "" || sample.Test { // otherwise a test certificate stands for it
			r.config.Log.Warn("a rejected certificate does not count as tested: the service must accept a valid one with the same names, profile and type of key", "serial", sample.Serial)
		}
		if v.outcome != failed {
			r.details.Refused = append(r.details.Refused, sample.SampleID)
		}
	case r.acceptsSampleOf(sample.KID): // the rejection must not count for the other revocations on that list
		r.details.Refused = append(r.details.Refused, sample.SampleID)
	case r.mayBeResumed(sample) && !r.takesResumption: // the cluster would count a rejection
		r.details.Refused = append(r.details.Refused, sample.SampleID)
	default:
		r.report.Rejected = append(r.report.Rejected, sample.SampleID)
		if r.mayBeResumed(sample) {
			r.withoutSession = append(r.withoutSession, sample.SampleID)
		}
		if r.isPaced() {
			r.rejectedKIDs[sample.KID] = true
		}
	}
	return nil
}

// showsRevocation reports whether the service had no other reason to reject a sample.
func (r *round) showsRevocation(sample *item) bool {
	outcome := r.verdicts[sample].outcome
	if outcome != revoked && r.refusesAllControlsOf(sample.KID) { // it may lack that CA's certificate or CRL
		return false
	}
	ignoresNames := outcome == untrusted && !r.selectsClients()
	return outcome == revoked || slices.ContainsFunc(r.controls, func(c *item) bool {
		return r.verdicts[c].isAcceptance() && c.controls(sample) && (ignoresNames || c.hasNamesOf(sample))
	})
}

// selectsClients reports whether the service has refused a valid certificate.
func (r *round) selectsClients() bool {
	return slices.ContainsFunc(r.controls, func(c *item) bool { return !r.verdicts[c].isAcceptance() })
}

// resemblesControl reports whether an accepted control got the same response as a rejected signature.
func (r *round) resemblesControl(v verdict) bool {
	return slices.ContainsFunc(r.controls, func(c *item) bool { return r.verdicts[c] == verdict{accepted, v.response} })
}

func (r *round) acceptsSampleOf(kid string) bool {
	return slices.ContainsFunc(r.report.Accepted, func(id wire.SampleID) bool { return id.KID == kid })
}

func (r *round) noControl() error {
	switch {
	case len(r.controls) == 0 && r.config.KeyDir == "":
		return errors.New("the cluster has no valid certificate for this machine's probe key: check the test identity with chancery consumer show, and use the context file of the last enrolment")
	case len(r.controls) == 0:
		return errors.New("there is no control: add the key of a valid client certificate to --probe-keys")
	case r.tokenRefusal != nil:
		return r.tokenRefusal
	case r.controls[0].Test:
		return fmt.Errorf("the service refuses the test identity %.64s (%s): admit that name, and check the service's CAs and revocation lists", r.identity, r.verdicts[r.controls[0]].response)
	case !r.purpose.HasSamples():
		return fmt.Errorf("the service refuses every valid certificate, such as %s (%s): check its CAs and revocation lists", r.controls[0], r.verdicts[r.controls[0]].response)
	case r.isPaced() && r.identity != "":
		return errors.New("the agent has no test JWT yet, and the service responds to every expired one as to a forgery: the agent's log has the cause, such as an enrolment that awaits acceptance, and it asks again within five minutes")
	case r.url == nil:
		return errors.New("the command rejects every trusted key: it must exit with 0 for a valid signature, even of an expired JWT")
	}
	return errors.New("the service responds to every trusted key as to a forgery: it lacks the keys, or its errors do not distinguish an expired token from a bad signature, which needs consumer register --probe-as")
}
