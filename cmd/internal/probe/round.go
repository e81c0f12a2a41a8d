package probe

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Run probes the verifier once. It reports an accepted sample even if the round is inconclusive. If the
// cluster has no control, the report has neither controls nor rejections, and is not inconclusive.
func (p *Prober) Run(ctx context.Context, s *wire.Samples) *wire.ProbeReport {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	r := &round{Prober: p, purpose: s.Purpose, verdicts: map[*item]verdict{}}
	if err := r.prepare(ctx, s); err != nil {
		return &wire.ProbeReport{Inconclusive: printable(err.Error())}
	}
	if err := r.run(ctx); err != nil {
		r.report = wire.ProbeReport{Accepted: r.report.Accepted, Inconclusive: printable(err.Error())}
		r.details = wire.ProbeDetails{}
	}
	if s.Extended {
		r.offerWithdrawn(ctx, s.Withdrawn)
		r.report.Details = &r.details
	}
	return &r.report
}

type round struct {
	*Prober
	purpose           lifecycle.Purpose
	start             protocol
	samples, controls []*item
	verdicts          map[*item]verdict
	report            wire.ProbeReport
	details           wire.ProbeDetails
}

func (r *round) prepare(ctx context.Context, s *wire.Samples) (err error) {
	if r.samples, err = verifyAll(s.Purpose, s.Samples); err != nil {
		return err
	}
	if r.controls, err = verifyAll(s.Purpose, s.Controls); err != nil {
		return err
	}
	if r.start, err = r.protocolFor(ctx, s.Purpose, r.controls); err != nil {
		return err
	}
	if s.Purpose == lifecycle.ForSSH {
		r.chooseLogins()
	}
	return nil
}

func (r *round) run(ctx context.Context) error {
	// Samples come first, because a control with a new kid can make the verifier refresh a stale cache.
	if err := r.offerSamples(ctx, repeats); err != nil {
		return err
	}
	if err := r.offerControls(ctx); err != nil {
		return err
	}
	logsIn := r.config.KeyDir != ""
	switch {
	case len(r.controls) == 0 && !logsIn: // not the service's fault
		r.config.Log.Warn("no rejection can be tested, because the cluster has no control: the key needs an active version, and a CA a valid client or login certificate")
		return nil
	case len(r.report.Controls) == 0:
		return r.noControl(r.purpose)
	case logsIn: // logins also fail while a service restarts, which may have ended just before the controls
		if err := r.offerSamples(ctx, 1); err != nil {
			return err
		}
	}
	for _, sample := range r.samples {
		if err := r.conclude(sample); err != nil {
			return err
		}
	}
	return nil
}

// offerSamples offers each sample up to n times, unless an earlier offer was not a rejection.
func (r *round) offerSamples(ctx context.Context, n int) error {
	var errs []error
	for _, sample := range r.samples {
		earlier, offered := r.verdicts[sample]
		if offered && !earlier.isRejection() {
			continue
		}
		v, err := repeat(ctx, r.start, sample, n, verdict.isRejection)
		if err != nil {
			if errs = append(errs, err); len(errs) == maxErrors {
				break
			}
			continue
		}
		if !offered || v.outcome < earlier.outcome {
			r.verdicts[sample] = v
		}
		if v.isAcceptance() {
			r.report.Accepted = append(r.report.Accepted, sample.SampleID)
		}
	}
	if len(errs) > 0 {
		return errs[0]
	}
	return nil
}

func (r *round) offerControls(ctx context.Context) error {
	n := repeats // a control is proof for a rotation, so every worker must accept it
	if r.purpose == lifecycle.ForSSH {
		n = 1 // sshd penalizes each connection
	}
	for _, control := range r.controls {
		v, err := repeat(ctx, r.start, control, n, verdict.isAcceptance)
		r.verdicts[control] = v
		switch {
		case err != nil:
			return err
		case v.isAcceptance() && !slices.Contains(r.report.Controls, control.KID):
			r.report.Controls = append(r.report.Controls, control.KID)
		}
	}
	for _, control := range r.controls {
		if r.refusesKeyOf(control) && !slices.Contains(r.details.RefusedKeys, control.KID) {
			r.details.RefusedKeys = append(r.details.RefusedKeys, control.KID)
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

// offerWithdrawn runs last and only logs its errors, so that it cannot change the result for a revocation.
func (r *round) offerWithdrawn(ctx context.Context, samples []wire.Sample) {
	items, err := verifyAll(r.purpose, samples)
	for _, it := range items {
		var v verdict
		if v, err = repeat(ctx, r.start, it, repeats, verdict.isRejection); err != nil {
			break
		}
		if v.isAcceptance() {
			r.details.WithdrawnAccepted = append(r.details.WithdrawnAccepted, it.KID)
		} else if v.isRejection() && !r.resemblesControl(v) {
			r.details.WithdrawnRejected = append(r.details.WithdrawnRejected, it.KID)
		}
	}
	if err != nil {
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
		r.config.Log.Warn("a rejected certificate does not count as tested: the service must accept a valid one with the same names, profile and type of key", "serial", sample.Serial)
		if v.outcome != failed {
			r.details.Refused = append(r.details.Refused, sample.SampleID)
		}
	case r.acceptsSampleOf(sample.KID): // the rejection must not count for the other revocations on that list
		r.details.Refused = append(r.details.Refused, sample.SampleID)
	default:
		r.report.Rejected = append(r.report.Rejected, sample.SampleID)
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

func (r *round) noControl(purpose lifecycle.Purpose) error {
	switch {
	case len(r.controls) == 0:
		return errors.New("there is no control: add the key of a valid client certificate to --probe-keys")
	case !purpose.HasSamples():
		return fmt.Errorf("the service refuses every valid certificate, such as %s (%s): check its CAs and revocation lists", r.controls[0], r.verdicts[r.controls[0]].response)
	case r.url == nil:
		return errors.New("the command rejects every trusted key: it must exit with 0 for a valid signature, even of an expired JWT")
	}
	return errors.New("the service responds to every trusted key as to a forgery: it lacks the keys, or its errors do not distinguish an expired token from a bad signature")
}
