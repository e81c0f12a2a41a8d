package consumercmd

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	renewAfter = 0.65 // of a confirmation's lifetime; the cluster records a renewal only after half
	// listSpacing is the least time between reports of revoked certificates, in windows. It limits a fleet
	// to 100 reports a second during continuous revocations.
	listSpacing = 5
	tokenNotice = 30 * 24 * time.Hour
)

// A reporter tells the cluster what a verifier has loaded and rejected. Only window and quietPeriod
// may be called concurrently.
type reporter struct {
	follower *client.Follower
	files    *installer
	every    time.Duration
	probes   *probeSchedule     // nil without a probe
	token    client.TokenSource // nil without a token file
	drain    time.Duration      // how long a report in flight may continue after a shutdown

	fleet atomic.Int64 // the number of the consumer's machines

	sent         reportState // zero before the first report
	retracted    bool
	epoch        uint64
	renewAt      time.Time
	resendAt     time.Time // earlier than renewAt while a proof is missing
	quietUntil   time.Time // delays the reports of revoked certificates
	checkTokenAt time.Time
	checkedKey   bool
}

// reportState is what causes a report when it changes.
type reportState struct {
	trustSet trustSetID
	lists    string
	probe    *wire.ProbeReport
	samples  string // their digest; a rejection counts only for the revocations before its report
	token    string // a new token can mean a new registration
}

// window is the time over which a fleet spreads the reports of one change, at 500 a second.
func (r *reporter) window() time.Duration {
	return time.Duration(min(max(r.fleet.Load(), 1), 10_000)) * 2 * time.Millisecond
}

// quietPeriod lets the nodes send a change to the other machines first.
func (r *reporter) quietPeriod() time.Duration { return r.window() / 7 }

func (r *reporter) run(ctx context.Context) {
	if r.probes != nil {
		r.probes.wakeReporter = r.files.notify
		defer r.probes.stop()
	}
	for ctx.Err() == nil {
		began := time.Now()
		result, err := r.step(ctx)
		warn(ctx, r.follower, "cannot report; installing continues", err)
		if result != nil && !result.awaitsProbe() {
			warn(ctx, r.follower, "the verifier may trust something that is revoked", result.check())
		}
		interval := max(r.every, r.window())
		if err != nil {
			interval = min(interval, retryDelay)
		}
		next, events := time.Now().Add(jitter(interval)), []time.Time{r.resendAt, r.quietUntil}
		if r.probes != nil {
			events = append(events, r.probes.events()...)
		}
		for _, t := range events {
			if t.After(began) && t.Before(next) { // an earlier event has had its step
				next = t
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(next)):
		case <-r.files.changed:
			sleepUntil(ctx, time.Now().Add(r.quietPeriod()+rand.N(r.window())))
		}
	}
}

