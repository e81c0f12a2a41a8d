package certcmd

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// renewer keeps a certificate file valid. It retries after errors for as long as the
// certificate is valid. Only expiry or revocation ends the loop. It belongs to one goroutine.
type renewer struct {
	file  string
	share float64 // of the certificate's lifetime after which it is renewed

	load     func() (*renewable, error)
	loaded   func(context.Context) error // makes the server load the new file
	info     func(context.Context, *renewable) (*wire.RenewalInfo, error)
	describe func(*renewed) output.View // for a single renewal; the daemon logs instead
	newID    func() string
	now      func() time.Time
	sleep    func(context.Context, time.Duration) // returns early when the context ends
	random   func() float64                       // in [0, 1)
	log      *slog.Logger

	advice renewalAdvice
	serial string        // of the certificate for which delay was chosen
	delay  time.Duration // random, so that servers do not all renew at the same time
	id     string        // of a request that may have been carried out
	drawn  time.Time     // when id was made
	fails  int           // in a row
	stale  bool          // the server has not loaded the newest file yet

	reloadFailed bool // the last call of loaded failed
}

// A renewable is an X.509 or SSH certificate as the renewer sees it.
type renewable struct {
	serial              []byte
	notBefore, notAfter time.Time
	x509                *x509.Certificate                                             // nil for SSH
	issueCommand        string                                                        // replaces the certificate once it has expired
	renew               func(ctx context.Context, requestID string) (*renewed, error) // returns after the file has been written
}

// renewed describes the successor of a renewable.
type renewed struct {
	serial, node string
	notAfter     wire.Time
	x509         *wire.IssuedCertificate // nil for SSH
	ssh          *wire.SSHCertificate    // nil for X.509
	errRootOut   error                   // why --root-out was not updated
}

// loadX509 returns the value of renewer.load for an X.509 certificate.
func loadX509(read func() (*x509.Certificate, error), renew func(ctx context.Context, cert *x509.Certificate, requestID string) (*wire.IssuedCertificate, error)) func() (*renewable, error) {
	return func() (*renewable, error) {
		cert, err := read()
		if err != nil {
			return nil, err
		}
		return &renewable{serial: cert.SerialNumber.Bytes(), notBefore: cert.NotBefore, notAfter: cert.NotAfter, x509: cert, issueCommand: "chancery cert issue",
			renew: func(ctx context.Context, id string) (*renewed, error) {
				issued, err := renew(ctx, cert, id)
				if err != nil && !isRootOutError(err) {
					return nil, err
				}
				return &renewed{serial: issued.Serial, node: issued.Node, notAfter: issued.NotAfter, x509: issued, errRootOut: err}, nil
			}}, nil
	}
}

const (
	lookEvery    = time.Minute     // wait in short steps, because clocks are set and machines sleep
	firstBackoff = time.Second     // doubled with each failure
	lastBackoff  = 5 * time.Minute // the longest wait between two attempts
	// sameRequest is how long a failed request is repeated with the same id. A certificate
	// that was announced and not recorded is revoked after 10 minutes, and later repetitions
	// would only return that revocation.
	sameRequest = 5 * time.Minute
	spread      = 0.05 // the part of the lifetime over which renewals are spread
)

// run works until the context ends, and then returns nil. It also makes the server load the
// file at the start, because the program may have stopped before it could do so.
func (r *renewer) run(ctx context.Context) error {
	r.stale = true
	for ctx.Err() == nil {
		wait, err := r.step(ctx)
		if err != nil {
			return err
		}
		r.sleep(ctx, wait)
	}
	return nil
}

// step does what is due and returns how long to wait. An error ends the loop.
func (r *renewer) step(ctx context.Context) (time.Duration, error) {
	cert, err := r.load()
	if err != nil {
		return r.failed("cannot read the certificate; will retry", err, lastBackoff), nil
	}
	now := r.now()
	left := cert.notAfter.Sub(now)
	if left <= 0 {
		return 0, &wire.Error{Code: wire.CertificateExpired, Message: fmt.Sprintf("%s: the certificate expired at %s and can no longer be renewed", r.file, cert.notAfter.UTC().Format(time.RFC3339)),
			Hint: "issue a new one: " + cert.issueCommand}
	}
	wait := lookEvery
	if r.stale {
		if err := r.loaded(ctx); err != nil { // keep renewing: a failed reload must not let the certificate expire
			wait = r.failed("the server has not loaded the certificate; will retry", err, left/4)
			r.reloadFailed = true
		} else {
			if r.reloadFailed {
				r.log.Info("the --exec command has succeeded after a retry", "file", r.file)
			}
			r.reloadFailed = false
			r.stale, r.fails = false, 0
		}
	}
	if early := r.advance(ctx, cert, r.due(cert)).Sub(now); early > 0 {
		return min(wait, early), nil
	}
	return r.renewNow(ctx, cert, left)
}

