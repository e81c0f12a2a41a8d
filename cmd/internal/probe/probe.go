// Package probe tests whether a running verifier rejects revoked keys and certificates.
//
// A round offers each sample, which the verifier must reject, and then each control, which it should
// accept. A verifier can reject a sample for many reasons, so a rejection counts only if it repeats on
// new connections, and the verifier accepts a control that differs in nothing else that matters.
// Anything unexpected makes the round inconclusive.
//
// Threat model: the service and the node that supplies the samples may both be faulty. A Prober connects
// only to its configured address, without redirects or proxies, and bounds what it reads. It verifies
// every sample, and builds JWTs and messages itself, so that a node cannot make it send a credential.
// It cannot detect a service that lies, or a stale worker that none of its connections reaches.
package probe

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// repeats is how often a verdict must repeat. A worker that gets a quarter of all connections is
	// then missed in 3 of 1,000 rounds.
	repeats = 20

	maxErrors      = 3 // samples that fail before a round gives up
	attemptTimeout = 10 * time.Second
	roundTimeout   = 30 * time.Minute
)

// Config specifies the verifier. Exactly one of URL and Command is set.
type Config struct {
	URL     string // http, https, tls or ssh
	KeyDir  string // private keys with which to log in to an https URL
	Command string // for sh
	Log     *slog.Logger
}

// A Prober tests one verifier. Only one Run may be in progress, but Fetch can be called at any time.
type Prober struct {
	config  Config
	url     *url.URL // nil for a command
	address string
	timeout time.Duration

	isLocal func(net.Addr) bool
	sleep   func(context.Context, time.Duration)
	pause   time.Duration // before the next SSH connection

	warnLogin sync.Once
}

// New validates the configuration. It does not connect.
func New(ctx context.Context, c Config) (*Prober, error) {
	c.Log = cmp.Or(c.Log, slog.Default())
	p := &Prober{config: c, timeout: attemptTimeout, isLocal: isLoopback, sleep: sleep}
	if (c.URL == "") == (strings.TrimSpace(c.Command) == "") {
		return nil, errors.New("specify either --probe or --probe-exec")
	}
	if c.URL != "" {
		var err error
		if p.url, p.address, err = parseURL(c.URL); err != nil {
			return nil, fmt.Errorf("--probe: %w", err)
		}
	}
	if c.KeyDir == "" {
		return p, nil
	}
	if p.scheme() != "https" {
		return nil, errors.New("--probe-keys requires an https URL in --probe")
	}
	if _, err := readKeys(ctx, c.KeyDir); err != nil {
		return nil, err
	}
	return p, nil
}

// parseURL does not quote the URL in errors, because it may contain a password.
func parseURL(text string) (u *url.URL, address string, err error) {
	u, err = url.Parse(text)
	if err != nil || u.Hostname() == "" || !slices.Contains([]string{"http", "https", "tls", "ssh"}, u.Scheme) {
		return nil, "", errors.New("specify a URL such as https://HOST/PATH, tls://HOST:PORT or ssh://HOST")
	}
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443", "ssh": "22"}[u.Scheme])
	_, hasPassword := u.User.Password()
	switch n, err := strconv.ParseUint(port, 10, 16); {
	case err != nil || n == 0:
		return nil, "", errors.New("the URL needs a port from 1 to 65535")
	case hasPassword || u.User != nil && u.Scheme != "ssh":
		return nil, "", errors.New("the URL must not contain credentials")
	case (u.Scheme == "tls" || u.Scheme == "ssh") && u.RequestURI() != "/":
		return nil, "", fmt.Errorf("a %s URL has no path", u.Scheme)
	}
	return u, net.JoinHostPort(u.Hostname(), port), nil
}

func (p *Prober) scheme() string {
	if p.url == nil {
		return ""
	}
	return p.url.Scheme
}

// Fetch reads the current samples and controls. It needs the consumer's token.
func (p *Prober) Fetch(ctx context.Context, c *client.Client, consumer, key string) (*wire.Samples, error) {
	opts := []client.Option{client.Consistency(wire.Linearizable)}
	if p.config.KeyDir != "" {
		keys, err := readKeys(ctx, p.config.KeyDir)
		if err != nil {
			return nil, err
		}
		var hashes []string
		for hash := range keys {
			hashes = append(hashes, hex.EncodeToString(hash[:]))
		}
		opts = append(opts, client.Query(wire.QuerySubjectKeys, strings.Join(hashes, ",")))
	}
	return c.Samples(ctx, consumer, key, opts...)
}

