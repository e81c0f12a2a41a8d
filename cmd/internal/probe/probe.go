// Package probe tests whether a running verifier rejects revoked keys and certificates.
//
// A round offers each sample, which the verifier must reject, and then each control, which it should
// accept. A verifier can reject a sample for many reasons, so a rejection counts only if it repeats on
// new connections, and the verifier accepts a control that differs in nothing else that matters.
// A probe that logs in over TLS also offers the sessions from before the revocation.
// Anything unexpected makes the round inconclusive. JWTs are paced, so that the verifier keeps serving its users.
//
// Threat model: the service and the node that supplies the samples may both be faulty. A Prober connects
// only to its configured address, without redirects or proxies, and bounds what it reads. It verifies
// every sample, and builds JWTs and messages itself, so that a node cannot make it send a credential.
// The only JWTs that it takes from a node are those of the consumer's test identity.
// It cannot detect a service that lies, or a stale worker that none of its connections reaches.
package probe

import (
	"cmp"
	"context"
	"crypto"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	maxErrors      = 3 // samples that fail before a round gives up
	attemptTimeout = 10 * time.Second
	roundTimeout   = 30 * time.Minute
)

// Config specifies the verifier. Exactly one of URL and Command is set.
type Config struct {
	URL     string // http, https, tls or ssh, optionally after the address to connect to: HOST:PORT=URL
	KeyDir  string // private keys with which to log in to an https URL, or with Command
	Command string // for sh
	Log     *slog.Logger

	// Key returns the test identity's private key, or nil if there is none. It is used like KeyDir.
	Key func() (crypto.Signer, error)

	// Simulate replaces the connections to URL in model tests. It returns whether the service accepts a
	// sample or control, and if not, whether it gives a revocation as the reason. For a JWT key, Test
	// marks an unexpired token of the test identity.
	Simulate func(wire.Sample) (accepts, saysRevoked bool)
	// SimulateSession makes a simulated probe log in. It gets the ticket of a session to resume, or nil, and
	// returns a new ticket, or nil. It needs Simulate and Dial.
	SimulateSession func(cert wire.Sample, offered []byte) (admits, resumes bool, ticket []byte)
	// Dial replaces the network in model tests. With Simulate, it only decides whether the service is reachable.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// A Prober tests one verifier. Only one round may be in progress, but Fetch can be called at any time.
type Prober struct {
	config  Config
	url     *url.URL // nil for a command
	address string
	timeout time.Duration

	isLocal func(net.Addr) bool
	sleep   func(context.Context, time.Duration)
	pause   time.Duration // before the next SSH connection

	pacer        pacer
	rejectedKIDs map[string]bool    // of the JWTs that an earlier round has shown to be rejected
	exposedKIDs  map[string]bool    // whose test token the service has accepted after the revocation
	refusals     map[string]refusal // by kid

	tokens   *TokenStore
	sessions *SessionStore
	resumes  bool                // see ResumesSessions
	admitted *sample.Certificate // the last control that the service accepted; may be nil

	warnLogin sync.Once
}

// New validates the configuration. It does not connect.
func New(ctx context.Context, c Config) (*Prober, error) {
	c.Log = cmp.Or(c.Log, slog.Default())
	p := &Prober{config: c, timeout: attemptTimeout, isLocal: isLoopback, sleep: background.Sleep, rejectedKIDs: map[string]bool{},
		exposedKIDs: map[string]bool{}, refusals: map[string]refusal{}}
	p.pacer = pacer{service: &downloadLog{probers: 1}, known: map[string]bool{}}
	if (c.URL == "") == (strings.TrimSpace(c.Command) == "") {
		return nil, errors.New("specify either --probe or --probe-exec")
	}
	if c.URL != "" {
		var err error
		if p.url, p.address, err = parseEndpoint(c.URL); err != nil {
			return nil, fmt.Errorf("--probe: %w", err)
		}
	}
	NewTokenStore(p)
	NewSessionStore(p)
	if c.KeyDir == "" {
		return p, nil
	}
	if !p.CanLogIn() {
		return nil, errors.New("--probe-keys requires an https URL in --probe, or --probe-exec")
	}
	if _, err := readKeys(ctx, c.KeyDir); err != nil {
		return nil, err
	}
	return p, nil
}

// CanLogIn reports whether the probe of an X.509 CA needs private keys. Fetch then returns only the
// certificates of those keys.
func (p *Prober) CanLogIn() bool { return p.url == nil || p.scheme() == "https" }

func (p *Prober) scheme() string {
	if p.url == nil {
		return ""
	}
	return p.url.Scheme
}

// Fetch reads the current samples and controls. It needs the consumer's token.
func (p *Prober) Fetch(ctx context.Context, c *client.Client, consumer, key, instance string) (*wire.Samples, error) {
	opts := []client.Option{client.Consistency(wire.Linearizable)}
	keys, err := p.keys(ctx)
	if err != nil {
		return nil, err
	}
	if len(keys) > 0 {
		var hashes []string
		for hash := range keys {
			hashes = append(hashes, hex.EncodeToString(hash[:]))
		}
		opts = append(opts, client.Query(wire.QuerySubjectKeys, strings.Join(hashes, ",")))
	}
	return c.Samples(ctx, consumer, key, append(opts, client.Query(wire.QueryInstance, instance))...)
}

// A verdict is the verifier's response to one offer.
type verdict struct {
	outcome  outcome
	response string // for comparing signatures; for a certificate, what to show in errors
}

func (v verdict) isAcceptance() bool { return v.outcome == accepted }
func (v verdict) isRejection() bool  { return v.outcome >= failed }

// Outcomes are ordered by how strongly they indicate a revocation.
type outcome int

const (
	unclear   outcome = iota // refused, but not like a forgery or an untrusted certificate
	accepted                 // it passed the check of the key or certificate
	failed                   // a login has failed, for any reason
	rejected                 // like a forgery, or with an alert that can also be about the certificate's names
	unknownCA                // with an alert about the certificate's CA or its revocation list
	untrusted                // after the handshake, exactly like a self-signed certificate
	revoked                  // the verifier has reported a revocation
)

// A forgeryError means that the verifier has accepted a forged signature or a self-signed certificate.
type forgeryError string

func (e forgeryError) Error() string { return string(e) }

// An offer presents one item to the verifier, on a new connection.
type offer func(context.Context) (verdict, error)

// A protocol checks how the verifier responds to a forgery, and returns the offer for an item.
type protocol func(context.Context, *item) (offer, error)

// chooseProtocol returns an error if the configured probe does not suit the key.
func (r *round) chooseProtocol(ctx context.Context) (protocol, error) {
	p, purpose, scheme, withKeys := r.Prober, r.purpose, r.scheme(), r.config.KeyDir != ""
	var use string
	switch {
	case p.config.Simulate != nil:
		if p.config.SimulateSession != nil {
			r.sessionLogin = p.simulatedLogin
		}
		return p.simulation, nil
	case purpose.HasSamples() && scheme == "" && !withKeys:
		return compareSignatures(p.runCommand), nil
	case purpose.SignsTokens() && strings.HasPrefix(scheme, "http") && !withKeys:
		return compareSignatures(p.sendToken), nil
	case purpose == lifecycle.ForCertificate && scheme == "tls":
		return p.handshakes(serverRoots(r.controls)), nil
	case purpose == lifecycle.ForCertificate && p.CanLogIn():
		return r.chooseLoginProtocol(ctx)
	case purpose == lifecycle.ForSSH && scheme == "ssh":
		return p.sshQueries, nil
	case purpose.SignsTokens():
		use = "--probe with an http or https URL and no --probe-keys, or --probe-exec"
	case purpose.SignsBytes():
		use = "--probe-exec without --probe-keys"
	case purpose == lifecycle.ForCertificate:
		use = "--probe with a tls or https URL, or --probe-exec"
	case purpose == lifecycle.ForSSH:
		use = "--probe ssh://HOST"
	default:
		use = "no probe"
	}
	return nil, fmt.Errorf("for a key of purpose %.20s, use %s", purpose, use)
}

// simulation is the protocol for Config.Simulate.
func (p *Prober) simulation(_ context.Context, it *item) (offer, error) {
	return func(ctx context.Context) (verdict, error) {
		if p.config.Dial != nil {
			_, done, err := p.dial(ctx)
			if err != nil {
				return verdict{}, err
			}
			defer done()
		}
		switch accepts, saysRevoked := p.config.Simulate(it.Sample); {
		case accepts:
			return verdict{accepted, "accepted"}, nil
		case saysRevoked:
			return verdict{revoked, "revoked"}, nil
		}
		return verdict{rejected, "rejected"}, nil
	}, nil
}

// dial opens a connection that fails when ctx is done or the attempt times out. Call done to close it.
func (p *Prober) dial(ctx context.Context) (conn net.Conn, done func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	dial := p.config.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	if conn, err = dial(ctx, "tcp", p.address); err != nil {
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