// requestID returns the id for the next attempt, and whether no earlier attempt has used it.
func (r *renewer) requestID() (id string, fresh bool) {
	if fresh = r.id == "" || r.now().Sub(r.drawn) > sameRequest; fresh {
		r.id, r.drawn = r.newID(), r.now()
	}
	return r.id, fresh
}

func (r *renewer) renewNow(ctx context.Context, cert *renewable, left time.Duration) (time.Duration, error) {
	id, fresh := r.requestID()
	issued, err := cert.renew(ctx, id)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return 0, nil //nolint:nilerr // told to stop: the next start goes on
	case wire.CodeOf(err) == wire.CertificateRevoked && fresh:
		return 0, fmt.Errorf("renew %s: %w", r.file, err)
	default:
		if refusedForGood(err) {
			r.id = "" // the same id would return the same error
		}
		return r.failed("cannot renew the certificate; will retry", err, left/4), nil
	}
	r.id, r.stale = "", true
	r.logRootOutError(issued.errRootOut)
	if r.advice.renewAt == 0 && !issued.notAfter.Time().After(cert.notAfter) {
		return r.failed("the new certificate expires no later than the old one", errors.New("check --ttl and the expiry of the issuer's CA certificate"), left/4), nil
	}
	r.fails = 0
	r.log.Info("renewed", "file", r.file, "serial", issued.serial, "not_after", issued.notAfter.String(), "node", issued.node)
	return 0, nil
}

// due returns when to renew the certificate: after its share of the lifetime and a random
// delay.
func (r *renewer) due(cert *renewable) time.Time {
	if serial := string(cert.serial); serial != r.serial {
		life := cert.notAfter.Sub(bornAt(cert))
		r.serial, r.delay = serial, time.Duration(r.random()*min(spread, (1-r.share)/2)*float64(life))
	}
	return dueAt(cert, r.share).Add(r.delay)
}

// failed logs an error and returns how long to wait: longer each time, and at most `most`.
func (r *renewer) failed(what string, err error, most time.Duration) time.Duration {
	wait := min(firstBackoff<<min(r.fails, 20), lastBackoff, max(most, firstBackoff))
	r.fails++
	wait = time.Duration((0.5 + 0.5*r.random()) * float64(wait))
	r.log.Warn(what, "file", r.file, "err", err, "again_in", wait.Round(time.Millisecond))
	return wait
}

// bornAt returns when a certificate was issued. NotBefore is earlier, to allow for slow
// clocks, but the serial number contains the time.
func bornAt(cert *renewable) time.Time {
	if serial, ok := lifecycle.SerialOf(cert.serial); ok {
		if at := time.UnixMilli(int64(serial.At())); at.After(cert.notBefore) && at.Before(cert.notAfter) {
			return at
		}
	}
	return cert.notBefore
}

func dueAt(cert *renewable, share float64) time.Time {
	born := bornAt(cert)
	return born.Add(time.Duration(share * float64(cert.notAfter.Sub(born))))
}

// parseShare reads a share of a lifetime: 2/3, 0.5 or 70%.
func parseShare(text string) (float64, error) {
	number, unit, percent := text, 1.0, false
	if number, percent = strings.CutSuffix(text, "%"); percent {
		unit = 100
	}
	if above, below, ok := strings.Cut(text, "/"); ok && !percent {
		n, err := strconv.ParseFloat(below, 64)
		if err != nil {
			return 0, cmdutil.Usagef("--renew-at %q: write it like 2/3, 0.5 or 70%%", text)
		}
		number, unit = above, n
	}
	n, err := strconv.ParseFloat(number, 64)
	if share := n / unit; err == nil && share >= 0.01 && share <= 0.95 {
		return share, nil
	}
	return 0, cmdutil.Usagef("--renew-at %q: write it like 2/3, 0.5 or 70%%, between 1%% and 95%%", text)
}