// A verdict is the verifier's response to one offer.
type verdict struct {
	outcome  outcome
	response string // for comparing signatures; for a certificate, what to show in errors
}

type outcome int

const (
	unclear  outcome = iota // refused, but not like a forgery or an untrusted certificate
	accepted                // it passed the check of the key or certificate
	rejected                // like a forgery or an untrusted certificate
	revoked                 // the verifier has reported a revocation
)

// An offer presents one item to the verifier, on a new connection.
type offer func(context.Context) (verdict, error)

// A protocol checks how the verifier responds to a forgery, and returns the offer for an item.
type protocol func(context.Context, *item) (offer, error)

// protocolFor returns an error if the configured probe does not suit the key.
func (p *Prober) protocolFor(ctx context.Context, purpose lifecycle.Purpose, controls []*item) (protocol, error) {
	scheme, withKeys := p.scheme(), p.config.KeyDir != ""
	var use string
	switch {
	case purpose.HasSamples() && scheme == "":
		return compareSignatures(p.runCommand), nil
	case purpose.SignsTokens() && strings.HasPrefix(scheme, "http") && !withKeys:
		return compareSignatures(p.sendToken), nil
	case purpose == lifecycle.ForCertificate && scheme == "tls":
		return p.handshakes(serverRoots(controls)), nil
	case purpose == lifecycle.ForCertificate && withKeys:
		keys, err := readKeys(ctx, p.config.KeyDir)
		return p.logins(serverRoots(controls), keys), err
	case purpose == lifecycle.ForSSH && scheme == "ssh":
		return p.sshQueries, nil
	case purpose.SignsTokens():
		use = "--probe with an http or https URL and no --probe-keys, or --probe-exec"
	case purpose.SignsBytes():
		use = "--probe-exec"
	case purpose == lifecycle.ForCertificate:
		use = "--probe tls://HOST:PORT, or an https URL with --probe-keys"
	case purpose == lifecycle.ForSSH:
		use = "--probe ssh://HOST"
	default:
		use = "no probe"
	}
	return nil, fmt.Errorf("for a key of purpose %.20s, use %s", purpose, use)
}

// Run probes the verifier once. It reports an accepted sample even if the round is inconclusive. If the
// cluster has no control, the report has neither controls nor rejections, and is not inconclusive.
func (p *Prober) Run(ctx context.Context, s *wire.Samples) *wire.ProbeReport {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	r := &round{Prober: p, verdicts: map[*item]verdict{}}
	if err := r.run(ctx, s); err != nil {
		return &wire.ProbeReport{Accepted: r.report.Accepted, Inconclusive: printable(err.Error())}
	}
	return &r.report
}

type round struct {
	*Prober
	samples, controls []*item
	verdicts          map[*item]verdict
	report            wire.ProbeReport
}

func (r *round) run(ctx context.Context, s *wire.Samples) (err error) {
	if r.samples, err = verifyAll(s.Purpose, s.Samples); err != nil {
		return err
	}
	if r.controls, err = verifyAll(s.Purpose, s.Controls); err != nil {
		return err
	}
	start, err := r.protocolFor(ctx, s.Purpose, r.controls)
	if err != nil {
		return err
	}
	controlRepeats := repeats // a control is proof for a rotation, so every worker must accept it
	if s.Purpose == lifecycle.ForSSH {
		r.chooseLogins()
		controlRepeats = 1 // sshd penalizes each connection
	}

	// A control with a new kid can make the verifier refresh its keys, and so hide a stale cache.
	var errs []error
	for _, sample := range r.samples {
		if r.isCovered(sample) {
			continue
		}
		v, err := repeat(ctx, start, sample, repeats, rejected, revoked)
		if r.verdicts[sample] = v; err == nil && v.outcome == accepted {
			r.report.Accepted = append(r.report.Accepted, sample.SampleID)
		} else if err != nil {
			if errs = append(errs, err); len(errs) == maxErrors {
				break
			}
		}
	}
	if len(errs) > 0 {
		return errs[0]
	}
	for _, control := range r.controls {
		if r.verdicts[control], err = repeat(ctx, start, control, controlRepeats, accepted); err != nil {
			return err
		}
		if r.verdicts[control].outcome == accepted && !slices.Contains(r.report.Controls, control.KID) {
			r.report.Controls = append(r.report.Controls, control.KID)
		}
	}
	switch {
	case len(r.controls) == 0 && r.config.KeyDir == "": // not the service's fault
		r.config.Log.Warn("no rejection can be tested, because the cluster has no control: the key needs an active version, and a CA a valid client or login certificate")
		return nil
	case len(r.report.Controls) == 0:
		return r.noControl(s.Purpose)
	}
	for _, sample := range r.samples {
		if err := r.conclude(sample); err != nil {
			return err
		}
	}
	// A rejection covers the older revocations of a CA key, so an acceptance by the same key voids it.
	r.report.Rejected = slices.DeleteFunc(r.report.Rejected, func(id wire.SampleID) bool {
		return slices.ContainsFunc(r.report.Accepted, func(a wire.SampleID) bool { return a.KID == id.KID })
	})
	return nil
}