// step probes and reports if that is due. Otherwise it returns nil.
func (r *reporter) step(ctx context.Context) (*outcome, error) {
	files, err := r.files.loaded()
	if errors.Is(err, errAltered) {
		warn(ctx, r.follower, "cannot retract the last report", r.retract(ctx)) // the installer's error decides the exit code
		return nil, nil
	} else if err != nil {
		return nil, nil //nolint:nilerr // the installer reports the cause
	}
	if epoch, _ := r.follower.Client.Seen(); epoch != r.epoch { // a recovery may have lost the last report
		r.epoch, r.renewAt, r.resendAt = epoch, time.Now(), time.Time{}
	}
	sameKeys := files.trustSet == r.sent.trustSet
	if now := time.Now(); sameKeys && now.Before(r.quietUntil) && now.Before(r.resendAt) {
		return nil, nil
	}
	state := reportState{trustSet: files.trustSet, lists: files.lists}
	if r.probes != nil {
		if state.probe, err = r.probe(ctx, files); state.probe == nil {
			return nil, err
		}
		state.samples = r.probes.input.digest
	}
	if r.token != nil {
		bearer, _ := r.token(ctx) // the request fails with the same error
		state.token = bearer.Token
	}
	unchanged := reflect.DeepEqual(state, r.sent)
	if unchanged && time.Now().Before(r.resendAt) {
		return nil, nil
	}
	done, err := r.sendWhileLoaded(ctx, files, state.probe)
	if wire.CodeOf(err) == wire.Unauthenticated {
		hint := r.tokenHint()
		if isJWT := strings.Count(state.token, ".") == 2; isJWT {
			hint = "compare the JWT with the consumer's rules: chancery principal show " + r.follower.Consumer
		}
		err = &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Hint: hint}}
	}
	if err != nil {
		// The report may have been recorded, so the previous one or its retraction may no longer stand.
		r.retracted, r.resendAt = false, time.Time{}
		return nil, err
	}
	r.follower.Log.Info("confirmed", "key", done.Key, "digest", done.Digest, "proven", loggedKIDs(done.Proven), "unproven", done.Unproven, "expires_at", done.ExpiresAt.String())
	r.fleet.Store(int64(max(done.Expect, done.Confirmed)))
	if sameKeys && !unchanged && r.sent != (reportState{}) {
		r.quietUntil = time.Now().Add(listSpacing*r.window() + rand.N(r.window()))
	}
	if state.token != r.sent.token {
		r.checkTokenAt = time.Time{}
	}
	r.sent, r.retracted, r.epoch = state, false, max(r.epoch, done.Position.Epoch)
	r.schedule(done, files.jwks != nil)
	r.checkSetup(ctx, files.jwks != nil)
	return &outcome{done, state.probe, r.files.out != "", r.probes.hasTestIdentity()}, nil
}

// errOutdated cancels a report that waits at a busy cluster.
var errOutdated = errors.New("the verifier's files have changed during the report")

// sendWhileLoaded is send, canceled if another trust set is loaded or another process changes the files.
// Newer revocation lists do not cancel it, or continuous revocations would prevent every report.
func (r *reporter) sendWhileLoaded(ctx context.Context, files contents, probe *wire.ProbeReport) (*wire.Confirmed, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for sleepUntil(ctx, time.Now().Add(time.Second)) {
			now, err := r.files.loaded()
			if errors.Is(err, errAltered) || (err == nil && now.trustSet.digest != files.trustSet.digest) {
				cancel(errOutdated)
			}
		}
	}()
	return r.send(ctx, files, probe)
}

func (r *reporter) send(ctx context.Context, files contents, probe *wire.ProbeReport) (_ *wire.Confirmed, err error) {
	f := r.follower
	req := &wire.ConfirmTrustSet{Key: f.Key, Instance: f.Instance, CRLs: files.crls, NoFiles: files.crls == nil}
	if files.jwks != nil {
		if req, err = f.Confirmation(ctx, files.jwks); err != nil {
			return nil, err
		}
	}
	req.KRLVersion, req.Probe = files.krlVersion, probe
	if r.probes != nil && probe == r.probes.result { // not a retraction
		r.probes.complete(req)
	}
	ctx, cancel := withGracePeriod(ctx, r.drain)
	defer cancel()
	return f.Client.ConfirmTrustSet(ctx, f.Consumer, *req)
}

// withGracePeriod returns a context that is canceled d after its parent.
func withGracePeriod(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if d == 0 || parent.Err() != nil {
		return context.WithCancel(parent)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() { time.AfterFunc(d, cancel) })
	return ctx, func() {
		stop()
		cancel()
	}
}

// retract replaces the last report, which may be that of an earlier run, with one that confirms nothing.
func (r *reporter) retract(ctx context.Context) error {
	if r.retracted {
		return nil
	}
	_, err := r.send(ctx, contents{}, &wire.ProbeReport{Inconclusive: errAltered.Error()})
	r.resendAt = time.Time{} // even a failed retraction may have been recorded
	if err == nil {
		r.sent, r.retracted = reportState{}, true
	}
	return err
}