// repeat offers an item up to n times, and returns the first verdict that is not expected, or the last.
func repeat(ctx context.Context, start protocol, it *item, n int, expected ...outcome) (v verdict, err error) {
	offer, err := start(ctx, it)
	if err != nil {
		return v, err
	}
	explicit := true
	for range n {
		if v, err = offer(ctx); err != nil || !slices.Contains(expected, v.outcome) {
			return v, err
		}
		explicit = explicit && v.outcome == revoked
	}
	if v.outcome == revoked && !explicit {
		v.outcome = rejected
	}
	return v, nil
}

// isCovered reports whether the verifier has called a later certificate of the same CA key revoked.
func (r *round) isCovered(sample *item) bool {
	return slices.ContainsFunc(r.samples, func(later *item) bool { return later.KID == sample.KID && r.verdicts[later].outcome == revoked })
}

// conclude reports a sample as rejected, if only its revocation explains that.
func (r *round) conclude(sample *item) error {
	v, offered := r.verdicts[sample]
	switch {
	case !offered || v.outcome == accepted || sample.expired():
		return nil
	case v.outcome == unclear:
		return fmt.Errorf("%s was refused, but not as untrusted: %s", sample, v.response)
	}
	if control := r.control(sample); sample.cert == nil && r.verdicts[control].response == v.response {
		return errors.New("the service responds to a revoked key and its forgery as it does to a trusted key: it must check the signature before the expiry")
	} else if control != nil || v.outcome == revoked {
		r.report.Rejected = append(r.report.Rejected, sample.SampleID)
		return nil
	}
	// A service need not admit every client, as long as another sample tests the CA key.
	if slices.ContainsFunc(r.samples, func(other *item) bool { return other.KID == sample.KID && r.control(other) != nil }) {
		return nil
	}
	for _, control := range r.controls {
		if c := r.verdicts[control]; control.controls(sample) && c.outcome != accepted {
			return fmt.Errorf("the service also refuses %s, which is not revoked (%s): probe a service that accepts it", control, c.response)
		}
	}
	r.config.Log.Warn("a rejected certificate does not count as tested: issue one with the same profile, logins and type of key", "serial", sample.Serial)
	return nil
}

// control returns an accepted control for a sample, or nil. If the service has shown that it selects
// clients by name, the control needs the sample's names.
func (r *round) control(sample *item) *item {
	sameNames := func(c *item) bool { return c.cert == nil || c.cert.SameNames(sample.cert) }
	selective := slices.ContainsFunc(r.controls, func(c *item) bool {
		return c.controls(sample) && r.verdicts[c].outcome != accepted && (sameNames(c) || slices.Contains(r.report.Controls, c.KID))
	})
	for _, c := range r.controls {
		if c.controls(sample) && r.verdicts[c].outcome == accepted && (!selective || sameNames(c)) {
			return c
		}
	}
	return nil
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

// dial opens a connection that fails when ctx is done or the attempt times out. Call done to close it.
func (p *Prober) dial(ctx context.Context) (conn net.Conn, done func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	if conn, err = new(net.Dialer).DialContext(ctx, "tcp", p.address); err != nil {
		cancel()
		return nil, nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // fails only if conn is closed
	return conn, func() {
		stop()
		cancel()
		_ = conn.Close() // the response has been read
	}, nil
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// printable makes text from a service fit for wire.ProbeReport.
func printable(text string) string {
	text = strings.Map(func(r rune) rune {
		if !lifecycle.Printable(string(r)) {
			return ' '
		}
		return r
	}, text)
	return strings.ToValidUTF8(text[:min(len(text), lifecycle.MaxNameTextBytes)], "")
}