// schedule decides when to report again without a change.
func (r *reporter) schedule(done *wire.Confirmed, hasKeys bool) {
	now := time.Now()
	if done.Recorded || !now.Before(r.renewAt) {
		// The floor prevents a busy loop if this machine's clock is ahead.
		r.renewAt = now.Add(max(jitter(time.Duration(renewAfter*float64(done.ExpiresAt.Time().Sub(now)))), min(r.every, retryDelay)))
	}
	delay := r.renewAt.Sub(now)
	switch {
	case hasKeys && (len(done.Unproven) > 0 || !done.Current):
		delay = min(delay, r.every)
	case !done.Current, done.UnprovenAlgorithm != "" && r.follower.TestAlgorithm != nil: // either can change at any time
		delay = min(delay, 6*r.every)
	}
	if r.probes != nil && r.probes.acceptsTestCertificate() { // the cluster ignores that until the service has had time
		delay = min(delay, time.Minute)
	}
	r.resendAt = now.Add(delay)
}

// checkSetup warns of a token that expires soon, and of a format that does not fit the key. It ignores
// failed lookups, because the report has succeeded.
func (r *reporter) checkSetup(ctx context.Context, hasKeys bool) {
	f := r.follower
	if hasKeys && !r.checkedKey {
		r.checkedKey = true
		if k, err := f.Client.Key(ctx, f.Key); err == nil && k.Purpose == lifecycle.ForCertificate {
			f.Log.Warn("the public keys of a CA confirm no revocation, because TLS verifiers do not read them", "key", f.Key, "hint", "use --format crl --roots FILE")
		}
	}
	if time.Now().Before(r.checkTokenAt) {
		return
	}
	r.checkTokenAt = time.Now().Add(24 * time.Hour)
	// An identity provider's tokens are always short-lived.
	if me, err := f.Client.WhoAmI(ctx); err == nil && me.TokenID != "" && me.IDP == "" && !me.ExpiresAt.IsZero() && time.Until(me.ExpiresAt.Time()) < tokenNotice {
		f.Log.Warn("the token expires soon; this machine will then install, but not report", "expires_at", me.ExpiresAt.String(), "hint", r.tokenHint())
	}
}

func (r *reporter) tokenHint() string {
	return fmt.Sprintf("replace the token file: run 'chancery consumer register %s --again' as an operator, and then 'chancery consumer enrol %[1]s'", r.follower.Consumer)
}

// An outcome is the result of a report.
type outcome struct {
	*wire.Confirmed
	Probe *wire.ProbeReport `json:"probe,omitempty"`

	hasFiles, hasTestIdentity bool
}

// awaitsProbe reports whether a probe is still running, and nothing else is wrong.
func (o *outcome) awaitsProbe() bool {
	return o.Probe != nil && isPending(o.Probe) && passed(o.Probe) && len(o.RevokedRoots) == 0
}

// check fails if the verifier trusts something that is revoked, or the probe cannot tell.
func (o *outcome) check() error {
	var problems []string
	if len(o.RevokedRoots) > 0 {
		problems = append(problems, "--roots contains a revoked root: remove the certificate of "+strings.Join(o.RevokedRoots, ", ")+" from that file and from every other trust store")
	}
	if o.Probe != nil && (!passed(o.Probe) || len(o.Probe.Controls) == 0 && !o.hasFiles) {
		problems = append(problems, "probe: "+describeProbe(o.Probe, o.hasTestIdentity))
	}
	if len(problems) == 0 {
		return nil
	}
	return cmdutil.CheckFailedf("%s", strings.Join(problems, "; "))
}

func (o *outcome) view() output.View {
	v := confirmedView(o.Confirmed)
	v.Value = o
	v.AddField("revoked roots", strings.Join(o.RevokedRoots, " "))
	if o.Probe != nil {
		v.AddField("probe", describeProbe(o.Probe, o.hasTestIdentity))
	}
	return v
}
